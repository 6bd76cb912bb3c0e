// Recognizes the terms that `readTyped` builds from several alternatives, so that they are shown and edited as they were typed. Pure.

import { OUTCOME } from '../shared/logsql.js';
import { readComparisons } from './comparison.js';
import { ANY_FIELD, attributeKey } from './fields.js';
import { keyOf } from './keys.js';
import { parseAnyOf } from './parse.js';
import { parseListOrText, withoutException, wordFromRegExp } from './word.js';

/** @typedef {import('./parse.js').Condition} Condition */
/**
 * @typedef {object} Tag One comparison on alternative fields
 * @property {Condition} condition The first alternative
 * @property {string[]} keys The distinct left sides that stand for the fields
 * @property {string} text A text that matches instead of the comparison, or ''
 */

/** @param {import('./parse.js').FilterTerm} term @returns {Tag | null} */
export function parseTag(term) {
  const listTag = parseListTag(term);
  if (listTag) return listTag;
  const plain = withoutException(term);
  const alternatives = plain.condition ? [plain.condition] : parseAnyOf(plain.text);
  const last = alternatives.at(-1);
  const text = alternatives.length > 1 && last?.field === ANY_FIELD && last.comparison === '~' ? wordFromRegExp(last.value) : '';
  // `error=true` begins with the derived outcome, followed by the attribute.
  const isErrorFlag = alternatives[0]?.field === OUTCOME && attributeKey(alternatives[1]?.field ?? '') === 'error';
  const conditions = alternatives.slice(isErrorFlag ? 1 : 0, text ? -1 : undefined);
  const [condition] = conditions;
  if (!condition || conditions.some(({ comparison, value }) => comparison !== condition.comparison || value !== condition.value))
    return null;
  return { condition, keys: [...new Set(conditions.map(({ field }) => keyOf(field)))], text };
}

/** A text that also reads as several comparisons has no single key. @param {import('./parse.js').FilterTerm} term @returns {Tag | null} */
function parseListTag(term) {
  const found = parseListOrText(term);
  if (!found) return null;
  const text = wordFromRegExp(found.condition.value);
  const isTyped = found.list.length > 1 && found.list.length === readComparisons(text).length;
  return isTyped ? { condition: found.condition, keys: [], text } : null;
}
