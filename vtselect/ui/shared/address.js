// The address holds the whole state of a page: what is not in it, is not restored by Reload, Back or a sent link.

/** @typedef {Record<string, string | null | undefined>} Changes null, undefined and '' remove a parameter */

const watchers = new Set();

/** The path below which all pages lie, with a slash at its end: `/ui/` or `/prefix/ui/`. */
export function base() {
  return new URL(document.baseURI).pathname;
}

/** The path of the server's calls, `/select/` or with a prefix. The server writes it into the page. */
export function calls() {
  const said = document.querySelector('meta[name=select]')?.getAttribute('content') ?? '../select/';
  return new URL(said, document.baseURI).pathname;
}

/** The page's path below the base: '' for Explore, `trace/ID`. */
export function path() {
  const here = location.pathname;
  return here.startsWith(base()) ? here.slice(base().length).replace(/\/$/, '') : '';
}

/** @param {string} name @returns {string} '' where there is none */
export function get(name) {
  return new URLSearchParams(location.search).get(name) ?? '';
}

/** Several names as one parameter, with commas between them. @param {string[]} names */
export const listed = (names) => names.map((name) => name.replace(/[%,]/g, (sign) => encodeURIComponent(sign))).join(',');

/** The names that `listed` put together. @param {string} text */
export const several = (text) =>
  text
    .split(',')
    .filter(Boolean)
    .map((name) => name.replace(/%2C|%25/g, (sign) => decodeURIComponent(sign)));

/**
 * Changes parameters of this page.
 * @param {Changes} changes
 * @param {{ replace?: boolean }} [how] `replace` for what Back should not undo step by step, such as typing
 */
export function change(changes, how = {}) {
  const params = new URLSearchParams(location.search);
  apply(params, changes);
  move(location.pathname + query(params), how.replace === true);
}

/**
 * A link to another page. The tenant goes with it, as does the time unless the link names its own.
 * @param {string} to A path below the base, such as `trace/ID`
 * @param {Changes} [changes]
 */
export function link(to, changes = {}) {
  const params = new URLSearchParams();
  const time = 'from' in changes || 'range' in changes ? [] : ['from', 'to', 'range'];
  for (const name of ['tenant', ...time]) {
    const value = get(name);
    if (value) params.set(name, value);
  }
  apply(params, changes);
  return base() + to + query(params);
}

/** Opens a link of `link`. @param {string} href @param {{ replace?: boolean }} [how] */
export function go(href, how = {}) {
  move(href, how.replace === true);
}

/**
 * Calls `act` after each change of the address, also by Back, as long as the signal allows it.
 * @param {() => void} act
 * @param {AbortSignal} signal
 */
export function watch(act, signal) {
  watchers.add(act);
  signal.addEventListener('abort', () => watchers.delete(act));
}

/** @param {string} href @param {boolean} replace */
function move(href, replace) {
  const to = new URL(href, location.origin);
  // The same address again asks for the newest, but is no new step for Back.
  if (replace || to.href === location.href) history.replaceState(null, '', to);
  else history.pushState(null, '', to);
  tell();
}

function tell() {
  for (const act of [...watchers]) if (watchers.has(act)) act();
}

/** @param {URLSearchParams} params @param {Changes} changes */
function apply(params, changes) {
  for (const [name, value] of Object.entries(changes)) {
    if (value === null || value === undefined || value === '') params.delete(name);
    else params.set(name, value);
  }
}

/** Leaves signs readable that need no escape in a query. @param {URLSearchParams} params */
function query(params) {
  const text = params.toString().replace(/%3A/g, ':').replace(/%2C/g, ',').replace(/%2F/g, '/').replace(/%3D/g, '=');
  return text ? `?${text}` : '';
}

let byHistory = false;

/** Whether the change that watchers are told of now was made by Back or Forward. */
export const isByHistory = () => byHistory;

function tellOfHistory() {
  byHistory = true;
  try {
    tell();
  } finally {
    byHistory = false;
  }
}

if (typeof window !== 'undefined') window.addEventListener('popstate', tellOfHistory);
