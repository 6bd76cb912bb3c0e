// Keys that work on every page, and the list of all keys.

import { go, link } from '../shared/address.js';
import { make } from '../shared/dom.js';
import { bind, known } from '../shared/keys.js';
import { button } from '../shared/notice.js';

/** Loaded when it is first wanted, or when there is nothing else to do. */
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
  const page = (to) => () => go(link(to));
  bind(
    'Everywhere',
    [
      { keys: 'Ctrl k', does: 'Go to a trace, service or page', run: () => void openGoto() },
      { keys: 'g e', does: 'Explore', run: page('') },
      { keys: 'g s', does: 'Services', run: page('services') },
      { keys: 'g m', does: 'Map', run: page('map') },
      { keys: 'g l', does: 'Live', run: page('live') },
      { keys: 'y', does: 'Copy a link to this view', run: () => void copyLink() },
      { keys: '?', does: 'Show this list', run: showKeys },
    ],
    signal,
  );
}

const NAMES = /** @type {Record<string, string>} */ ({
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
  const signs = (keys) =>
    (keys === ' ' ? [' '] : keys.split(' ')).map((key) =>
      make('kbd', {}, NAMES[key] ?? (keys.startsWith('Ctrl') ? key.toUpperCase() : key)),
    );
  const groups = known().map(({ group, list }) =>
    make(
      'section',
      {},
      make('h3', {}, group),
      make(
        'dl',
        {},
        list.flatMap((key) => [make('dt', {}, key.does), make('dd', {}, signs(key.keys))]),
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
