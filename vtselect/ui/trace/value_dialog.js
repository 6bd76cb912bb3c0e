// Shows a long value in a page-wide dialog, where each frame of a stack trace fits on one line.

import { icon, make } from '../shared/dom.js';
import { button } from '../shared/notice.js';
import { copyText } from '../shared/toast.js';

/**
 * @param {Element} anchor An element of the trace page
 * @param {string} key
 * @param {string} formatted
 * @param {string} value The original value
 */
export function showValueDialog(anchor, key, formatted, value) {
  const dialog = make(
    'dialog',
    {
      class: 'wide-value',
      'aria-label': key,
      onclose: () => dialog.remove(),
      // Let the keys scroll and close the dialog instead of triggering shortcuts.
      onkeydown: (/** @type {KeyboardEvent} */ event) => event.stopPropagation(),
      onclick: (/** @type {MouseEvent} */ event) => event.target === dialog && getSelection()?.isCollapsed && dialog.close(),
    },
    make(
      'header',
      {},
      make('h2', { class: 'cut' }, key),
      button('Copy', () => void copyText(value, 'the value'), 'act push'),
      make('button', { type: 'button', class: 'quiet', 'aria-label': 'Close', onclick: () => dialog.close() }, icon('close')),
    ),
    make('pre', { class: 'mono', tabindex: '0', role: 'region', 'aria-label': 'Full value', autofocus: true }, formatted),
  );
  anchor.closest('.trace-page')?.append(dialog);
  dialog.showModal();
}
