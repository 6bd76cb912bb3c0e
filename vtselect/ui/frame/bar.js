// The top bar of every page. Parts that are not visible at first are loaded lazily.

import { SCOPE_PARAMS, getParam, pageUrl, pagePath, onUrlChange } from '../shared/address.js';
import { serverInfo } from '../shared/about.js';
import { setChildren, icon, make } from '../shared/dom.js';
import { bindFrameKeys, openGoto } from './frame_keys.js';
import { menuButton } from './menu.js';
import { hasRange, rangeButton } from './range.js';

const PAGES = /** @type {const} */ ([
  ['', 'Explore'],
  ['services', 'Services'],
  ['map', 'Map'],
  ['live', 'Live'],
]);

/** Pages from the menu, shown in the bar only while they are open. */
const MENU_PAGES = /** @type {const} */ ([
  ['usage', 'Usage'],
  ['retention', 'Retention'],
  ['status', 'Status'],
]);

/** @param {AbortSignal} signal */
export function topBar(signal) {
  const nav = make('nav', { 'aria-label': 'Pages' });
  const home = make('a', { class: 'home' }, 'vt');
  const range = rangeButton(signal);
  const refresh = make('span', { class: 'refresh' });
  const draw = () => {
    const activePath = pagePath();
    home.href = pageUrl('', { from: null });
    const pages = [...PAGES, ...MENU_PAGES.filter(([to]) => to === activePath)];
    setChildren(
      nav,
      pages.map(([to, text]) => make('a', { href: pageUrl(to), 'aria-current': to === activePath ? 'page' : null }, text)),
    );
    range.hidden = !hasRange();
    refresh.hidden = range.hidden;
  };
  draw();
  onUrlChange(draw, signal);
  // All loaded data belongs to the selected tenants, members and environment, so reload if navigation changes them.
  const scope = () => JSON.stringify(SCOPE_PARAMS.map(getParam));
  const initialScope = scope();
  onUrlChange(() => scope() !== initialScope && location.reload(), signal);
  void import('./drop.js').then((module) => module.acceptFiles(signal));
  void import('./user.js').then(async (module) => {
    await module.watchUser(signal);
    (await import('./recent.js')).trackRecent(signal);
  });
  void import('./refresh_control.js').then((module) => setChildren(refresh, module.refreshButtons(signal)));
  bindFrameKeys(signal);
  const tenant = make('span', {});
  serverInfo().then(async (info) => setChildren(tenant, (await import('./tenant.js')).tenantButton(info)));
  serverInfo().then(async ({ members }) => tenant.after((await import('./members.js')).membersButton(members) ?? ''));
  serverInfo().then(async ({ refusal }) => refusal || tenant.before((await import('./environment.js')).environmentButton(signal)));
  return make(
    'header',
    { class: 'line bar' },
    home,
    nav,
    gotoButton(),
    make('span', { class: 'push' }),
    range,
    refresh,
    tenant,
    menuButton(signal),
  );
}

function gotoButton() {
  // Preload the dialog, so that input typed right after the shortcut is not lost.
  setTimeout(() => void import('./goto.js').catch(() => {}), 1500);
  return make(
    'button',
    { type: 'button', class: 'field goto', onclick: openGoto },
    icon('search'),
    make('span', { class: 'cut' }, 'Go to a trace, log line, service'),
    make('span', { class: 'key' }, 'Ctrl K'),
  );
}
