// Keyboard shortcuts outside text fields. `?` lists them, so each has a description.

import { getSetting } from './settings.js';

/**
 * @typedef {{ keys: string, description: string, run: (event: KeyboardEvent) => void }} Shortcut
 *   `keys`: `j`, `ArrowDown`, the sequence `g e`, or `Ctrl k`
 */

/** @type {{ group: string, list: Shortcut[] }[]} */
const bindings = [];
let previousKey = '';
let previousKeyTime = 0;

/**
 * Binds shortcuts until the signal aborts. Later bindings take precedence.
 * @param {string} group Heading in the list of shortcuts
 * @param {Shortcut[]} list
 * @param {AbortSignal} signal
 */
export function bindKeys(group, list, signal) {
  const entry = { group, list };
  bindings.unshift(entry);
  signal.addEventListener('abort', () => bindings.splice(bindings.indexOf(entry), 1));
}

/** The current bindings, with the global ones last. @returns {readonly { group: string, list: Shortcut[] }[]} */
export const activeBindings = () => bindings;

/** @param {EventTarget | null} target */
export function isTyping(target) {
  return (
    target instanceof HTMLElement &&
    (target.isContentEditable || target.matches('textarea, select, input:not([type=checkbox], [type=radio], [type=button])'))
  );
}

/** Shortcuts are disabled while a dialog or popover is open. */
const OVERLAY_SELECTOR = 'dialog[open], :popover-open';

/** @param {KeyboardEvent} event */
function onKeyDown(event) {
  if (event.defaultPrevented || event.isComposing || document.querySelector(OVERLAY_SELECTOR)) return;
  const control = event.ctrlKey || event.metaKey;
  if (event.altKey || (isTyping(event.target) && !control)) return;
  if (event.key.length === 1 && !control && getSetting('letters') === 'off') return;
  // Enter and Space activate a focused button or link.
  if ((event.key === 'Enter' || event.key === ' ') && event.target instanceof Element && event.target.closest('a, button, summary')) return;
  const key = control ? `Ctrl ${event.key.toLowerCase()}` : event.key;
  const chord = event.timeStamp - previousKeyTime < 1500 ? `${previousKey} ${key}` : '';
  const found = findShortcut(chord) ?? findShortcut(key);
  previousKey = found ? '' : key;
  previousKeyTime = event.timeStamp;
  if (!found) return;
  event.preventDefault();
  found.run(event);
}

/** @param {string} keys */
function findShortcut(keys) {
  for (const { list } of bindings) {
    const found = list.find((key) => key.keys === keys);
    if (found) return found;
  }
  return undefined;
}

if (typeof document !== 'undefined') document.addEventListener('keydown', onKeyDown);
