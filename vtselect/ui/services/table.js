// A table of measured things: what has changed is said in words, and its numbers show what they were before.

import { change, get } from '../shared/address.js';
import { course, durationCourse } from '../shared/chart.js';
import { icon, make } from '../shared/dom.js';
import { count, duration, rate, share } from '../shared/format.js';
import { markLines } from '../shared/marks.js';
import { table, withBefore } from '../shared/table.js';
import { LEAST, failsMore } from '../shared/worse.js';
import { hasOtherRate, isSlower } from './changes.js';

/** @typedef {import('./measures.js').Numbers} Numbers */
/** @typedef {import('./changes.js').Change} Change */
/** @typedef {import('./measures.js').Measured & { changes: Change[], marks: import('../shared/marks.js').Mark[] }} Row */
/** @typedef {import('../shared/dom.js').Child} Child */

/** With the class of those that a phone has no room for. */
const COLUMNS = /** @type {const} */ ([
  ['rate', 'Per second', rate, 'wide'],
  ['failed', 'Failed', share, ''],
  ['p50', 'p50', duration, 'wide'],
  ['p95', 'p95', duration, ''],
]);

/** @param {Row[]} rows @param {string} by */
function ordered(rows, by) {
  if (by === 'name') return rows.toSorted((a, b) => a.value.localeCompare(b.value));
  const key = COLUMNS.find(([id]) => id === by)?.[0];
  const size = (/** @type {Row} */ row) => (key ? row.now[key] || 0 : (row.changes[0]?.weight ?? 0));
  return rows.toSorted((a, b) => size(b) - size(a) || b.now.count - a.now.count);
}

/**
 * What has changed most comes first.
 * @param {Row[]} rows
 * @param {{ title: string, name: (value: string) => Child | Child[], time: { from: bigint, to: bigint }, sorted?: boolean }} how
 * `name` has a link of the class `whole`; `time` is what courses cover; with `sorted`, titles sort, and the address says by what
 */
export function measuredTable(rows, { title, name, time, sorted = false }) {
  const by = (sorted && get('sort')) || 'changed';
  /** @param {string} id @param {string} text @param {string} kind */
  const head = (id, text, kind) =>
    make(
      'th',
      { class: kind, 'aria-sort': sorted && id === by ? (id === 'name' ? 'ascending' : 'descending') : null },
      sorted
        ? make('button', { type: 'button', onclick: () => change({ sort: id }, { replace: true }) }, text, id === by && icon('down'))
        : text,
    );
  const titles = [
    head('name', title, 'what'),
    head('changed', 'Change', 'changes'),
    ...COLUMNS.map(([id, text, , kind]) => head(id, text, `n ${kind}`)),
    ['Requests over time', 'course-cell wide'],
    ['p95 and p50 over time', 'course-cell wide'],
  ];
  const row = (/** @type {Row} */ one) => {
    const marked = (/** @type {Element} */ chart, kind = '') =>
      make(
        'td',
        { class: `course-cell wide ${kind}` },
        make('div', { class: 'marked' }, chart, markLines(one.marks, time, { labels: false })),
      );
    const isSlow = one.now.count > 0 && one.changes.some(({ kind }) => kind === 'warning');
    return make(
      'tr',
      {},
      make('td', { class: 'what cut' }, name(one.value)),
      changesCell(one.changes),
      COLUMNS.map((column) => cell(one, column)),
      marked(course(one.steps, `${count(one.now.count)} requests over time`)),
      marked(durationCourse(one.steps), isSlow ? 'slower' : ''),
    );
  };
  return make('div', { class: 'scroll' }, table('measured', titles, ordered(rows, by).map(row)));
}

/** @param {Change[]} changes */
const changesCell = (changes) =>
  make(
    'td',
    { class: 'changes second' },
    changes.flatMap(({ text, kind }, at) => [at > 0 && ', ', make(kind === 'second' ? 'span' : 'b', { class: kind }, text)]),
  );

/** @param {Numbers} now @param {Numbers} usual @param {(typeof COLUMNS)[number][0]} id */
const isWorse = (now, usual, id) => id !== 'rate' && (id === 'failed' ? failsMore(now, usual) : isSlower(now, usual, id));

/** @param {Row} row @param {(typeof COLUMNS)[number]} column */
function cell({ now, before }, [id, , write, kind]) {
  const worse = before !== null && isWorse(now, before, id);
  const differs =
    before !== null && before.count >= LEAST && (id === 'rate' ? hasOtherRate(now, before) : worse || isWorse(before, now, id));
  const colour = id === 'failed' && now.failed > 0 ? 'failed' : worse ? 'warning' : '';
  const number = make(worse ? 'b' : 'span', { class: colour }, write(now[id]));
  return make('td', { class: `n ${kind}` }, differs ? withBefore(write(before[id]), number) : number);
}
