// Asks in which fields spans have a word.

import { rows } from '../shared/api.js';
import { all } from '../shared/logsql.js';
import { times } from '../shared/time.js';
import { fields } from './suggest.js';
import { WORDED, anyHasWord, hasWord } from './word.js';

/** @typedef {{ spans: number, requests: number }} Hits */

/** The most used ones. */
const MOST_FIELDS = 200;
/** Somebody waits for it with a finger on the keys. */
const PATIENCE = '5s';
/** Ids, and numbers that stand for something else. */
const WORDLESS = /^(duration|kind|status_code|trace_id|span_id|parent_span_id|link:link_(?!attr).*)$/;

/**
 * @param {import('./suggest.js').Within} within
 * @param {string} word
 * @param {AbortSignal} signal
 * @returns {Promise<Hits & { fields: (Hits & { field: string })[] }>} Fields that have it, those of most spans first
 */
export async function placesOf(within, word, signal) {
  const known = (await fields(within)).toSorted((a, b) => b.hits - a.hits);
  // Without its index, the field of an event or a link stands for that of any.
  const names = known.map(({ value }) => value.replace(/^((?:event|link):.+):\d+$/, '$1')).filter((name) => !WORDLESS.test(name));
  const asked = [...new Set([...WORDED, ...names])].slice(0, MOST_FIELDS);
  const counts = asked.map((field, at) => `count() if (${hasWord(field, word)}) in_${at}`);
  const query = `${all(within.query, anyHasWord(asked, word))} | stats by (kind) count() anywhere, ${counts.join(', ')}`;
  const found = await rows(query, { ...times(within.range), timeout: PATIENCE }, { signal });
  const hits = (/** @type {string} */ name) => {
    const sum = (/** @type {Record<string, string>[]} */ kinds) => kinds.reduce((total, row) => total + Number(row[name]), 0);
    return { spans: sum(found.rows), requests: sum(found.rows.filter((row) => row.kind === '2' || row.kind === '5')) };
  };
  const each = asked.map((field, at) => ({ field, ...hits(`in_${at}`) })).filter(({ spans }) => spans > 0);
  return { ...hits('anywhere'), fields: each.sort((a, b) => b.spans - a.spans) };
}
