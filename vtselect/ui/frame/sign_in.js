// The sign-in dialog, shared by all requests that wait for it. The session is in an HttpOnly cookie.

import { apiBase, getParam, pageUrl } from '../shared/address.js';
import { make } from '../shared/dom.js';
import { button, notice, toSentence } from '../shared/notice.js';
import { clearRecent } from './recent.js';

/** @typedef {{ passwords: boolean, providers: { label: string, url: string }[] }} SignInMethods The available sign-in methods */

/** Maximum length of the return URL that the server accepts. */
const MAX_RETURN_URL_LENGTH = 2000;

/** @type {Promise<void> | null} */
let pendingSignIn = null;

/** @returns {Promise<void>} Resolves once the user is signed in */
export function signIn() {
  pendingSignIn ??= fetchMethods()
    .then((found) => new Promise((/** @type {(done: void) => void} */ done) => show(found, done)))
    .finally(() => {
      pendingSignIn = null;
    });
  return pendingSignIn;
}

/** Never fails: falls back to passwords if the server does not respond. @returns {Promise<SignInMethods>} */
async function fetchMethods() {
  const response = await fetch(`${apiBase()}ui/session`).catch(() => null);
  return (response?.ok && (await response.json().catch(() => null))) || { passwords: true, providers: [] };
}

/** @param {SignInMethods} ways @param {() => void} done */
function show({ passwords, providers }, done) {
  const dialog = make(
    'dialog',
    {
      class: 'sign-in',
      'aria-label': 'Sign in',
      oncancel: (/** @type {Event} */ event) => event.preventDefault(),
      // Browsers close the dialog anyway without prior user interaction, or on a second Escape. Reopen it, or the page would wait forever.
      onclose: () => dialog.isConnected && dialog.showModal(),
    },
    make('h1', {}, 'Sign in'),
    // These are links, because the content security policy forbids forms that lead to another site.
    providers.map(({ label, url }) =>
      make('a', { class: 'button', href: `${url}?${new URLSearchParams({ to: returnUrl() })}` }, `Sign in with ${label}`),
    ),
    passwords &&
      passwordForm(() => {
        dialog.remove();
        done();
      }),
    !passwords && !providers.length && make('p', {}, 'This server accepts only tokens, and your browser did not send a valid one.'),
  );
  document.body.append(dialog);
  dialog.showModal();
}

/** The URL of the page without the server's path prefix. */
function returnUrl() {
  const path = location.pathname.slice(apiBase().length - '/select/'.length);
  const fullUrl = path + location.search + location.hash;
  return fullUrl.length <= MAX_RETURN_URL_LENGTH ? fullUrl : path.slice(0, MAX_RETURN_URL_LENGTH);
}

/** @param {() => void} done */
function passwordForm(done) {
  const name = make('input', { autocomplete: 'username', required: true, name: 'name' });
  const password = make('input', { type: 'password', autocomplete: 'current-password', required: true, name: 'password' });
  const error = make('p', { class: 'failed', role: 'alert' });
  const send = async (/** @type {Event} */ event) => {
    event.preventDefault();
    const response = await fetch(`${apiBase()}ui/session`, {
      method: 'POST',
      body: new URLSearchParams({ name: name.value, password: password.value }),
    }).catch(() => null);
    if (!response?.ok) {
      error.textContent = response ? toSentence(await response.text()) : 'The server cannot be reached.';
      password.select();
      return;
    }
    done();
  };
  return make(
    'form',
    { onsubmit: send },
    make('label', {}, 'Username', make('span', { class: 'field' }, name)),
    make('label', {}, 'Password', make('span', { class: 'field' }, password)),
    error,
    make('button', { class: 'button' }, 'Sign in'),
  );
}

/** Ends the session, at the identity provider too if the server redirects there, and reloads the page. */
export async function signOut() {
  clearRecent();
  const response = await fetch(`${apiBase()}ui/session`, { method: 'DELETE' });
  if (response.status === 200) location.assign((await response.json()).next);
  else location.reload();
}

/** The notice for a user who may not read spans, or not those of this tenant. @param {string} reason The server's message */
export function accessDeniedNotice(reason) {
  return notice(
    'Access denied',
    make('p', {}, toSentence(reason)),
    make(
      'p',
      { class: 'row' },
      button('Sign in as another user', () => void signOut()),
      getParam('tenant') && make('a', { class: 'button', href: pageUrl('', { tenant: null }) }, 'Your own tenant'),
    ),
  );
}
