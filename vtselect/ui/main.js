// Entry point: renders the app frame and the page selected by the URL. Pages are loaded on first use.

import { serverInfo, serviceNames } from './shared/about.js';
import { onUnauthorized } from './shared/api.js';
import { basePath, navigate, pagePath, onUrlChange } from './shared/address.js';
import { setChildren, make, loadStyle } from './shared/dom.js';
import { caveatsNote, loadFailedNotice, notice } from './shared/notice.js';
import { refreshNow } from './shared/time.js';
import { topBar } from './frame/bar.js';
import { redirectLegacyUrl } from './frame/old_links.js';
import { rangeNote } from './frame/range.js';
import { trackScrollPosition, restoreScroll } from './frame/scroll.js';

/** @typedef {import('./shared/types.js').PageContext} PageContext */
/**
 * @typedef {object} PageModule
 * @property {(root: HTMLElement, page: PageContext) => (() => void) | void} open
 * @property {boolean} [awaitsColors] True if the page waits for `colorsAssigned` itself, so that its requests can start earlier
 */

/** Page folders by first path segment. Each has a style sheet next to its module. */
const PAGES = /** @type {Record<string, string>} */ ({
  '': 'explore',
  trace: 'trace',
  compare: 'compare',
  conversation: 'conversation',
  services: 'services',
  map: 'map',
  live: 'live',
  retention: 'retention',
  status: 'status',
  usage: 'usage',
});

const appSignal = new AbortController().signal;
const main = make('main', { id: 'main', tabindex: '-1' });
/** The path of the page that is open, or that is being loaded. @type {string | null} */
let openPath = null;
let latestLoad = 0;
let close = () => {};

// Make the base absolute: it may be relative to the initial URL, which changes from now on.
document.querySelector('base')?.setAttribute('href', basePath());
redirectLegacyUrl();
onUnauthorized(async () => (await import('./frame/sign_in.js')).signIn());
const bar = topBar(appSignal);
setChildren(
  document.body,
  make('a', { class: 'skip', href: '#main', onclick: skipToContent }, 'Skip to content'),
  bar,
  rangeNote(appSignal),
  caveatsNote(),
  main,
);
void import('./frame/quota.js').then((module) => module.watchQuota(bar));
document.addEventListener('click', handleLinkClick);
onUrlChange(() => void open(), appSignal);
void open();

/** Opens the page for the URL. A page that is already open handles URL changes itself. */
async function open() {
  const nextPath = pagePath();
  let scrollPosition = trackScrollPosition(nextPath !== openPath);
  if (nextPath === openPath) return;
  openPath = nextPath;
  // If the user leaves a loading page and returns, only the latest load opens it.
  const loadId = ++latestLoad;
  refreshNow();
  const [name = '', ...rest] = nextPath.split('/');
  const folder = PAGES[name];
  // Live pauses when it is scrolled down.
  if (folder === 'live') scrollPosition = 0;
  close();
  close = () => {};
  if (!folder) {
    setChildren(main, notice('Page not found', make('p', {}, make('a', { href: basePath() }, 'Explore'))));
    return;
  }
  try {
    const colorsAssigned = loadServiceColors();
    const [module] = await Promise.all([
      /** @type {Promise<PageModule>} */ (import(`./${folder}/page.js`)),
      loadStyle(`${folder}/style.css`),
    ]);
    if (!module.awaitsColors) await colorsAssigned;
    if (loadId === latestLoad) mountPage(module, { rest: decodeURIComponent(rest.join('/')), colorsAssigned }, scrollPosition);
  } catch (error) {
    if (loadId === latestLoad) setChildren(main, loadFailedNotice('This page', error));
  }
  if (loadId === latestLoad) main.dataset.page = folder;
  const { refusal } = await serverInfo();
  // These pages need the admin permission, not the one for reading spans.
  if (refusal && folder !== 'status' && folder !== 'retention') await showAccessDenied(refusal, loadId);
}

/**
 * Replaces the page with one notice if all its requests would be denied.
 * @param {string} refusal
 * @param {number} loadId ID of the page load
 */
async function showAccessDenied(refusal, loadId) {
  const { accessDeniedNotice: refused } = await import('./frame/sign_in.js');
  if (loadId !== latestLoad) return;
  close();
  close = () => {};
  setChildren(main, refused(refusal));
}

/** @param {PageModule} module @param {Omit<PageContext, 'signal'>} route @param {number} scrollPosition Scroll position to restore */
function mountPage(module, route, scrollPosition) {
  const lifetime = new AbortController();
  // The link that opened this page is about to be removed.
  if (main.contains(document.activeElement)) main.focus({ preventScroll: true });
  setChildren(main);
  window.scrollTo(0, 0);
  const cleanup = module.open(main, { ...route, signal: lifetime.signal });
  if (scrollPosition > 0) restoreScroll(main, scrollPosition, lifetime.signal);
  close = () => {
    lifetime.abort();
    cleanup?.();
  };
}

/** Colors depend on the set of services, so they are assigned before any service is drawn. */
async function loadServiceColors() {
  const [color, all] = await Promise.all([import('./shared/color.js'), serviceNames()]);
  color.assignColors(all);
}

/** Handles internal links without a full page load. @param {MouseEvent} event */
function handleLinkClick(event) {
  const link = event.target instanceof Element ? event.target.closest('a') : null;
  if (!link || event.defaultPrevented || event.button !== 0 || event.ctrlKey || event.metaKey || event.shiftKey || event.altKey) return;
  const to = new URL(link.href, location.href);
  if (link.target || link.download || to.origin !== location.origin || !to.pathname.startsWith(basePath())) return;
  event.preventDefault();
  navigate(to.pathname + to.search + to.hash);
}

/** Because of `<base>`, following a fragment link would load the base URL. @param {Event} event */
function skipToContent(event) {
  event.preventDefault();
  main.focus();
}
