// The form fields that define what to erase.

import { make } from '../shared/dom.js';
import { allOf, fieldEquals } from '../shared/logsql.js';
import { formatRange, rangeParams } from '../shared/time.js';

/** @typedef {import('./types.js').EraseTarget} EraseTarget */
/** @typedef {import('./types.js').EraseParams} EraseParams */
/** @typedef {import('./types.js').EraseChoice} EraseChoice */

const LEVELS = ['span', 'resource', 'scope', 'event', 'link'];

/** @param {string} name @param {HTMLElement} input */
export const labeledField = (name, input) => make('label', {}, name, make('span', { class: 'field' }, input));

/** @param {'radio' | 'checkbox'} type @param {string} name @param {string} value @param {string} text */
const checkField = (type, name, value, text) =>
  make('label', { class: 'row' }, make('input', { type, name, value, checked: value === 'traces' }), text);

/** @param {EraseTarget} subject */
export function formFields(subject) {
  const isTrace = 'trace' in subject;
  const limits = isTrace ? [] : subject.limits;
  return [
    make('p', { class: 'mono subject' }, isTrace ? subject.trace : subject.filter),
    !isTrace && checkField('checkbox', 'always', 'yes', `At all times, not only ${formatRange(subject.range)}`),
    ...limits.map(({ name, lifted }, index) => checkField('checkbox', `lift-${index}`, 'yes', `${lifted}, not only ${name}`)),
    make(
      'div',
      { role: 'radiogroup', 'aria-label': 'What to erase' },
      checkField('radio', 'what', 'traces', isTrace ? 'The whole trace' : 'Whole traces with a matching span'),
      !isTrace && checkField('radio', 'what', 'spans', 'Matching spans'),
      checkField('radio', 'what', 'attribute', isTrace ? 'One attribute of its spans' : 'One attribute of the matching spans'),
    ),
    make(
      'div',
      { class: 'row attribute' },
      labeledField('Key', make('input', { name: 'key', autocomplete: 'off', spellcheck: 'false', placeholder: 'user.email' })),
      labeledField('Level', make('select', { name: 'level' }, ...LEVELS.map((level) => make('option', {}, level)))),
    ),
    labeledField(
      'Reason (kept on record: do not include personal data or secrets)',
      make('input', { name: 'reason', autocomplete: 'off' }),
    ),
  ];
}

/**
 * Reads the current form values.
 * @param {EraseTarget} subject
 * @param {HTMLFormElement} form
 * @returns {EraseChoice}
 */
export function readForm(subject, form) {
  const data = new FormData(form);
  const text = (/** @type {string} */ name) => String(data.get(name) ?? '').trim();
  const what = text('what');
  /** @type {EraseParams} */
  const params = { what, reason: text('reason'), ...(what === 'attribute' && { key: text('key'), level: text('level') }) };
  if ('trace' in subject) {
    if (what === 'traces') return { params: { ...params, trace_id: subject.trace }, limits: [] };
    return { params: { ...params, query: fieldEquals('trace_id', subject.trace) }, limits: [] };
  }
  const limits = subject.limits.filter((_, index) => !data.has(`lift-${index}`));
  const query = allOf(subject.filter, ...limits.map(({ filter }) => filter));
  const names = limits.map(({ name }) => name);
  if (data.has('always')) return { params: { ...params, query }, limits: names };
  // An erasure includes its end, and a search does not.
  const range = rangeParams({ ...subject.range, to: subject.range.to - 1n });
  return { params: { ...params, query, ...range }, limits: [formatRange(subject.range), ...names] };
}
