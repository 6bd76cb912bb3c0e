// Restores the scroll position on Back, although most content loads after the page opens.

import { isHistoryNavigation } from '../shared/address.js';

/** Scroll positions of pages that the user left, by URL. @type {Map<string, number>} */
const savedPositions = new Map();
let currentUrl = location.href;

/**
 * Call on every URL change.
 * @param {boolean} isNewPage True if the URL is of another page than before
 * @returns {number} The saved scroll position after Back or Forward, otherwise 0
 */
export function trackScrollPosition(isNewPage) {
  if (isNewPage) savedPositions.set(currentUrl, window.scrollY);
  currentUrl = location.href;
  return isNewPage && isHistoryNavigation() ? (savedPositions.get(currentUrl) ?? 0) : 0;
}

/**
 * Scrolls once the page is tall enough, and holds the position until the user interacts.
 * @param {HTMLElement} page
 * @param {number} position
 * @param {AbortSignal} signal
 */
export function restoreScroll(page, position, signal) {
  const resizeObserver = new ResizeObserver(() => {
    if (document.documentElement.scrollHeight - window.innerHeight < position) return;
    window.scrollTo(0, position);
    resizeObserver.disconnect();
  });
  // The position already includes the content above it that is still loading. Scroll anchoring would add its height again.
  page.style.overflowAnchor = 'none';
  const interaction = new AbortController();
  const ended = AbortSignal.any([interaction.signal, signal]);
  ended.addEventListener('abort', () => {
    resizeObserver.disconnect();
    page.style.overflowAnchor = '';
  });
  for (const eventType of ['wheel', 'pointerdown', 'keydown'])
    window.addEventListener(eventType, () => interaction.abort(), { signal: ended, passive: true });
  resizeObserver.observe(page);
}
