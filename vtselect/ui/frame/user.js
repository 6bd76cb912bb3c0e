// A loaded page belongs to one user. When that user's session ends, or another user signs in, the page is replaced, with all that it holds.

import { serverInfo } from '../shared/about.js';
import { basePath } from '../shared/address.js';
import { ApiError, fetchJson } from '../shared/api.js';
import { setSetting } from '../shared/settings.js';
import { clearRecent } from './recent.js';

/** @typedef {string | null} UserName Empty if the server denies access without naming the user, and null if nobody is signed in */

/** In `localStorage`, the user whose recent items are stored. In `sessionStorage`, the user whose URL the tab had before a sign-in. */
const STORAGE_KEY = 'vt.user';

/** Tells the other tabs that the user may have changed. */
const tabs = new BroadcastChannel(STORAGE_KEY);

/** Undefined until the server has admitted or refused the page. @type {UserName | undefined} */
let pageUser;

/** Resolves once the page has its user, and the browser holds nothing of another. @param {AbortSignal} signal */
export async function watchUser(signal) {
  const { user, refusal } = await serverInfo();
  pageUser = refusal ? '' : user;
  if (swapStored('localStorage', pageUser) !== pageUser) clearUserData();
  const urlOwner = swapStored('sessionStorage', null);
  if (urlOwner !== null && urlOwner !== pageUser) await replacePage(basePath());
  if (pageUser === null) return;
  tabs.postMessage(null);
  tabs.addEventListener('message', () => void checkUser(), { signal });
  // This includes a page that the Back button restores.
  document.addEventListener('visibilitychange', () => document.hidden || void checkUser(), { signal });
}

/** Replaces the page unless its user is still signed in. Resolves only if the page stays. */
export async function checkUser() {
  if (pageUser === undefined) return;
  const user = await fetchUser();
  if (user === undefined || user === pageUser) return;
  // The URL survives only if the same user signs in again.
  swapStored('sessionStorage', pageUser);
  await replacePage();
}

/** Removes the user's data from the browser and from all tabs, after a sign-out. */
export function forgetUser() {
  pageUser = undefined;
  swapStored('localStorage', null);
  clearUserData();
  tabs.postMessage(null);
}

/** Never resolves, so that nothing continues on the old page. @param {string} [url] Default: the current one @returns {Promise<never>} */
export function replacePage(url) {
  // The server may take long to respond.
  document.body.replaceChildren();
  if (url) location.replace(url);
  else location.reload();
  return new Promise(() => {});
}

function clearUserData() {
  clearRecent();
  setSetting('attribute', '');
}

/** @returns {Promise<UserName | undefined>} Undefined if the server cannot tell */
function fetchUser() {
  return fetchJson('ui/about', {}, { background: true, allEnvironments: true }).then(
    ({ value }) => value.user,
    (error) => {
      const status = error instanceof ApiError ? error.status : 0;
      if (status === 401) return null;
      return status === 403 ? '' : undefined;
    },
  );
}

/** Stores a user, and returns the previous one. @param {'localStorage' | 'sessionStorage'} storage @param {UserName} user */
function swapStored(storage, user) {
  try {
    const previous = window[storage].getItem(STORAGE_KEY);
    if (user === null) window[storage].removeItem(STORAGE_KEY);
    else window[storage].setItem(STORAGE_KEY, user);
    return previous;
  } catch {
    return null;
  }
}
