// Converts a search for a text in any field to LogsQL, and back. Pure.

import { ANY_FIELD } from './fields.js';
import { escapeRegExp } from '../shared/logsql.js';
import { formatCondition } from './parse.js';

/** The condition that any field contains the text, in any case. @param {string} text @returns {import('./parse.js').Condition} */
export const textCondition = (text) => ({ field: ANY_FIELD, comparison: '~', value: `(?i)${escapeRegExp(text)}`, not: false });

/** The UI's text search, as LogsQL. @param {string} text */
export const anyFieldContains = (text) => formatCondition(textCondition(text));

/** Extracts the text from a regular expression of `textCondition`; '' for any other expression. @param {string} expression */
export function wordFromRegExp(expression) {
  const word = expression.slice('(?i)'.length).replace(/\\(.)/g, '$1');
  return textCondition(word).value === expression ? word : '';
}
