// Converts a search for a text in any field to LogsQL, and back. Pure.

import { ANY_FIELD } from './fields.js';
import { QUOTE_CLASSES, textPattern } from '../shared/logsql.js';
import { anyOfTerm, formatCondition, joinTerms, parseFilter, parseTerm } from './parse.js';

/** @typedef {import('./parse.js').Condition} Condition */
/** @typedef {import('./parse.js').FilterTerm} FilterTerm */

const EXCEPTION_TYPE = 'event:event_attr:exception.type';
/** `Type: message`, as the UI and most runtimes print an exception. */
const EXCEPTION = /^([\p{L}_*][\p{L}\d_.$:\\/+*]*):\s+(.+)$/su;
const STRING = String.raw`"(?:[^"\\]|\\.)*"`;
const OR_EXCEPTION = new RegExp(String.raw`^(!?)\((.+) or \("${EXCEPTION_TYPE}":~${STRING} \*:~${STRING}\)\)$`, 's');
const LIST_OR_TEXT = new RegExp(String.raw`^(!?)\(\((.+)\) or (\*:~${STRING})\)$`, 's');

/** The condition that any field contains the text, in any case. @param {string} text @returns {Condition} */
export const textCondition = (text) => ({ field: ANY_FIELD, comparison: '~', value: `(?i)${textPattern(text)}`, not: false });

/** The UI's text search, as LogsQL. @param {string} text */
export const anyFieldContains = (text) => formatCondition(textCondition(text));

/** Extracts the text from a regular expression of `textCondition`; '' for any other expression. @param {string} expression */
export function wordFromRegExp(expression) {
  const straight = QUOTE_CLASSES.reduce((result, quotes) => result.replaceAll(quotes, quotes.charAt(1)), expression);
  const word = straight.slice('(?i)'.length).replace(/\\s\+|\\(.)/g, (_, escaped) => escaped ?? ' ');
  return textCondition(word).value === expression ? word : '';
}

/** The term for spans that contain the text or meet one of the conditions. @param {string} text @param {Condition[]} [conditions] */
export const textSearchTerm = (text, conditions = []) => withException(anyOfTerm([...conditions, textCondition(text)]), text);

/** The term for spans that match all terms of the list or contain the text. @param {FilterTerm[]} list @param {string} text */
export const listOrTextTerm = (list, text) => withException(parseTerm(`((${joinTerms(list)}) or ${anyFieldContains(text)})`), text);

/** The list and the text condition of a `listOrTextTerm`, or null for any other term. @param {FilterTerm} term */
export function parseListOrText(term) {
  const [, negation, list, search] = LIST_OR_TEXT.exec(withoutException(term).text) ?? [];
  const condition = list ? parseTerm(`${negation}${search}`).condition : null;
  return list && condition ? { list: parseFilter(list).parts, condition } : null;
}

/** No field has the text `Type: message` of an exception, so its two parts match as well. @param {FilterTerm} term @param {string} text */
function withException(term, text) {
  const [, type, message] = EXCEPTION.exec(text) ?? [];
  if (!type || !message) return term;
  const hasType = formatCondition({ field: EXCEPTION_TYPE, comparison: '~', value: `(?i)${textPattern(type)}$`, not: false });
  return parseTerm(`(${term.text} or (${hasType} ${anyFieldContains(message)}))`);
}

/** The term without the alternative that `withException` adds. @param {FilterTerm} term */
export function withoutException(term) {
  const [, negation, rest] = OR_EXCEPTION.exec(term.text) ?? [];
  return rest ? parseTerm(`${negation}${rest}`) : term;
}
