// A search field that filters a page by name. Its value is stored in the URL as `find`.

import { setParams, getParam, onUrlChange } from './address.js';
import { icon, make } from './dom.js';

/** @param {string} label @param {AbortSignal} signal */
export function nameFinder(label, signal) {
  const input = make('input', { type: 'search', 'aria-label': label, placeholder: label, autocomplete: 'off', value: getParam('find') });
  input.addEventListener('input', () => setParams({ find: input.value }, { replace: true }));
  onUrlChange(() => input.value !== getParam('find') && (input.value = getParam('find')), signal);
  return { input, element: make('label', { class: 'field name-finder' }, icon('search'), input) };
}

/** True if the name contains all typed words. @param {string} name @param {string} typed */
export const hasWords = (name, typed) =>
  typed
    .toLowerCase()
    .split(/\s+/)
    .every((word) => name.toLowerCase().includes(word));
