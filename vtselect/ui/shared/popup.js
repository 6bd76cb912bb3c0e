// A popup below a button. Escape or an outside click closes it, and arrow keys move through its items.

import { setChildren, make } from './dom.js';

/** @typedef {import('./dom.js').Child} Child */

/**
 * @param {HTMLButtonElement} button Opens the popup
 * @param {(close: () => void) => (Child | Child[])[]} content Called each time the popup opens
 * @param {string} [label]
 */
export function popup(button, content, label = '') {
  const panel = make('div', { popover: 'auto', role: 'group', 'aria-label': label || button.textContent?.trim() });
  const close = () => panel.hidePopover();
  button.setAttribute('aria-expanded', 'false');
  button.setAttribute('aria-haspopup', 'true');
  button.addEventListener('click', () => {
    if (button.getAttribute('aria-expanded') === 'true') return close();
    setChildren(panel, ...content(close));
    button.after(panel);
    panel.showPopover();
    positionBelow(panel, button);
    const first = panel.querySelector('[autofocus]') ?? panel.querySelector('[aria-checked=true], [aria-current], input, button, a');
    if (first instanceof HTMLElement) first.focus();
  });
  panel.addEventListener('toggle', (event) => {
    const open = /** @type {ToggleEvent} */ (event).newState === 'open';
    button.setAttribute('aria-expanded', String(open));
    if (!open) panel.remove();
  });
  panel.addEventListener('keydown', (event) => moveFocus(event, panel));
  return button;
}

/** Positions the popup below the button, within the window. @param {HTMLElement} panel @param {Element} button */
export function positionBelow(panel, button) {
  const rect = button.getBoundingClientRect();
  const left = Math.min(rect.left, document.documentElement.clientWidth - panel.offsetWidth - 8);
  panel.style.left = `${Math.max(8, left)}px`;
  panel.style.top = `${rect.bottom + 4}px`;
  panel.style.maxHeight = `${Math.max(120, window.innerHeight - rect.bottom - 12)}px`;
}

/** @param {KeyboardEvent} event @param {HTMLElement} panel */
function moveFocus(event, panel) {
  const step = event.key === 'ArrowDown' ? 1 : event.key === 'ArrowUp' ? -1 : 0;
  if (step === 0) return;
  const choices = /** @type {HTMLElement[]} */ (
    [...panel.querySelectorAll('button, a, input')].filter((item) => !item.closest('[hidden]'))
  );
  const index = choices.indexOf(/** @type {HTMLElement} */ (document.activeElement));
  choices[(index + step + choices.length) % choices.length]?.focus();
  event.preventDefault();
}

/**
 * An item of a popup.
 * @param {string} text
 * @param {() => void} callback
 * @param {{ on?: boolean, hint?: string }} [options]
 */
export function popupItem(text, callback, options = {}) {
  return make(
    'button',
    {
      type: 'button',
      class: 'choice',
      onclick: callback,
      'aria-pressed': options.on === undefined ? null : String(options.on),
      'aria-current': options.on ? 'true' : null,
    },
    text,
    options.hint && make('span', { class: 'push second small' }, options.hint),
  );
}
