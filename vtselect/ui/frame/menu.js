// The menu: theme, clock, keys, and what the server says of itself.

import { about } from '../shared/about.js';
import { link } from '../shared/address.js';
import { icon, make } from '../shared/dom.js';
import { choice, popup } from '../shared/popup.js';
import { set, setting } from '../shared/settings.js';
import { copyLink, showKeys } from './frame_keys.js';

/** @typedef {import('../shared/settings.js').Settings} Settings */

/** @type {import('../shared/types.js').About | undefined} */
let known;

/** @param {AbortSignal} _signal */
export function menuButton(_signal) {
  void about().then((found) => {
    known = found;
  });
  const button = make(
    'button',
    { type: 'button', class: 'quiet', 'aria-label': 'Menu' },
    make('span', { class: 'long' }, 'Menu'),
    icon('menu'),
  );
  return popup(button, panel, 'Menu');
}

/** @param {() => void} close */
function panel(close) {
  /** @template {keyof Settings} K @param {K} name @param {[Settings[K], string][]} values */
  const choices = (name, values) =>
    values.map(([value, text]) =>
      choice(
        text,
        () => {
          set(name, value);
          close();
        },
        { on: setting(name) === value },
      ),
    );
  const title = (/** @type {string} */ text) => make('p', { class: 'popup-title' }, text);
  /** @param {() => void} act */
  const closing = (act) => () => {
    close();
    act();
  };
  return [
    title('Theme'),
    choices('theme', [
      ['system', 'System'],
      ['light', 'Light'],
      ['dark', 'Dark'],
    ]),
    title('Time zone'),
    choices('utc', [
      ['no', 'Local'],
      ['yes', 'UTC'],
    ]),
    title('Single-key shortcuts'),
    choices('letters', [
      ['on', 'On'],
      ['off', 'Off'],
    ]),
    title('Page'),
    choice('Keyboard shortcuts', closing(showKeys), { hint: '?' }),
    choice(
      'Copy link',
      closing(() => void copyLink()),
      { hint: 'y' },
    ),
    make('a', { class: 'choice', href: link('usage'), onclick: close }, 'Storage usage'),
    known?.rights.includes('admin') && make('a', { class: 'choice', href: link('retention'), onclick: close }, 'Data retention'),
    known?.rights.includes('admin') && make('a', { class: 'choice', href: link('status'), onclick: close }, 'Storage status'),
    (known?.user || known?.refusal) && choice('Sign out', async () => (await import('./sign_in.js')).signOut(), { hint: known.user ?? '' }),
    known?.groups_are_cut && title('Your identity provider did not send all your groups: some tenants may be missing'),
    known?.version && title(`vt ${known.version}`),
  ];
}
