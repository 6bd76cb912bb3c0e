// The bar above every page. What nobody sees at first is loaded after it.

import { get, link, path, watch } from '../shared/address.js';
import { about } from '../shared/about.js';
import { fill, icon, make } from '../shared/dom.js';
import { bindFrameKeys, openGoto } from './frame_keys.js';
import { menuButton } from './menu.js';
import { hasRange, rangeButton } from './range.js';

const PAGES = /** @type {const} */ ([
  ['', 'Explore'],
  ['services', 'Services'],
  ['map', 'Map'],
  ['live', 'Live'],
]);

/** In the bar only while they are open. */
const OF_THE_MENU = /** @type {const} */ ([
  ['usage', 'Usage'],
  ['retention', 'Retention'],
  ['status', 'Status'],
]);

/** @param {AbortSignal} signal */
export function bar(signal) {
  const nav = make('nav', { 'aria-label': 'Pages' });
  const home = make('a', { class: 'home' }, 'vt');
  const range = rangeButton(signal);
  const draw = () => {
    const here = path();
    home.href = link('', { from: null });
    const pages = [...PAGES, ...OF_THE_MENU.filter(([to]) => to === here)];
    fill(
      nav,
      pages.map(([to, text]) => make('a', { href: link(to), 'aria-current': to === here ? 'page' : null }, text)),
    );
    range.hidden = !hasRange();
  };
  draw();
  watch(draw, signal);
  // All that was read belongs to one tenant. Back may lead to another.
  const own = get('tenant');
  watch(() => get('tenant') !== own && location.reload(), signal);
  void import('./drop.js').then((module) => module.acceptFiles(signal));
  void import('./recent.js').then((module) => module.noteOpened(signal));
  bindFrameKeys(signal);
  const tenant = make('span', {});
  about().then(async (known) => fill(tenant, (await import('./tenant.js')).tenantButton(known)));
  return make('header', { class: 'line bar' }, home, nav, gotoButton(), make('span', { class: 'push' }), range, tenant, menuButton(signal));
}

function gotoButton() {
  // What is typed right after the key must not be lost.
  setTimeout(() => void import('./goto.js').catch(() => {}), 1500);
  return make(
    'button',
    { type: 'button', class: 'field goto', onclick: openGoto },
    icon('search'),
    make('span', { class: 'cut' }, 'Go to a trace, log line, service'),
    make('span', { class: 'key' }, 'Ctrl K'),
  );
}
