// A table of measured things: what changed by more than a fifth shows what it was before.

import { change, get } from '../shared/address.js';
import { course } from '../shared/chart.js';
import { icon, make } from '../shared/dom.js';
import { count, duration, rate, share } from '../shared/format.js';
import { table } from '../shared/table.js';
import { hasChanged } from './measures.js';

/** @typedef {import('./measures.js').Measured} Measured */
/** @typedef {import('./measures.js').Numbers} Numbers */
/** @typedef {import('../shared/dom.js').Child} Child */

const COLUMNS = /** @type {const} */ ([
  ['rate', 'Per second', rate],
  ['failed', 'Failed', share],
  ['p50', 'Half under', duration],
  ['p95', '95 % under', duration],
]);

/**
 * @param {string} title Of the first column
 * @param {Measured[]} measured
 * @param {(one: Measured) => (Child | Child[])} name Has a link of the class `whole`
 * @param {boolean} [sorted] Titles sort; the address says by what
 */
export function measuredTable(title, measured, name, sorted = false) {
  const by = sorted ? get('sort') : '';
  const key = /** @type {keyof Numbers} */ (COLUMNS.find(([id]) => id === by)?.[0] ?? 'rate');
  const list =
    by === 'name'
      ? measured.toSorted((a, b) => a.values.join().localeCompare(b.values.join()))
      : measured.toSorted((a, b) => b.now[key] - a.now[key]);
  /** @param {string} id @param {string} text @param {string} kind */
  const head = (id, text, kind) => {
    const on = id === (by || 'rate');
    return make(
      'th',
      { class: kind, 'aria-sort': sorted && on ? (id === 'name' ? 'ascending' : 'descending') : null },
      sorted ? make('button', { type: 'button', onclick: () => change({ sort: id }, { replace: true }) }, text, on && icon('down')) : text,
    );
  };
  return make(
    'div',
    { class: 'scroll' },
    table(
      'measured',
      [head('name', title, 'what'), ...COLUMNS.map(([id, text]) => head(id, text, 'n')), ['Over time', 'course-cell']],
      list.map((one) =>
        make(
          'tr',
          {},
          make('td', { class: 'what cut' }, name(one)),
          COLUMNS.map(([id, , write]) => cell(one, id, write)),
          make('td', { class: 'course-cell' }, course(one.steps, `${count(one.total)} requests over time`)),
        ),
      ),
    ),
  );
}

/** @param {Measured} one @param {keyof Numbers} id @param {(value: number) => string} write */
function cell(one, id, write) {
  const now = one.now[id];
  const before = one.before?.[id];
  // A few failures more or less are no news.
  const differs = before !== undefined && hasChanged(now, before) && (id !== 'failed' || Math.abs(now - before) > 0.005);
  const worse = differs && id !== 'rate' && now > before;
  const colour = id === 'failed' && now > 0 ? 'failed' : worse ? 'warning' : '';
  return make(
    'td',
    { class: 'n' },
    differs &&
      make(
        'span',
        { class: 'was' },
        write(before),
        make('span', { class: 'unseen' }, ' before, now '),
        make('span', { 'aria-hidden': 'true' }, ' → '),
      ),
    make(worse ? 'b' : 'span', { class: colour }, write(now)),
  );
}
