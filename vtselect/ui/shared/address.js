// URL state and routing. The URL holds the whole state of a page: nothing else is restored by Reload, Back or a shared link.

/** @typedef {Record<string, string | null | undefined>} ParamChanges null, undefined and '' remove a parameter */

/** Servers and proxies reject a long URL, so a longer parameter is stored in the fragment, which browsers do not send. */
const MAX_SENT_PARAM_LENGTH = 2000;

const watchers = new Set();

/** The base path of all pages, with a trailing slash: `/ui/` or `/prefix/ui/`. */
export function basePath() {
  return new URL(document.baseURI).pathname;
}

/** The base path of the API: `/select/`, possibly with a prefix. The server writes it into the HTML. */
export function apiBase() {
  const configured = document.querySelector('meta[name=select]')?.getAttribute('content') ?? '../select/';
  return new URL(configured, document.baseURI).pathname;
}

/** The path of the page relative to the base: '' for Explore, `trace/ID`. */
export function pagePath() {
  const pathname = location.pathname;
  return pathname.startsWith(basePath()) ? pathname.slice(basePath().length).replace(/\/$/, '') : '';
}

/** A copy of all parameters of the page. */
export const currentParams = () =>
  new URLSearchParams(`${location.search}&${location.hash.startsWith('#?') ? location.hash.slice(2) : ''}`);

/** @param {string} name @returns {string} '' if the parameter is absent */
export function getParam(name) {
  return currentParams().get(name) ?? '';
}

/** Encodes names as one comma-separated parameter. @param {string[]} names */
export const encodeList = (names) => names.map((name) => name.replace(/[%,]/g, (char) => encodeURIComponent(char))).join(',');

/** Inverse of `encodeList`. @param {string} text */
export const decodeList = (text) =>
  text
    .split(',')
    .filter(Boolean)
    .map((name) => name.replace(/%2C|%25/g, (char) => decodeURIComponent(char)));

/** The parameters that select the data of all pages. */
export const SCOPE_PARAMS = ['tenant', 'members', 'env'];

/** Adds the default project to an account ID. @param {string} id */
export const fullTenantId = (id) => (id.includes(':') ? id : `${id}:0`);

/** Tenant IDs. Empty for the user's default tenant. */
export const selectedTenants = () => [...new Set(decodeList(getParam('tenant')).map(fullTenantId))];

/** Names of federation members. Empty for all. */
export const selectedMembers = () => decodeList(getParam('members'));

/**
 * Changes URL parameters of the current page.
 * @param {ParamChanges} changes
 * @param {{ replace?: boolean }} [options] `replace` adds no history entry, for example while typing
 */
export function setParams(changes, options = {}) {
  const params = currentParams();
  applyChanges(params, changes);
  updateHistory(location.pathname + serializeParams(params), options.replace === true);
}

/**
 * The URL of another page. It keeps the tenants, the members, the environment, and the time range unless `changes` sets one.
 * @param {string} to Path relative to the base, such as `trace/ID`
 * @param {ParamChanges} [changes]
 */
export function pageUrl(to, changes = {}) {
  const params = new URLSearchParams();
  const time = 'from' in changes || 'range' in changes ? [] : ['from', 'to', 'range', 'refresh'];
  for (const name of [...SCOPE_PARAMS, ...time]) {
    const value = getParam(name);
    if (value) params.set(name, value);
  }
  applyChanges(params, changes);
  return basePath() + to + serializeParams(params);
}

/** Navigates to a URL built by `pageUrl`. @param {string} href @param {{ replace?: boolean }} [options] */
export function navigate(href, options = {}) {
  updateHistory(href, options.replace === true);
}

/**
 * Calls `callback` after every URL change, including Back, until the signal aborts.
 * @param {() => void} callback
 * @param {AbortSignal} signal
 */
export function onUrlChange(callback, signal) {
  watchers.add(callback);
  signal.addEventListener('abort', () => watchers.delete(callback));
}

/** @param {string} href @param {boolean} replace */
function updateHistory(href, replace) {
  const to = new URL(href, location.origin);
  // Navigating to the same URL refreshes the data, but adds no history entry.
  if (replace || to.href === location.href) history.replaceState(null, '', to);
  else history.pushState(null, '', to);
  notifyWatchers();
}

function notifyWatchers() {
  for (const callback of [...watchers]) if (watchers.has(callback)) callback();
}

/** @param {URLSearchParams} params @param {ParamChanges} changes */
function applyChanges(params, changes) {
  for (const [name, value] of Object.entries(changes)) {
    if (value === null || value === undefined || value === '') params.delete(name);
    else params.set(name, value);
  }
}

/** The query string and the fragment of a URL. @param {URLSearchParams} params */
function serializeParams(params) {
  const [sent, long] = [new URLSearchParams(), new URLSearchParams()];
  for (const [name, value] of params) {
    const isLong = new URLSearchParams({ [name]: value }).toString().length > MAX_SENT_PARAM_LENGTH;
    (isLong ? long : sent).append(name, value);
  }
  return queryString(sent) + (long.size ? `#${queryString(long)}` : '');
}

/** Builds a query string, leaving characters unescaped where that is allowed. @param {URLSearchParams} params */
function queryString(params) {
  const text = params.toString().replace(/%3A/g, ':').replace(/%2C/g, ',').replace(/%2F/g, '/').replace(/%3D/g, '=');
  return text ? `?${text}` : '';
}

let inPopState = false;

/** True if the URL change being dispatched was caused by Back or Forward. */
export const isHistoryNavigation = () => inPopState;

function onPopState() {
  inPopState = true;
  try {
    notifyWatchers();
  } finally {
    inPopState = false;
  }
}

if (typeof window !== 'undefined') window.addEventListener('popstate', onPopState);
