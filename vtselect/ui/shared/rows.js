// Keyboard navigation through the rows of a list. Each row has a link or button, which Enter activates as usual.

import { bindKeys } from './keys.js';

/**
 * @param {ParentNode} root
 * @param {string} selector The rows' links or buttons
 * @param {AbortSignal} signal
 */
export function bindRowKeys(root, selector, signal) {
  /** @param {number} step */
  const move = (step) => () => {
    const links = /** @type {HTMLElement[]} */ ([...root.querySelectorAll(selector)]);
    const index = links.indexOf(/** @type {HTMLElement} */ (document.activeElement));
    const next = links[index < 0 ? 0 : Math.min(links.length - 1, Math.max(0, index + step))];
    next?.focus();
  };
  bindKeys(
    'List',
    [
      { keys: 'j', description: 'Next row', run: move(1) },
      { keys: 'k', description: 'Previous row', run: move(-1) },
      { keys: 'ArrowDown', description: 'Next row', run: move(1) },
      { keys: 'ArrowUp', description: 'Previous row', run: move(-1) },
    ],
    signal,
  );
}
