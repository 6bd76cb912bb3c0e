// Converts a search for a text in any field to LogsQL, and back. Pure.

import { ANY_FIELD } from './fields.js';
import { textPattern } from '../shared/logsql.js';
import { anyOfTerm, formatCondition, parseTerm } from './parse.js';

/** @typedef {import('./parse.js').Condition} Condition */
/** @typedef {import('./parse.js').FilterTerm} FilterTerm */

const EXCEPTION_TYPE = 'event:event_attr:exception.type';
/** `Type: message`, as the UI and most runtimes print an exception. */
const EXCEPTION = /^([\p{L}_*][\p{L}\d_.$:\\/+*]*):\s+(.+)$/su;
const STRING = String.raw`"(?:[^"\\]|\\.)*"`;
const OR_EXCEPTION = new RegExp(String.raw`^(!?)\((.+) or \("${EXCEPTION_TYPE}":~${STRING} \*:~${STRING}\)\)$`, 's');

/** The condition that any field contains the text, in any case. @param {string} text @returns {Condition} */
export const textCondition = (text) => ({ field: ANY_FIELD, comparison: '~', value: `(?i)${textPattern(text)}`, not: false });

/** The UI's text search, as LogsQL. @param {string} text */
export const anyFieldContains = (text) => formatCondition(textCondition(text));

/** Extracts the text from a regular expression of `textCondition`; '' for any other expression. @param {string} expression */
export function wordFromRegExp(expression) {
  const word = expression.slice('(?i)'.length).replace(/\\s\+|\\(.)/g, (_, escaped) => escaped ?? ' ');
  return textCondition(word).value === expression ? word : '';
}

/**
 * The term for spans that contain the text or meet one of the conditions. No field has the text `Type: message` of an exception, so its
 * two parts match as well.
 * @param {string} text @param {Condition[]} [conditions]
 */
export function textSearchTerm(text, conditions = []) {
  const term = anyOfTerm([...conditions, textCondition(text)]);
  const [, type, message] = EXCEPTION.exec(text) ?? [];
  if (!type || !message) return term;
  const hasType = formatCondition({ field: EXCEPTION_TYPE, comparison: '~', value: `(?i)${textPattern(type)}$`, not: false });
  return parseTerm(`(${term.text} or (${hasType} ${anyFieldContains(message)}))`);
}

/** The term without the alternative that `textSearchTerm` adds for an exception. @param {FilterTerm} term */
export function withoutException(term) {
  const [, negation, rest] = OR_EXCEPTION.exec(term.text) ?? [];
  return rest ? parseTerm(`${negation}${rest}`) : term;
}
