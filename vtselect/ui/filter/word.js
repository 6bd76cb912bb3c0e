// Converts a search for a word in any field to LogsQL, which needs each field named, and back. Pure.

import { quote } from '../shared/logsql.js';
import { ANY_FIELD } from './fields.js';
import { formatCondition, parseFilter } from './parse.js';
import { escapeRegExp } from './input.js';

/** Fields that are always searched, even if no span has the word there yet. */
export const DEFAULT_TEXT_FIELDS = ['name', 'status_message', 'event:event_name', 'event:event_attr:exception.message'];

/** A filter that matches the word as a case-insensitive substring of the field. @param {string} field @param {string} word */
export const containsWord = (field, word) => `${quote(field)}:~${JSON.stringify(`(?i)${escapeRegExp(word)}`)}`;

/** The condition that any field contains the text, in any case. @param {string} text @returns {import('./parse.js').Condition} */
export const textCondition = (text) => ({ field: ANY_FIELD, comparison: '~', value: `(?i)${escapeRegExp(text)}`, not: false });

/** The UI's text search, as LogsQL. @param {string} text */
export const anyFieldContains = (text) => formatCondition(textCondition(text));

/** @param {string[]} fields @param {string} word */
export const anyContainsWord = (fields, word) => `(${fields.map((field) => containsWord(field, word)).join(' or ')})`;

/** Extracts the word from a regular expression of `containsWord`; '' for any other expression. @param {string} expression */
export function wordFromRegExp(expression) {
  const word = expression.slice('(?i)'.length).replace(/\\(.)/g, '$1');
  return `(?i)${escapeRegExp(word)}` === expression ? word : '';
}

/** Inverse of `anyContainsWord`: the word, the fields, and whether the filter is negated. @param {string} text LogsQL */
export function parseWordSearch(text) {
  const [, not, inner = ''] = /^(!?)\((.*)\)$/s.exec(text) ?? [];
  const conditions = parseFilter(inner.replace(/(?<=:~"\(\?i\)(?:[^"\\]|\\.)*") or /g, ' ')).parts.map((term) => term.condition);
  const fields = conditions.map((condition) => condition?.field ?? '');
  const word = wordFromRegExp(conditions[0]?.value ?? '');
  return word && anyContainsWord(fields, word) === `(${inner})` ? { word, fields, not: not === '!' } : null;
}
