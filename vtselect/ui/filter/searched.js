// What a filter searches for, and the parts of that text to try if it matches nothing. Pure.

import { ANY_FIELD, attributeKey } from './fields.js';
import { isResourceKey } from './keys.js';
import { parseTag } from './tags.js';
import { wordFromRegExp } from './word.js';

/** @typedef {import('./parse.js').FilterTerm} FilterTerm */

/** Each part takes a request. */
const MAX_VALUES = 4;
/** A shorter text occurs in many IDs by chance. */
const MIN_PART_LENGTH = 4;
const FIRST_TO_LAST_ALPHANUMERIC = /[\p{L}\p{N}](?:.*[\p{L}\p{N}\p{M}])?/su;
/** A word, a number, an ID, or an email or IP address. */
const VALUE = /[\p{L}\p{N}\p{M}_.@+-]+/gu;
/** The date and the time of a log line have many digits, but identify nothing. */
const TIMESTAMP = /\b\d{4}[-/]\d\d[-/]\d\d(?:T|\b(?!-))|(?<![\d:])\d\d:\d\d:\d\d(?:[.,]\d+)?(?:Z|[+-]\d\d:?\d\d)?/g;

/** The text that the term searches for in all fields, or ''. @param {FilterTerm} term */
export function searchedText(term) {
  const tag = parseTag(term);
  if (!tag || tag.condition.not) return '';
  const { field, comparison, value } = tag.condition;
  return tag.text || (field === ANY_FIELD && comparison === '~' ? wordFromRegExp(value) : '');
}

/** Like `searchedText`, or the value that an attribute must have. A service or a host is only a place to search. @param {FilterTerm} term */
export function searchedValue(term) {
  const condition = parseTag(term)?.condition;
  if (!condition || condition.not) return '';
  const key = attributeKey(condition.field);
  const isValue = condition.comparison === '=' && (key ? !isResourceKey(key) : condition.field === ANY_FIELD);
  return searchedText(term) || (isValue ? condition.value : '');
}

/**
 * Tries the text without the punctuation at its ends, and only if that fails, its most distinctive values.
 * @template T
 * @param {string} text
 * @param {(part: string) => Promise<T | null>} search Null if the part matches nothing
 * @returns {Promise<T[]>} The most distinctive part first
 */
export async function searchParts(text, search) {
  const trimmed = trimPunctuation(text);
  for (const parts of [[trimmed], distinctiveValues(text).filter((value) => value !== trimmed)]) {
    const results = await Promise.all(parts.filter((part) => part !== text && part.length >= MIN_PART_LENGTH).map(search));
    const found = results.filter((result) => result !== null);
    if (found.length > 0) return found;
  }
  return [];
}

/** @param {string} text */
const trimPunctuation = (text) => FIRST_TO_LAST_ALPHANUMERIC.exec(text)?.[0] ?? '';

/** An email address ranks first, and then the value with the most digits. @param {string} value */
const rank = (value) => (value.includes('@') ? Number.MAX_SAFE_INTEGER : value.replace(/\D/g, '').length);

/** The addresses and IDs in the text, or else its longest words. @param {string} text */
function distinctiveValues(text) {
  const all = (text.replace(TIMESTAMP, ' ').match(VALUE) ?? []).map(trimPunctuation);
  const values = [...new Set(all)].filter((value) => value.length >= MIN_PART_LENGTH);
  const ids = values.filter((value) => rank(value) > 0);
  return (ids.length > 0 ? ids : values).sort((a, b) => rank(b) - rank(a) || b.length - a.length).slice(0, MAX_VALUES);
}
