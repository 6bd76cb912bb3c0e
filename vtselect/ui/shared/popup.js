// A panel that a button opens below itself. Escape and a click elsewhere close it; arrows go through its choices.

import { fill, make } from './dom.js';

/** @typedef {import('./dom.js').Child} Child */

/**
 * @param {HTMLButtonElement} button Gets the panel
 * @param {(close: () => void) => (Child | Child[])[]} content Made anew whenever it opens
 * @param {string} [label]
 */
export function popup(button, content, label = '') {
  const panel = make('div', { popover: 'auto', role: 'group', 'aria-label': label || button.textContent?.trim() });
  const close = () => panel.hidePopover();
  button.setAttribute('aria-expanded', 'false');
  button.setAttribute('aria-haspopup', 'true');
  button.addEventListener('click', () => {
    if (button.getAttribute('aria-expanded') === 'true') return close();
    fill(panel, ...content(close));
    button.after(panel);
    panel.showPopover();
    below(panel, button);
    const first = panel.querySelector('[autofocus]') ?? panel.querySelector('[aria-checked=true], [aria-current], input, button, a');
    if (first instanceof HTMLElement) first.focus();
  });
  panel.addEventListener('toggle', (event) => {
    const open = /** @type {ToggleEvent} */ (event).newState === 'open';
    button.setAttribute('aria-expanded', String(open));
    if (!open) panel.remove();
  });
  panel.addEventListener('keydown', (event) => walk(event, panel));
  return button;
}

/** Below the button, and within the window. @param {HTMLElement} panel @param {Element} button */
export function below(panel, button) {
  const at = button.getBoundingClientRect();
  const left = Math.min(at.left, document.documentElement.clientWidth - panel.offsetWidth - 8);
  panel.style.left = `${Math.max(8, left)}px`;
  panel.style.top = `${at.bottom + 4}px`;
  panel.style.maxHeight = `${Math.max(120, window.innerHeight - at.bottom - 12)}px`;
}

/** @param {KeyboardEvent} event @param {HTMLElement} panel */
function walk(event, panel) {
  const by = event.key === 'ArrowDown' ? 1 : event.key === 'ArrowUp' ? -1 : 0;
  if (by === 0) return;
  const choices = /** @type {HTMLElement[]} */ ([...panel.querySelectorAll('button, a, input')]);
  const at = choices.indexOf(/** @type {HTMLElement} */ (document.activeElement));
  choices[(at + by + choices.length) % choices.length]?.focus();
  event.preventDefault();
}

/**
 * A choice of such a panel.
 * @param {string} text
 * @param {() => void} act
 * @param {{ on?: boolean, hint?: string }} [more]
 */
export function choice(text, act, more = {}) {
  return make(
    'button',
    {
      type: 'button',
      class: 'choice',
      onclick: act,
      'aria-pressed': more.on === undefined ? null : String(more.on),
      'aria-current': more.on ? 'true' : null,
    },
    text,
    more.hint && make('span', { class: 'push second small' }, more.hint),
  );
}
