// The menu: theme, time zone, shortcuts and server information.

import { serverInfo } from '../shared/about.js';
import { pageUrl } from '../shared/address.js';
import { icon, make } from '../shared/dom.js';
import { popupItem, popup } from '../shared/popup.js';
import { setSetting, getSetting } from '../shared/settings.js';
import { copyLink, showKeys } from './frame_keys.js';

/** @typedef {import('../shared/settings.js').Settings} Settings */

/** @type {import('../shared/types.js').ServerInfo | undefined} */
let info;

/** @param {AbortSignal} _signal */
export function menuButton(_signal) {
  void serverInfo().then((found) => {
    info = found;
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
      popupItem(
        text,
        () => {
          setSetting(name, value);
          close();
        },
        { on: getSetting(name) === value },
      ),
    );
  const title = (/** @type {string} */ text) => make('p', { class: 'popup-title' }, text);
  /** @param {() => void} callback */
  const closeThen = (callback) => () => {
    close();
    callback();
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
    popupItem('Keyboard shortcuts', closeThen(showKeys), { hint: '?' }),
    popupItem(
      'Copy link',
      closeThen(() => void copyLink()),
      { hint: 'y' },
    ),
    make('a', { class: 'choice', href: pageUrl('usage'), onclick: close }, 'Storage usage'),
    info?.rights.includes('admin') && make('a', { class: 'choice', href: pageUrl('retention'), onclick: close }, 'Data retention'),
    info?.rights.includes('admin') && make('a', { class: 'choice', href: pageUrl('status'), onclick: close }, 'Storage status'),
    (info?.user || info?.refusal) && popupItem('Sign out', async () => (await import('./sign_in.js')).signOut(), { hint: info.user ?? '' }),
    info?.groups_are_cut && title('Your identity provider did not send all your groups: some tenants may be missing'),
    info?.version && title(`vt ${info.version}`),
  ];
}
