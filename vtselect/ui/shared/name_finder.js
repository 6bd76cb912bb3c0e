// A field that narrows what a page shows to some names. What is typed lives in the address, as `find`.

import { change, get, watch } from './address.js';
import { icon, make } from './dom.js';

/** @param {string} label @param {AbortSignal} signal */
export function nameFinder(label, signal) {
  const input = make('input', { type: 'search', 'aria-label': label, placeholder: label, autocomplete: 'off', value: get('find') });
  input.addEventListener('input', () => change({ find: input.value }, { replace: true }));
  watch(() => input.value !== get('find') && (input.value = get('find')), signal);
  return { input, element: make('label', { class: 'field name-finder' }, icon('search'), input) };
}

/** Whether a name has all the words that are typed. @param {string} name @param {string} typed */
export const hasWords = (name, typed) =>
  typed
    .toLowerCase()
    .split(/\s+/)
    .every((word) => name.toLowerCase().includes(word));
