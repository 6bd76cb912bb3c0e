// A word that is looked for in whatever field: as LogsQL, which wants each field named, and back. Pure.

import { quote } from '../shared/logsql.js';
import { parse } from './parse.js';
import { escaped } from './typed.js';

/** Where words are looked for also if no span has them there yet. */
export const WORDED = ['name', 'status_message', 'event:event_name', 'event:event_attr:exception.message'];

/** Holds where a field has the word, also as a part of a longer one, in capitals or not. @param {string} field @param {string} word */
export const hasWord = (field, word) => `${quote(field)}:~${JSON.stringify(`(?i)${escaped(word)}`)}`;

/** @param {string[]} fields @param {string} word */
export const anyHasWord = (fields, word) => `(${fields.map((field) => hasWord(field, word)).join(' or ')})`;

/** The word of `hasWord` by its expression; '' for any other. @param {string} expression */
export function wordOf(expression) {
  const word = expression.slice('(?i)'.length).replace(/\\(.)/g, '$1');
  return `(?i)${escaped(word)}` === expression ? word : '';
}

/** What `anyHasWord` was given, and whether it is turned round. @param {string} text LogsQL */
export function wordSearch(text) {
  const [, not, inner = ''] = /^(!?)\((.*)\)$/s.exec(text) ?? [];
  const conditions = parse(inner.replace(/(?<=:~"\(\?i\)(?:[^"\\]|\\.)*") or /g, ' ')).parts.map((one) => one.condition);
  const fields = conditions.map((condition) => condition?.field ?? '');
  const word = wordOf(conditions[0]?.value ?? '');
  return word && anyHasWord(fields, word) === `(${inner})` ? { word, fields, not: not === '!' } : null;
}
