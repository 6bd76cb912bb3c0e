// Back leads to where one was on a page, although most of a page comes later than the page itself.

import { isByHistory } from '../shared/address.js';

/** How far down pages were when somebody left them, by their address. @type {Map<string, number>} */
const left = new Map();
let address = location.href;

/**
 * To be called at each change of the address.
 * @param {boolean} isLeft Whether it names another page than before
 * @returns {number} How far down the page was when it was left, if Back leads there; else 0
 */
export function placeOnPage(isLeft) {
  if (isLeft) left.set(address, window.scrollY);
  address = location.href;
  return isLeft && isByHistory() ? (left.get(address) ?? 0) : 0;
}

/**
 * Scrolls once the page is long enough, and stays there, until somebody does something.
 * @param {HTMLElement} page @param {number} place @param {AbortSignal} signal
 */
export function scrollTo(page, place, signal) {
  const grown = new ResizeObserver(() => {
    if (document.documentElement.scrollHeight - window.innerHeight < place) return;
    window.scrollTo(0, place);
    grown.disconnect();
  });
  // The place already includes the parts above it that are still to come. Scroll anchoring would add their height again.
  page.style.overflowAnchor = 'none';
  const acted = new AbortController();
  const ended = AbortSignal.any([acted.signal, signal]);
  ended.addEventListener('abort', () => {
    grown.disconnect();
    page.style.overflowAnchor = '';
  });
  for (const act of ['wheel', 'pointerdown', 'keydown'])
    window.addEventListener(act, () => acted.abort(), { signal: ended, passive: true });
  grown.observe(page);
}
