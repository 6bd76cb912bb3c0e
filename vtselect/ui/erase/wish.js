// The fields that say what is to be erased.

import { make } from '../shared/dom.js';
import { all, is } from '../shared/logsql.js';
import { between, times } from '../shared/time.js';

/** @typedef {import('./types.js').Subject} Subject */
/** @typedef {import('./types.js').Wish} Wish */

const LEVELS = ['span', 'resource', 'scope', 'event', 'link'];

/** @param {string} name @param {HTMLElement} input */
export const labelled = (name, input) => make('label', {}, name, make('span', { class: 'field' }, input));

/** @param {'radio' | 'checkbox'} type @param {string} name @param {string} value @param {string} text */
const ticked = (type, name, value, text) =>
  make('label', { class: 'row' }, make('input', { type, name, value, checked: value === 'traces' }), text);

/** @param {Subject} subject */
export function fields(subject) {
  const ofTrace = 'trace' in subject;
  return [
    make('p', { class: 'mono subject' }, ofTrace ? subject.trace : subject.filter),
    !ofTrace && ticked('checkbox', 'always', 'yes', `At all times, not only ${between(subject.range)}`),
    !ofTrace && subject.among && ticked('checkbox', 'anywhere', 'yes', `Among all spans, not only ${subject.among.name.toLowerCase()}`),
    make(
      'div',
      { role: 'radiogroup', 'aria-label': 'What to erase' },
      ticked('radio', 'what', 'traces', ofTrace ? 'The whole trace' : 'Whole traces with a matching span'),
      !ofTrace && ticked('radio', 'what', 'spans', 'Matching spans'),
      ticked('radio', 'what', 'attribute', ofTrace ? 'One attribute of its spans' : 'One attribute of the matching spans'),
    ),
    make(
      'div',
      { class: 'row attribute' },
      labelled('Key', make('input', { name: 'key', autocomplete: 'off', spellcheck: 'false', placeholder: 'user.email' })),
      labelled('Level', make('select', { name: 'level' }, ...LEVELS.map((level) => make('option', {}, level)))),
    ),
    labelled('Reason (kept on record: do not include personal data or secrets)', make('input', { name: 'reason', autocomplete: 'off' })),
  ];
}

/** What the fields say now. @param {Subject} subject @param {HTMLFormElement} form @returns {Wish} */
export function wishOf(subject, form) {
  const data = new FormData(form);
  const text = (/** @type {string} */ name) => String(data.get(name) ?? '').trim();
  const what = text('what');
  /** @type {Wish} */
  const wish = { what, reason: text('reason'), ...(what === 'attribute' && { key: text('key'), level: text('level') }) };
  if ('trace' in subject)
    return { ...wish, ...(what === 'traces' ? { trace_id: subject.trace } : { query: is('trace_id', subject.trace) }) };
  const query = all(subject.filter, !data.has('anywhere') && subject.among?.filter);
  return { ...wish, query, ...(!data.has('always') && times(subject.range)) };
}
