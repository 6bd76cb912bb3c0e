// What people type into the filter, as a condition. Pure.

import { label, labelled } from './fields.js';
import { part, write } from './parse.js';

/** @typedef {import('./parse.js').Condition} Condition */
/** @typedef {import('./parse.js').Part} Part */

/** `duration > 5ms`, `status = error`, `http.route ~ ^/api`. */
const COMPARED = /^\s*(.+?)\s*(!=|!~|≠|>=|<=|=|~|>|<)\s*(.*)$/;

/** The name of a field, a sign and a value; `> 1s` is about the duration. @param {string} text */
export const compared = (text) => COMPARED.exec(/^\s*[<>]/.test(text) ? `duration ${text}` : text);

const HTTP_STATUS = /^span_attr:http\.(response\.)?status_code$/;

/** The field that the pages show under a name, if any. @param {string} name @param {string[]} known Fields that spans have */
export const fieldOf = (name, known) =>
  known.find((field) => field === name) ?? known.find((field) => label(field) === name) ?? labelled(name);

/** @param {string} field @param {string} sign @param {string} typed @param {string[]} known @returns {Condition} */
export function conditionOf(field, sign, typed, known) {
  const not = sign === '≠' || sign.startsWith('!');
  const comparison = /** @type {Condition['comparison']} */ (sign === '≠' ? '=' : sign.replace('!', ''));
  const text = typed.trim();
  const value = text.replace(/^"(.*)"$/, '$1');
  if (field === 'duration') {
    const time = value.replace(/\s+/g, '');
    // Without a unit it is meant in milliseconds.
    return { field, comparison, value: /^[\d.]+$/.test(time) ? `${time}ms` : time, not };
  }
  if (field === 'status_code') {
    // The status of a span is none of HTTP, which people mean by such numbers.
    const http = /^[1-5]\d\d$/.test(value) && known.find((name) => HTTP_STATUS.test(name));
    // The pages say that spans failed.
    return { field: http || field, comparison, value: value === 'failed' ? 'error' : value, not };
  }
  if (comparison === '=' && text === value && value.includes('*') && value !== '*')
    return { field, comparison: '~', value: `^${value.split('*').map(escaped).join('.*')}$`, not };
  return { field, comparison, value, not };
}

/** LogsQL, in which fields may have the names that the pages give them: `service:shop`. @param {string} text @param {string[]} known @returns {Part} */
export function queryOf(text, known) {
  const one = part(text);
  const field = one.condition && fieldOf(one.condition.field, known);
  return one.condition && field && field !== one.condition.field ? part(write({ ...one.condition, field })) : one;
}

/** For a regular expression. @param {string} text */
export const escaped = (text) => text.replace(/[.*+?^${}()|[\]\\]/g, '\\$&');
