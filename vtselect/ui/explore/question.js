// What Explore asks: the filter, what is counted, the time, and what is selected. All of it is in the address.

import { rows } from '../shared/api.js';
import { get } from '../shared/address.js';
import { counted, readDuration, writeDuration } from '../shared/format.js';
import { all } from '../shared/logsql.js';
import { addressed, iso, range, times } from '../shared/time.js';
import { filter } from '../filter/bar.js';
import { join } from '../filter/parse.js';

/** @typedef {import('../shared/time.js').Range} Range */
/**
 * @typedef {object} Question
 * @property {string} filter LogsQL of all that is counted
 * @property {string} typed The same without what is counted
 * @property {string} pipes What follows the filter, in the words of the query
 * @property {Kind} of
 * @property {Range} range
 * @property {Selection | null} select
 * @property {string} only LogsQL that the list of traces is narrowed by besides
 */
/** @typedef {{ kind: 'failed' } | { kind: 'slowest' } | { kind: 'area', from: bigint, to: bigint, least: number, most: number }} Selection Durations in nanoseconds */
/** @typedef {'requests' | 'runs' | 'roots' | 'spans'} Kind */

/** What can be counted: its name, and its filter. */
export const KINDS = /** @type {const} */ ({
  requests: { name: 'Requests', filter: 'kind:in(2,5)', one: 'request' },
  runs: { name: 'Requests and runs', filter: '(kind:in(2,5) or !parent_span_id:*)', one: 'request' },
  roots: { name: 'Root spans', filter: '!parent_span_id:*', one: 'root' },
  spans: { name: 'All spans', filter: '', one: 'span' },
});

/** @returns {Question} */
export function question() {
  const { parts, pipes } = filter();
  const named = get('of');
  const of = /** @type {Kind} */ (named in KINDS ? named : 'requests');
  const typed = join(parts) || '*';
  return {
    filter: all(typed, KINDS[of].filter),
    typed,
    pipes,
    of,
    range: range(),
    select: readSelection(get('select')),
    only: get('only'),
  };
}

/** @param {string} text @returns {Selection | null} */
export function readSelection(text) {
  if (text === 'failed' || text === 'slowest') return { kind: text };
  const [when = '', lasting = ''] = text.split(',');
  const [from = '', to = ''] = when.split('..');
  const [begin, end] = [addressed(from), addressed(to)];
  if (begin === null || end === null) return null;
  const [least = '', most = ''] = lasting.split('..');
  return { kind: 'area', from: begin, to: end, least: readDuration(least) || 0, most: readDuration(most) || Infinity };
}

/** @param {Selection | null} select @returns {string} */
export function writeSelection(select) {
  if (!select) return '';
  if (select.kind !== 'area') return select.kind;
  const durations =
    select.least > 0 || select.most < Infinity
      ? `,${select.least ? writeDuration(select.least) : ''}..${select.most < Infinity ? writeDuration(select.most) : ''}`
      : '';
  return `${iso(select.from)}..${iso(select.to)}${durations}`;
}

/** @type {Map<string, Promise<number>>} */
const slow = new Map();

/** The duration that one in twenty exceeds. @param {Question} asked @returns {Promise<number>} Nanoseconds */
export function slowFrom(asked) {
  const key = JSON.stringify([asked.filter, times(asked.range)]);
  const known = slow.get(key);
  if (known) return known;
  const found = rows(`${asked.filter} | stats quantile(0.95, duration) p95`, times(asked.range)).then(
    ({ rows: [row] }) => Number(row?.p95) || 0,
  );
  found.catch(() => slow.delete(key));
  slow.clear();
  slow.set(key, found);
  return found;
}

/** The selection as LogsQL; nothing where nothing is selected. @param {Question} asked @param {Selection | null} [select] */
export async function selected(asked, select = asked.select) {
  if (!select) return '';
  if (select.kind === 'failed') return 'status_code:=2';
  if (select.kind === 'slowest') return `duration:>=${await slowFrom(asked)}`;
  return all(
    `_time:[${iso(select.from)}, ${iso(select.to)})`,
    select.least > 0 && `duration:>=${Math.round(select.least)}`,
    select.most < Infinity && `duration:<${Math.round(select.most)}`,
  );
}

/** What lists show: the selection where there is one, and what a value of "What differs" adds. @param {Question} asked */
export async function narrowed(asked) {
  return all(asked.filter, await selected(asked), asked.only);
}

/** Counting distinct traces takes memory for each one, so the count stops here. */
const MAX_COUNTED_TRACES = 1_000_000;

/** How many traces have a span that `query` matches. @param {string} query @param {Question} asked @param {AbortSignal} signal */
export async function countTraces(query, asked, signal) {
  const found = await rows(`${query} | stats count_uniq(trace_id) limit ${MAX_COUNTED_TRACES} traces`, times(asked.range), { signal });
  return Number(found.rows[0]?.traces ?? 0);
}

/** `214 traces`, or `at least 1,000,000 traces`. @param {number} traces A result of `countTraces` */
export function describeTraceCount(traces) {
  return `${traces >= MAX_COUNTED_TRACES ? 'at least ' : ''}${counted(traces, 'trace')}`;
}
