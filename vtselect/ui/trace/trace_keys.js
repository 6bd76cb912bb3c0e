// Keyboard shortcuts of the trace page.

import { bindKeys } from '../shared/keys.js';
import { endOf } from './outline.js';

/** @typedef {import('./view.js').TraceView} TraceView */

/**
 * @param {TraceView} view
 * @param {{ find: () => void, page: () => number, showDetails: () => void, back: () => void, signal: AbortSignal }} options `back` closes what is open
 */
export function bindTraceKeys(view, options) {
  /** @param {number} step */
  const move = (step) => () => {
    const { rows } = view;
    const index = rows.id.indexOf(view.row);
    const to = Math.max(0, Math.min(rows.count - 1, index < 0 ? 0 : index + step));
    view.selectRow(rows.id[to] ?? view.row);
  };
  const selected = () => view.selected;
  bindKeys(
    'Trace',
    [
      { keys: '/', description: 'Find', run: options.find },
      { keys: 'ArrowDown', description: 'Next row', run: move(1) },
      { keys: 'ArrowUp', description: 'Previous row', run: move(-1) },
      { keys: 'j', description: 'Next row', run: move(1) },
      { keys: 'k', description: 'Previous row', run: move(-1) },
      { keys: 'PageDown', description: 'Page down', run: () => move(options.page())() },
      { keys: 'PageUp', description: 'Page up', run: () => move(-options.page())() },
      { keys: 'Home', description: 'First row', run: move(-Infinity) },
      { keys: 'End', description: 'Last row', run: move(Infinity) },
      {
        keys: 'ArrowRight',
        description: 'Expand, then go to the first child',
        run: () => {
          if (view.canOpen(view.row)) view.expanded[view.row] ? move(1)() : view.fold(view.row, true);
        },
      },
      { keys: 'ArrowLeft', description: 'Collapse, then go to the parent', run: () => collapseOrGoToParent(view) },
      {
        keys: 'Enter',
        description: 'Open the row and its details',
        run: () => {
          if (view.group(view.row)) view.fold(view.row);
          options.showDetails();
        },
      },
      { keys: 'n', description: 'Next match', run: () => view.selectNext(view.matches, 1) },
      { keys: 'N', description: 'Previous match', run: () => view.selectNext(view.matches, -1) },
      { keys: 'x', description: 'Next failed span', run: () => view.selectNext(view.failedSpans, 1) },
      { keys: 'X', description: 'Previous failed span', run: () => view.selectNext(view.failedSpans, -1) },
      { keys: '[', description: 'Collapse one level', run: () => view.changeLevel(-1) },
      { keys: ']', description: 'Expand one level', run: () => view.changeLevel(1) },
      { keys: '{', description: 'Collapse all', run: () => view.foldAll(false) },
      { keys: '}', description: 'Expand all', run: () => view.foldAll(true) },
      { keys: 'c', description: 'Critical path only', run: () => view.setRowFilter(view.only === 'critical' ? '' : 'critical') },
      { keys: 's', description: 'Only this subtree', run: () => view.showSubtree(view.subtree === selected() ? -1 : selected()) },
      {
        keys: 'z',
        description: 'Zoom to the span',
        run: () => view.zoom(view.model.trace.start[selected()] ?? 0, endOf(view.model.trace, selected())),
      },
      { keys: '0', description: 'Reset zoom', run: () => view.zoom(0, view.model.length) },
      { keys: 'Escape', description: 'Close, clear or go back', run: options.back },
    ],
    options.signal,
  );
}

/** Collapses the row, or moves to its parent. @param {TraceView} view */
function collapseOrGoToParent(view) {
  if (view.canOpen(view.row) && view.expanded[view.row]) return view.fold(view.row, false);
  const { rows } = view;
  const index = rows.id.indexOf(view.row);
  for (let candidate = index - 1; candidate >= 0; candidate--) {
    if ((rows.depth[rows.id[candidate] ?? 0] ?? 0) < (rows.depth[view.row] ?? 0)) return view.selectRow(rows.id[candidate] ?? view.row);
  }
}
