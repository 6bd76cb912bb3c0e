// The operations of a trace: how often each was called, and where the time went.

import { change, get, watch } from '../shared/address.js';
import { fill, make } from '../shared/dom.js';
import { count, duration } from '../shared/format.js';
import { table } from '../shared/table.js';
import { FAILED, nameOf, operation, serviceOf } from './outline.js';

/** @typedef {import('./view.js').View} View */
/** @typedef {import('./model.js').Model} Model */
/** @typedef {{ span: number, calls: number, total: number, self: number, critical: number, failed: number }} Operation `span`: its longest call */

const COLUMNS = /** @type {const} */ ([
  ['calls', 'Calls'],
  ['failed', 'Failed'],
  ['total', 'Total'],
  ['self', 'Self time'],
  ['critical', 'On the critical path'],
]);
const MOST = 500;

/** @param {Model} model @returns {Operation[]} */
export function operationsOf(model) {
  const { trace } = model;
  /** @type {Map<number, Operation>} */
  const found = new Map();
  for (let span = 0; span < trace.count; span++) {
    const key = operation(trace, span);
    let one = found.get(key);
    if (!one) found.set(key, (one = { span, calls: 0, total: 0, self: 0, critical: 0, failed: 0 }));
    if ((trace.duration[span] ?? 0) > (trace.duration[one.span] ?? 0)) one.span = span;
    one.calls += 1;
    one.total += trace.duration[span] ?? 0;
    one.self += trace.self[span] ?? 0;
    one.critical += trace.critical[span] ?? 0;
    one.failed += trace.status[span] === FAILED ? 1 : 0;
  }
  return [...found.values()];
}

/** @param {View} view @param {AbortSignal} signal */
export function operations(view, signal) {
  const element = make('div', { class: 'scroll other-view', tabindex: '0', role: 'region', 'aria-label': 'Operations' });
  const order = () => COLUMNS.find(([name]) => name === get('sort'))?.[0] ?? 'critical';
  let by = order();
  const draw = () => {
    by = order();
    const { model } = view;
    const all = operationsOf(model).sort((a, b) => b[by] - a[by] || b.total - a.total);
    const most = Math.max(1, ...all.map((one) => one.critical));
    fill(
      element,
      table(
        null,
        [
          'Operation',
          ...COLUMNS.map(([name, title]) =>
            make(
              'th',
              { class: 'n', 'aria-sort': name === by ? 'descending' : null },
              make('button', { type: 'button', onclick: () => change({ sort: name }) }, title),
            ),
          ),
          make('th', { class: 'wide' }, make('span', { class: 'unseen' }, 'Share')),
        ],
        all.slice(0, MOST).map((one) => line(view, one, most)),
      ),
      all.length > MOST && make('p', { class: 'note' }, `${count(MOST)} of ${count(all.length)} operations`),
    );
    mark();
  };
  const mark = () => {
    const { trace } = view.model;
    const now = operation(trace, view.selected);
    for (const row of element.querySelectorAll('tr[data-operation]'))
      row.classList.toggle('on', row.getAttribute('data-operation') === String(now));
  };
  view.watch(['model'], draw);
  view.watch(['selected'], mark);
  watch(() => by !== order() && draw(), signal);
  return element;
}

/** @param {View} view @param {Operation} one @param {number} most */
function line(view, one, most) {
  const { trace } = view.model;
  const name = make(
    'button',
    { type: 'button', class: 'operation-name cut', title: 'Select its longest call', onclick: () => view.select(one.span) },
    make('span', { class: 'mark' }),
    make('span', { class: 'second' }, serviceOf(trace, one.span)),
    ' ',
    nameOf(trace, one.span),
  );
  return make(
    'tr',
    { class: view.model.colour(one.span), 'data-operation': operation(trace, one.span) },
    make('td', {}, name),
    make('td', { class: 'n' }, count(one.calls)),
    make('td', { class: 'n failed' }, one.failed > 0 && count(one.failed)),
    make('td', { class: 'n' }, duration(one.total)),
    make('td', { class: 'n' }, duration(one.self)),
    make('td', { class: 'n' }, one.critical > 0 ? duration(one.critical) : '–'),
    make('td', { class: 'wide' }, make('i', { class: 'share-bar', style: { width: `${(one.critical / most) * 100}%` } })),
  );
}
