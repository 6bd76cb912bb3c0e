// A long value in a window of its own, as wide as the page: a frame of a stack trace has one line there.

import { icon, make } from '../shared/dom.js';
import { button } from '../shared/notice.js';
import { copy } from '../shared/say.js';

/** @param {Element} near Within the page of a trace @param {string} key @param {string} shown @param {string} value As it was sent */
export function showWide(near, key, shown, value) {
  const dialog = make(
    'dialog',
    {
      class: 'wide-value',
      'aria-label': key,
      onclose: () => dialog.remove(),
      // Its own keys scroll and close it.
      onkeydown: (/** @type {KeyboardEvent} */ event) => event.stopPropagation(),
      onclick: (/** @type {MouseEvent} */ event) => event.target === dialog && getSelection()?.isCollapsed && dialog.close(),
    },
    make(
      'header',
      {},
      make('h2', { class: 'cut' }, key),
      button('Copy', () => void copy(value, 'the value'), 'act push'),
      make('button', { type: 'button', class: 'quiet', 'aria-label': 'Close', onclick: () => dialog.close() }, icon('close')),
    ),
    make('pre', { class: 'mono', tabindex: '0', role: 'region', 'aria-label': 'Full value', autofocus: true }, shown),
  );
  near.closest('.trace-page')?.append(dialog);
  dialog.showModal();
}
