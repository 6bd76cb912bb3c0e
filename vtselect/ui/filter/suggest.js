// Fetches field names and values for the current filter and time range.

import { fetchJson } from '../shared/api.js';
import { toIso } from '../shared/time.js';
import { isVisibleField } from './fields.js';

/** @typedef {{ query: string, range: import('../shared/time.js').TimeRange }} SuggestionScope */
/** @typedef {{ value: string, hits: number }} Hit */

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

/** The most frequent values that contain the typed text. @param {SuggestionScope} scope @param {string} field @param {string} typed */
export async function fetchValues(scope, field, typed) {
  const found = await fetchCached('field_values', scope, { field, limit: 50, ...(typed ? { filter: typed } : {}) });
  return found.filter(({ value }) => value !== '').sort((a, b) => b.hits - a.hits);
}
