// Fetches field names and values for the current filter and time range.

import { fetchJson } from '../shared/api.js';
import { allOf } from '../shared/logsql.js';
import { refreshCount } from '../shared/refresh.js';
import { rangeParams } from '../shared/time.js';
import { isVisibleField, withoutIndex } from './fields.js';

/** @typedef {{ query: string, range: import('../shared/time.js').TimeRange }} SuggestionScope */
/** @typedef {{ value: string, hits: number }} Hit */

/** Each position of an event or link takes a request. */
const MAX_INDEXES = 4;

/** Of the traces that were running when the range began, only this many with the longest spans give suggestions. */
const MAX_RUNNING_TRACES = 100;

/** @type {Map<string, Promise<any>>} Cache of recent responses, because each keystroke repeats the same requests */
const cache = new Map();

/** @param {string} endpoint @param {SuggestionScope} scope @param {Record<string, string | number>} params */
function fetchCached(endpoint, scope, params) {
  const allParams = { query: scope.query, ...rangeParams(scope.range), ...params };
  const key = JSON.stringify([endpoint, allParams, refreshCount()]);
  const cached = cache.get(key);
  if (cached) return cached;
  const response = fetchJson(`logsql/${endpoint}`, allParams, { post: true }).then(({ value }) => value);
  response.catch(() => cache.delete(key));
  cache.set(key, response);
  const first = cache.keys().next().value;
  if (cache.size > 50 && first) cache.delete(first);
  return response;
}

/** The spans that were already running when the range began, if any. @param {SuggestionScope} scope @returns {Promise<SuggestionScope | null>} */
async function runningSpansScope({ query, range }) {
  const firstInstant = { ...range, to: range.from + 1n };
  /** @type {{ traces: { trace_id: string, start: string }[] }} */
  const { traces } = await fetchCached('traces', { query, range: firstInstant }, { order: 'slowest', limit: MAX_RUNNING_TRACES });
  const from = traces.map(({ start }) => BigInt(start)).reduce((earliest, start) => (start < earliest ? start : earliest), range.from);
  if (from === range.from) return null;
  const ids = traces.map((trace) => trace.trace_id).join(',');
  return { query: allOf(query, `trace_id:in(${ids})`, `end_time_unix_nano:>=${range.from}`), range: { from, to: range.from, last: '' } };
}

/**
 * Reads from the spans that overlap the range, which trace lists show. A LogsQL query alone sees only those that started in it.
 * @template T
 * @param {SuggestionScope} scope
 * @param {(part: SuggestionScope) => Promise<T[]>} read
 */
async function readOverlapping(scope, read) {
  const running = runningSpansScope(scope).then((part) => (part ? read(part) : []));
  // The other suggestions are useful without these.
  return (await Promise.all([read(scope), running.catch(() => [])])).flat();
}

/** @param {string} endpoint @param {SuggestionScope} scope @param {Record<string, string | number>} params @returns {Promise<Hit[]>} */
async function fetchHits(endpoint, scope, params) {
  /** @param {SuggestionScope} part @returns {Promise<Hit[]>} */
  const read = async (part) => (await fetchCached(endpoint, part, { ignore_pipes: 1, ...params })).values;
  return mergeHits(await readOverlapping(scope, read));
}

/** Fields with the number of spans that have them. @param {SuggestionScope} scope */
export async function fetchFields(scope) {
  return (await fetchHits('field_names', scope, {})).filter(({ value }) => isVisibleField(value));
}

/** Like `fetchFields`, but with one field for all events or links of a span, most frequent first. @param {SuggestionScope} scope */
export async function fetchFilterFields(scope) {
  return mergeHits((await fetchFields(scope)).map(({ value, hits }) => ({ value: withoutIndex(value), hits })));
}

/**
 * The most frequent values that contain the typed text.
 * @param {SuggestionScope} scope @param {string} field @param {string} typed @param {number} [limit]
 */
export async function fetchValues(scope, field, typed, limit = 50) {
  const params = { limit, ...(typed ? { filter: typed } : {}) };
  const fields = await storedFields(scope, field);
  const found = await Promise.all(fields.map((name) => fetchHits('field_values', scope, { field: name, ...params })));
  return mergeHits(found.flat().filter(({ value }) => value !== ''));
}

/** The server lists the values of events and links only by position. @param {SuggestionScope} scope @param {string} field */
async function storedFields(scope, field) {
  if (!/^(event|link):/.test(field) || withoutIndex(field) !== field) return [field];
  const indexed = (await fetchFields(scope)).filter(({ value }) => withoutIndex(value) === field);
  return indexed.slice(0, MAX_INDEXES).map(({ value }) => value);
}

/** Lists each value once, most frequent first. Counts are not added, because they may be of the same spans. @param {Hit[]} list */
export function mergeHits(list) {
  /** @type {Map<string, Hit>} */
  const merged = new Map();
  for (const hit of list.toSorted((a, b) => b.hits - a.hits)) if (!merged.has(hit.value)) merged.set(hit.value, hit);
  return [...merged.values()];
}
