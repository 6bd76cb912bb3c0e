// The keys of a trace.

import { bind } from '../shared/keys.js';
import { endOf } from './outline.js';

/** @typedef {import('./view.js').View} View */

/**
 * @param {View} view
 * @param {{ find: () => void, page: () => number, showDetails: () => void, back: () => void, signal: AbortSignal }} how `back` closes what is open
 */
export function bindTraceKeys(view, how) {
  /** @param {number} by */
  const move = (by) => () => {
    const { rows } = view;
    const at = rows.id.indexOf(view.row);
    const to = Math.max(0, Math.min(rows.count - 1, at < 0 ? 0 : at + by));
    view.selectRow(rows.id[to] ?? view.row);
  };
  const selected = () => view.selected;
  bind(
    'Trace',
    [
      { keys: '/', does: 'Find', run: how.find },
      { keys: 'ArrowDown', does: 'Next row', run: move(1) },
      { keys: 'ArrowUp', does: 'Previous row', run: move(-1) },
      { keys: 'j', does: 'Next row', run: move(1) },
      { keys: 'k', does: 'Previous row', run: move(-1) },
      { keys: 'PageDown', does: 'Page down', run: () => move(how.page())() },
      { keys: 'PageUp', does: 'Page up', run: () => move(-how.page())() },
      { keys: 'Home', does: 'First row', run: move(-Infinity) },
      { keys: 'End', does: 'Last row', run: move(Infinity) },
      {
        keys: 'ArrowRight',
        does: 'Expand, then go to the first child',
        run: () => {
          if (view.canOpen(view.row)) view.openNow[view.row] ? move(1)() : view.fold(view.row, true);
        },
      },
      { keys: 'ArrowLeft', does: 'Collapse, then go to the parent', run: () => left(view) },
      {
        keys: 'Enter',
        does: 'Open the row and its details',
        run: () => {
          if (view.group(view.row)) view.fold(view.row);
          how.showDetails();
        },
      },
      { keys: 'n', does: 'Next match', run: () => view.next(view.matches, 1) },
      { keys: 'N', does: 'Previous match', run: () => view.next(view.matches, -1) },
      { keys: 'x', does: 'Next failed span', run: () => view.next(view.failedSpans, 1) },
      { keys: 'X', does: 'Previous failed span', run: () => view.next(view.failedSpans, -1) },
      { keys: '[', does: 'Collapse one level', run: () => view.level(-1) },
      { keys: ']', does: 'Expand one level', run: () => view.level(1) },
      { keys: 'c', does: 'Critical path only', run: () => view.show(view.only === 'critical' ? '' : 'critical') },
      { keys: 's', does: 'Only this subtree', run: () => view.alone(view.subtree === selected() ? -1 : selected()) },
      {
        keys: 'z',
        does: 'Zoom to the span',
        run: () => view.zoom(view.model.trace.start[selected()] ?? 0, endOf(view.model.trace, selected())),
      },
      { keys: '0', does: 'Reset zoom', run: () => view.zoom(0, view.model.length) },
      { keys: 'Escape', does: 'Close, clear or go back', run: how.back },
    ],
    how.signal,
  );
}

/** Folds the row, or goes to the one above it. @param {View} view */
function left(view) {
  if (view.canOpen(view.row) && view.openNow[view.row]) return view.fold(view.row, false);
  const { rows } = view;
  const at = rows.id.indexOf(view.row);
  for (let up = at - 1; up >= 0; up--) {
    if ((rows.depth[rows.id[up] ?? 0] ?? 0) < (rows.depth[view.row] ?? 0)) return view.selectRow(rows.id[up] ?? view.row);
  }
}
