// Global keyboard shortcuts, and the dialog that lists all shortcuts.

import { navigate, pageUrl } from '../shared/address.js';
import { make } from '../shared/dom.js';
import { bindKeys, activeBindings } from '../shared/keys.js';
import { button } from '../shared/notice.js';

/** The dialog is loaded on first use, or preloaded shortly after startup. */
export async function openGoto() {
  const module = await import('./goto.js');
  module.openGoto();
}

export async function copyLink() {
  const module = await import('./copy_link.js');
  await module.copyLink();
}

/** @param {AbortSignal} signal */
export function bindFrameKeys(signal) {
  /** @param {string} to */
  const goTo = (to) => () => navigate(pageUrl(to));
  bindKeys(
    'Everywhere',
    [
      { keys: 'Ctrl k', description: 'Go to a trace, service or page', run: () => void openGoto() },
      { keys: 'g e', description: 'Explore', run: goTo('') },
      { keys: 'g s', description: 'Services', run: goTo('services') },
      { keys: 'g m', description: 'Map', run: goTo('map') },
      { keys: 'g l', description: 'Live', run: goTo('live') },
      { keys: 'y', description: 'Copy a link to this view', run: () => void copyLink() },
      { keys: '?', description: 'Show this list', run: showKeys },
    ],
    signal,
  );
}

const KEY_LABELS = /** @type {Record<string, string>} */ ({
  ArrowUp: '↑',
  ArrowDown: '↓',
  ArrowLeft: '←',
  ArrowRight: '→',
  Escape: 'Esc',
  Ctrl: 'Ctrl',
  ' ': 'Space',
});

export function showKeys() {
  /** @param {string} keys */
  const keyCaps = (keys) =>
    (keys === ' ' ? [' '] : keys.split(' ')).map((key) =>
      make('kbd', {}, KEY_LABELS[key] ?? (keys.startsWith('Ctrl') ? key.toUpperCase() : key)),
    );
  const groups = activeBindings().map(({ group, list }) =>
    make(
      'section',
      {},
      make('h3', {}, group),
      make(
        'dl',
        {},
        list.flatMap((key) => [make('dt', {}, key.description), make('dd', {}, keyCaps(key.keys))]),
      ),
    ),
  );
  const dialog = make(
    'dialog',
    { class: 'keys', 'aria-label': 'Keyboard shortcuts', onclose: () => dialog.remove() },
    make(
      'div',
      { class: 'row' },
      make('h1', {}, 'Keyboard shortcuts'),
      make('span', { class: 'push' }),
      button('Close', () => dialog.close()),
    ),
    make('div', { class: 'columns' }, groups),
  );
  document.body.append(dialog);
  dialog.showModal();
}
