// The operations of a trace, with their call counts and times.

import { setParams, getParam, onUrlChange } from '../shared/address.js';
import { setChildren, make } from '../shared/dom.js';
import { count, duration } from '../shared/format.js';
import { operationLabel } from '../shared/names.js';
import { table } from '../shared/table.js';
import { hasFailed, nameOf, operationKey, serviceOf } from './outline.js';

/** @typedef {import('./view.js').TraceView} TraceView */
/** @typedef {{ span: number, calls: number, total: number, self: number, critical: number, failed: number }} OperationStats `span`: its longest call */

const COLUMNS = /** @type {const} */ ([
  ['calls', 'Calls'],
  ['failed', 'Failed'],
  ['total', 'Total'],
  ['self', 'Self time'],
  ['critical', 'On the critical path'],
]);
const MAX_ROWS = 500;

/** @param {TraceView} view @returns {OperationStats[]} */
export function operationsOf(view) {
  const { trace } = view.model;
  /** @type {Map<number, OperationStats>} */
  const found = new Map();
  for (let span = 0; span < trace.count; span++) {
    if (!view.isInScope(span)) continue;
    const key = operationKey(trace, span);
    let stats = found.get(key);
    if (!stats) found.set(key, (stats = { span, calls: 0, total: 0, self: 0, critical: 0, failed: 0 }));
    if ((trace.duration[span] ?? 0) > (trace.duration[stats.span] ?? 0)) stats.span = span;
    stats.calls += 1;
    stats.total += trace.duration[span] ?? 0;
    stats.self += trace.self[span] ?? 0;
    stats.critical += trace.critical[span] ?? 0;
    stats.failed += hasFailed(trace, span) ? 1 : 0;
  }
  return [...found.values()];
}

/** @param {TraceView} view @param {AbortSignal} signal */
export function operations(view, signal) {
  const element = make('div', { class: 'scroll other-view', tabindex: '0', role: 'region', 'aria-label': 'Operations' });
  const order = () => COLUMNS.find(([name]) => name === getParam('sort'))?.[0] ?? 'critical';
  let sortKey = order();
  const draw = () => {
    sortKey = order();
    const all = operationsOf(view).sort((a, b) => b[sortKey] - a[sortKey] || b.total - a.total);
    const furtherFailed = all.slice(MAX_ROWS).filter((stats) => stats.failed > 0);
    const shown = [...all.slice(0, MAX_ROWS), ...furtherFailed.slice(0, MAX_ROWS)];
    const max = Math.max(1, ...shown.map((stats) => stats.critical));
    setChildren(
      element,
      table(
        null,
        [
          'Operation',
          ...COLUMNS.map(([name, title]) =>
            make(
              'th',
              { class: 'n', 'aria-sort': name === sortKey ? 'descending' : null },
              make('button', { type: 'button', onclick: () => setParams({ sort: name }) }, title),
            ),
          ),
          make('th', { class: 'wide' }, make('span', { class: 'unseen' }, 'Share')),
        ],
        shown.map((stats) => operationRow(view, stats, max)),
      ),
      view.isNarrowed && make('p', { class: 'note' }, 'Only the chosen spans are counted.'),
      all.length > shown.length && make('p', { class: 'note' }, `${count(shown.length)} of ${count(all.length)} operations`),
    );
    markSelected();
  };
  const markSelected = () => {
    const { trace } = view.model;
    const selectedKey = operationKey(trace, view.selected);
    for (const row of element.querySelectorAll('tr[data-operation]'))
      row.classList.toggle('on', row.getAttribute('data-operation') === String(selectedKey));
  };
  view.watch(['model', 'scope'], draw);
  view.watch(['selected'], markSelected);
  onUrlChange(() => sortKey !== order() && draw(), signal);
  return element;
}

/** @param {TraceView} view @param {OperationStats} stats @param {number} max */
function operationRow(view, stats, max) {
  const { trace } = view.model;
  const name = make(
    'button',
    { type: 'button', class: 'operation-name cut', title: 'Select its longest call', onclick: () => view.select(stats.span) },
    operationLabel(serviceOf(trace, stats.span), nameOf(trace, stats.span)),
  );
  return make(
    'tr',
    { class: view.model.color(stats.span), 'data-operation': operationKey(trace, stats.span) },
    make('td', {}, name),
    make('td', { class: 'n' }, count(stats.calls)),
    make('td', { class: 'n failed' }, stats.failed > 0 && count(stats.failed)),
    make('td', { class: 'n' }, duration(stats.total)),
    make('td', { class: 'n' }, duration(stats.self)),
    make('td', { class: 'n' }, stats.critical > 0 ? duration(stats.critical) : '–'),
    make('td', { class: 'wide' }, make('i', { class: 'share-bar', style: { width: `${(stats.critical / max) * 100}%` } })),
  );
}
