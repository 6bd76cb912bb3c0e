// Fetches field names and values for the current filter and time range.

import { fetchJson } from '../shared/api.js';
import { toIso } from '../shared/time.js';
import { isVisibleField, withoutIndex } from './fields.js';

/** @typedef {{ query: string, range: import('../shared/time.js').TimeRange }} SuggestionScope */
/** @typedef {{ value: string, hits: number }} Hit */

/** Each position of an event or link takes a request. */
const MAX_INDEXES = 4;

/** @type {Map<string, Promise<Hit[]>>} Cache of recent responses, because each keystroke repeats the same requests */
const cache = new Map();

/** @param {string} endpoint @param {SuggestionScope} scope @param {Record<string, string | number>} params */
function fetchCached(endpoint, scope, params) {
  const allParams = { query: scope.query, start: toIso(scope.range.from), end: toIso(scope.range.to), ignore_pipes: 1, ...params };
  const key = JSON.stringify([endpoint, allParams]);
  const cached = cache.get(key);
  if (cached) return cached;
  const response = fetchJson(`logsql/${endpoint}`, allParams, { post: true }).then(({ value }) => /** @type {Hit[]} */ (value.values));
  response.catch(() => cache.delete(key));
  cache.set(key, response);
  const first = cache.keys().next().value;
  if (cache.size > 50 && first) cache.delete(first);
  return response;
}

/** Fields with the number of spans that have them. @param {SuggestionScope} scope */
export async function fetchFields(scope) {
  return (await fetchCached('field_names', scope, {})).filter(({ value }) => isVisibleField(value));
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
  const found = await Promise.all(fields.map((name) => fetchCached('field_values', scope, { field: name, ...params })));
  return mergeHits(found.flat().filter(({ value }) => value !== ''));
}

/** The server lists the values of events and links only by position. @param {SuggestionScope} scope @param {string} field */
async function storedFields(scope, field) {
  if (!/^(event|link):/.test(field) || withoutIndex(field) !== field) return [field];
  const indexed = mergeHits(await fetchFields(scope)).filter(({ value }) => withoutIndex(value) === field);
  return indexed.slice(0, MAX_INDEXES).map(({ value }) => value);
}

/** Lists each value once, most frequent first. Counts are not added, because they may be of the same spans. @param {Hit[]} list */
function mergeHits(list) {
  /** @type {Map<string, Hit>} */
  const merged = new Map();
  for (const hit of list.toSorted((a, b) => b.hits - a.hits)) if (!merged.has(hit.value)) merged.set(hit.value, hit);
  return [...merged.values()];
}
