// Begins the page: the frame, and below it the page that the address names. A page is loaded when it is first needed.

import { about, services } from './shared/about.js';
import { onUnknownUser } from './shared/api.js';
import { base, go, path, watch } from './shared/address.js';
import { fill, make, style } from './shared/dom.js';
import { estimatesNote, notLoaded, notice } from './shared/notice.js';
import { renew } from './shared/time.js';
import { bar } from './frame/bar.js';
import { modernise } from './frame/old_links.js';
import { rangeNote } from './frame/range.js';
import { placeOnPage, scrollTo } from './frame/scroll.js';

/** @typedef {import('./shared/types.js').Page} Page */
/** @typedef {{ open: (root: HTMLElement, page: Page) => (() => void) | void }} PageModule */

/** Pages by the first part of their path. Each has a style sheet of its own beside its module. */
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

const forever = new AbortController().signal;
const main = make('main', { id: 'main', tabindex: '-1' });
/** The path of the page that is open, or that is being loaded. @type {string | null} */
let shown = null;
let loads = 0;
let close = () => {};

// The base may be relative to the address that the page began with, which changes from now on.
document.querySelector('base')?.setAttribute('href', base());
modernise();
onUnknownUser(async () => (await import('./frame/sign_in.js')).signIn());
fill(
  document.body,
  make('a', { class: 'skip', href: '#main', onclick: skip }, 'Skip to content'),
  bar(forever),
  rangeNote(forever),
  estimatesNote(),
  main,
);
document.addEventListener('click', follow);
watch(() => void open(), forever);
void open();

/** Opens the page of the address, unless it is open: then it watches the address itself. */
async function open() {
  const here = path();
  let place = placeOnPage(here !== shown);
  if (here === shown) return;
  shown = here;
  // Who leaves a page that is being loaded, and comes back to it, gets it once.
  const own = ++loads;
  renew();
  const [name = '', ...rest] = here.split('/');
  const folder = PAGES[name];
  // Live pauses where it is scrolled.
  if (folder === 'live') place = 0;
  close();
  close = () => {};
  if (!folder) {
    fill(main, notice('Page not found', make('p', {}, make('a', { href: base() }, 'Explore'))));
    return;
  }
  try {
    const [module] = await Promise.all([
      /** @type {Promise<PageModule>} */ (import(`./${folder}/page.js`)),
      style(`${folder}/style.css`),
      dealColours(),
    ]);
    if (own === loads) begin(module, { rest: decodeURIComponent(rest.join('/')) }, place);
  } catch (error) {
    if (own === loads) fill(main, notLoaded('This page', error));
  }
  if (own === loads) main.dataset.page = folder;
  const { refusal } = await about();
  // These take another right than spans do.
  if (refusal && folder !== 'status' && folder !== 'retention') await refuse(refusal, own);
}

/** One message in place of a page all of whose parts would be refused. @param {string} refusal @param {number} own The load of the page */
async function refuse(refusal, own) {
  const { refused } = await import('./frame/sign_in.js');
  if (own !== loads) return;
  close();
  close = () => {};
  fill(main, refused(refusal));
}

/** @param {PageModule} module @param {{ rest: string }} what @param {number} place How far down it is to be scrolled */
function begin(module, what, place) {
  const life = new AbortController();
  fill(main);
  window.scrollTo(0, 0);
  const end = module.open(main, { ...what, signal: life.signal });
  if (place > 0) scrollTo(main, place, life.signal);
  close = () => {
    life.abort();
    end?.();
  };
}

/** Colours depend on which services there are: that has to be known before a page is drawn. */
async function dealColours() {
  const [colour, all] = await Promise.all([import('./shared/colour.js'), services()]);
  colour.dealColours(all);
}

/** Links to pages change the address without loading all anew. @param {MouseEvent} event */
function follow(event) {
  const link = event.target instanceof Element ? event.target.closest('a') : null;
  if (!link || event.defaultPrevented || event.button !== 0 || event.ctrlKey || event.metaKey || event.shiftKey || event.altKey) return;
  const to = new URL(link.href, location.href);
  if (link.target || link.download || to.origin !== location.origin || !to.pathname.startsWith(base()) || to.hash) return;
  event.preventDefault();
  go(to.pathname + to.search);
}

/** With a base, a link to a part of the page would load the base. @param {Event} event */
function skip(event) {
  event.preventDefault();
  main.focus();
}
