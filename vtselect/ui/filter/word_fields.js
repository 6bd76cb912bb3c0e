// Finds the span fields that contain a word.

import { queryRows } from '../shared/api.js';
import { allOf } from '../shared/logsql.js';
import { rangeParams } from '../shared/time.js';
import { fetchFilterFields, readOverlapping } from './suggest.js';
import { DEFAULT_TEXT_FIELDS, anyContainsWord, containsWord } from './word.js';

/** @typedef {{ spans: number, requests: number }} Hits */

/** Only the most frequent fields are searched. */
const MAX_FIELDS = 200;
/** Short, because the user is waiting while typing. */
const SEARCH_TIMEOUT = '5s';
/** IDs and numeric codes, which contain no words. */
const NON_TEXT_FIELDS = /^(duration|kind|status_code|trace_id|span_id|parent_span_id|link:link_(?!attr).*)$/;

/**
 * @param {import('./suggest.js').SuggestionScope} scope
 * @param {string} word
 * @param {AbortSignal} signal
 * @returns {Promise<Hits & { fields: (Hits & { field: string })[] }>} The matching fields, by descending span count
 */
export async function findWordFields(scope, word, signal) {
  const names = (await fetchFilterFields(scope)).map(({ value }) => value).filter((name) => !NON_TEXT_FIELDS.test(name));
  const searchFields = [...new Set([...DEFAULT_TEXT_FIELDS, ...names])].slice(0, MAX_FIELDS);
  const counts = searchFields.map((field, index) => `count() if (${containsWord(field, word)}) in_${index}`);
  const rows = await readOverlapping(scope, async (part) => {
    const query = `${allOf(part.query, anyContainsWord(searchFields, word))} | stats by (kind) count() anywhere, ${counts.join(', ')}`;
    return (await queryRows(query, { ...rangeParams(part.range), timeout: SEARCH_TIMEOUT }, { signal, auxiliary: true })).rows;
  });
  const hits = (/** @type {string} */ name) => {
    const sum = (/** @type {Record<string, string>[]} */ kinds) => kinds.reduce((total, row) => total + Number(row[name]), 0);
    return { spans: sum(rows), requests: sum(rows.filter((row) => row.kind === '2' || row.kind === '5')) };
  };
  const perField = searchFields.map((field, index) => ({ field, ...hits(`in_${index}`) })).filter(({ spans }) => spans > 0);
  return { ...hits('anywhere'), fields: perField.sort((a, b) => b.spans - a.spans) };
}
