// Explore's query: filter, span type, time range and selection. All of it is stored in the URL.

import { queryRows, queryTraffic } from '../shared/api.js';
import { getParam } from '../shared/address.js';
import { pluralize, parseDuration, serializeDuration } from '../shared/format.js';
import { FAILED_FILTER, allOf } from '../shared/logsql.js';
import { parseUrlTime, toIso, currentRange, rangeParams } from '../shared/time.js';
import { currentFilter } from '../filter/bar.js';
import { joinTerms } from '../filter/parse.js';
import { refreshCount } from '../shared/refresh.js';

/** @typedef {import('../shared/time.js').TimeRange} TimeRange */
/**
 * @typedef {object} ExploreQuery
 * @property {string} filter LogsQL for all counted spans
 * @property {string} typed The user's filter, without the span type
 * @property {string} pipes The pipes after the filter, as typed
 * @property {SpanType} of The type of the counted spans, named after its URL parameter
 * @property {TimeRange} range
 * @property {Selection | null} select
 * @property {string} only An additional LogsQL filter for the trace list
 */
/** @typedef {{ kind: 'failed' } | { kind: 'slowest' } | { kind: 'area', from: bigint, to: bigint, least: number, most: number }} Selection Durations in nanoseconds */
/** @typedef {'requests' | 'runs' | 'roots' | 'entries' | 'database' | 'spans'} SpanType */

/** Attributes that mark a database call, in current and older conventions. */
const DATABASE_KEYS = ['db.system.name', 'db.system', 'db.query.text', 'db.statement', 'sql.query'];

/** The span types that can be counted, with their labels and filters. */
export const SPAN_TYPES = /** @type {const} */ ({
  requests: { name: 'Requests', filter: 'kind:in(2,5)', one: 'request' },
  runs: { name: 'Requests and runs', filter: '(kind:in(2,5) or !parent_span_id:*)', one: 'request' },
  roots: { name: 'Root spans', filter: '!parent_span_id:*', one: 'root span' },
  entries: { name: 'Entry spans', filter: '!parent_span_id:* !kind:=3', one: 'entry span' },
  database: {
    name: 'Database calls',
    filter: `(${DATABASE_KEYS.map((key) => `"span_attr:${key}":*`).join(' or ')})`,
    one: 'database call',
  },
  spans: { name: 'All spans', filter: '', one: 'span' },
});

/** @returns {ExploreQuery} */
export function currentQuery() {
  const { parts, pipes } = currentFilter();
  // `of` is the user's choice, and `auto` the detected type.
  const param = getParam('of') || (pipes ? '' : getParam('auto'));
  const typed = joinTerms(parts) || '*';
  // Root spans describe the system as its users see it. A filter usually concerns a service further down.
  const rootType = getParam('background') === 'hidden' ? 'entries' : 'roots';
  const filterType = typed === '*' ? rootType : 'requests';
  // Pipes are written by hand, and such a query says itself which spans it wants.
  const defaultType = pipes ? 'spans' : filterType;
  const spanType = /** @type {SpanType} */ (param in SPAN_TYPES ? param : defaultType);
  return {
    filter: allOf(typed, SPAN_TYPES[spanType].filter),
    typed,
    pipes,
    of: spanType,
    range: currentRange(),
    select: readSelection(getParam('select')),
    only: getParam('only'),
  };
}

/** The spans that a new filter would apply to, which are the source of suggestions. @param {ExploreQuery} query */
export function suggestionScope(query) {
  return { query: getParam('of') ? query.filter : query.typed, range: query.range };
}

/** @param {string} text @returns {Selection | null} */
export function readSelection(text) {
  if (text === 'failed' || text === 'slowest') return { kind: text };
  const [timeRange = '', durationRange = ''] = text.split(',');
  const [from = '', to = ''] = timeRange.split('..');
  const [start, end] = [parseUrlTime(from), parseUrlTime(to)];
  if (start === null || end === null) return null;
  const [min = '', max = ''] = durationRange.split('..');
  return { kind: 'area', from: start, to: end, least: parseDuration(min) || 0, most: parseDuration(max) || Infinity };
}

/** @param {Selection | null} select @returns {string} */
export function writeSelection(select) {
  if (!select) return '';
  if (select.kind !== 'area') return select.kind;
  const durations =
    select.least > 0 || select.most < Infinity
      ? `,${select.least ? serializeDuration(select.least) : ''}..${select.most < Infinity ? serializeDuration(select.most) : ''}`
      : '';
  return `${toIso(select.from)}..${toIso(select.to)}${durations}`;
}

/** @type {Map<string, Promise<number>>} */
const p95Cache = new Map();

/** The 95th percentile of the duration. @param {ExploreQuery} query @returns {Promise<number>} Nanoseconds */
export function slowThreshold(query) {
  const key = JSON.stringify([query.filter, rangeParams(query.range), refreshCount()]);
  const cached = p95Cache.get(key);
  if (cached) return cached;
  const found = queryTraffic(`${query.filter} | stats quantile(0.95, duration) p95`, rangeParams(query.range)).then(
    ({ rows: [row] }) => Number(row?.p95) || 0,
  );
  found.catch(() => p95Cache.delete(key));
  p95Cache.clear();
  p95Cache.set(key, found);
  return found;
}

/** The selection as LogsQL, or '' without a selection. @param {ExploreQuery} query @param {Selection | null} [select] */
export async function selectionFilter(query, select = query.select) {
  if (!select) return '';
  if (select.kind === 'failed') return FAILED_FILTER;
  if (select.kind === 'slowest') return `duration:>=${await slowThreshold(query)}`;
  return allOf(`_time:[${toIso(select.from)}, ${toIso(select.to)})`, durationFilter(select));
}

/** The durations of a selected area as LogsQL. @param {{ least: number, most: number }} area */
export const durationFilter = ({ least, most }) =>
  allOf(least > 0 && `duration:>=${Math.round(least)}`, most < Infinity && `duration:<${Math.round(most)}`);

/** The filter for lists: the query, the selection, and the value chosen in the Differences tab. @param {ExploreQuery} query */
export async function listFilter(query) {
  return allOf(query.filter, await selectionFilter(query), query.only);
}

/** The server lists no more traces than this. Counts also stop here, because they read every span that they count. */
export const MAX_LISTED_TRACES = 10_000;

/** Counts the traces that have a span matching `filter`. @param {string} filter @param {ExploreQuery} query @param {AbortSignal} signal */
export async function countTraces(filter, query, signal) {
  const found = await queryRows(`${filter} | stats count_uniq(trace_id) limit ${MAX_LISTED_TRACES} traces`, rangeParams(query.range), {
    signal,
    auxiliary: true,
  });
  return Number(found.rows[0]?.traces ?? 0);
}

/** `214 traces`, or `at least 10,000 traces`. @param {number} traces A result of `countTraces` */
export function describeTraceCount(traces) {
  return `${traces >= MAX_LISTED_TRACES ? 'at least ' : ''}${pluralize(traces, 'trace')}`;
}
