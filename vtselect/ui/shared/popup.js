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

/** @param {ParentNode} root @returns {HTMLElement | null} */
const openPopupIn = (root) => root.querySelector(':popover-open');

/** Resolves once no popup is open in the element. @param {Element} element @returns {Promise<void>} */
export function popupsClosed(element) {
  return new Promise((resolve) => {
    if (!openPopupIn(element)) return resolve();
    // Every closed popup leaves the document, but one that is removed with its parent fires no toggle event.
    const observer = new MutationObserver(() => {
      if (openPopupIn(element)) return;
      observer.disconnect();
      resolve();
    });
    observer.observe(document, { subtree: true, childList: true });
  });
}

/** @type {WeakMap<Element, () => void>} */
const latestDraws = new WeakMap();

/**
 * Redraws an element without discarding a popup that is open in it: at once if there is none, otherwise when it closes. A later call
 * replaces one that is waiting. Any redraw that the user did not trigger needs this, if the element has a popup.
 * @param {Element} element
 * @param {() => void} draw
 */
export function drawAfterPopups(element, draw) {
  latestDraws.set(element, draw);
  if (openPopupIn(element)) void popupsClosed(element).then(() => latestDraws.get(element) === draw && draw());
  else draw();
}

// After Back or Forward, a popup would act on the previous state and keep it on the screen.
if (typeof window !== 'undefined') window.addEventListener('popstate', () => openPopupIn(document)?.hidePopover());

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
