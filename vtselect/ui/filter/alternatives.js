// Other readings of a filter that found nothing. Pure.

import { attributeFields, attributeKey } from './fields.js';
import { anyOfTerm, joinTerms, parseTerm } from './parse.js';
import { parseTag } from './tags.js';
import { textCondition } from './word.js';

/** @typedef {import('./parse.js').FilterTerm} FilterTerm */

const MAX_SIMILAR_KEYS = 3;
const IN_TRACE = /^trace_id:in\((.+) \| fields trace_id\)$/s;

/** The term that some span of the trace must match, if the term is one of `acrossTrace`. @param {FilterTerm} term */
export function parseInTrace(term) {
  const inner = IN_TRACE.exec(term.text)?.[1];
  return inner === undefined ? null : parseTerm(inner);
}

/**
 * The filter in which the conditions after the first may hold for any span of the trace, or null if there are none.
 * @param {FilterTerm[]} terms
 */
export function acrossTrace(terms) {
  const [, ...others] = terms.filter((term) => !/^[!-]/.test(term.text) && !term.condition?.not && !parseInTrace(term));
  if (others.length === 0) return null;
  return terms.map((term) => (others.includes(term) ? parseTerm(`trace_id:in(${joinTerms([term])} | fields trace_id)`) : term));
}

/** The search for `key=value` as a text, as it occurs in a message or a URL. @param {FilterTerm} term */
export function asText(term) {
  const tag = parseTag(term);
  if (!tag || tag.text || tag.condition.not || tag.condition.comparison !== '=' || tag.keys.length > 1) return [];
  return [anyOfTerm([textCondition(`${tag.keys[0]}=${tag.condition.value}`)])];
}

/** The term with each key that resembles its own, if no field has that. @param {FilterTerm} term @param {string[]} fields Most frequent first */
export function withSimilarKeys(term, fields) {
  const condition = parseTag(term)?.condition;
  const typed = attributeKey(condition?.field ?? '');
  const keys = [...new Set(fields.map(attributeKey))];
  if (!condition || !typed || keys.includes(typed)) return [];
  return keys
    .filter((key) => isSimilar(normalize(typed), normalize(key)))
    .sort((a, b) => Math.abs(a.length - typed.length) - Math.abs(b.length - typed.length))
    .slice(0, MAX_SIMILAR_KEYS)
    .map((key) => anyOfTerm(attributeFields(key).map((field) => ({ ...condition, field }))));
}

/** `customerId`, `customer_id` and `customer.id` are the same. @param {string} key */
const normalize = (key) => key.toLowerCase().replace(/[^\p{L}\d]/gu, '');

/** True if one contains the other, or if they differ in at most two adjacent characters. @param {string} a @param {string} b */
function isSimilar(a, b) {
  const shorter = Math.min(a.length, b.length);
  if (shorter < 2) return false;
  if (b.includes(a) || (shorter > 3 && a.includes(b))) return true;
  let start = 0;
  while (start < shorter && a[start] === b[start]) start++;
  let end = 0;
  while (start + end < shorter && a.at(-1 - end) === b.at(-1 - end)) end++;
  return shorter > 3 && Math.max(a.length, b.length) - start - end <= 2;
}
