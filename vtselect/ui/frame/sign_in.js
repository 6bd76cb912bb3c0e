// The sign-in dialog, shared by all requests that wait for it. The session is in an HttpOnly cookie.

import { apiBase, basePath, getParam, pageUrl } from '../shared/address.js';
import { failureMessage } from '../shared/api.js';
import { make, setChildren } from '../shared/dom.js';
import { button, notice, toSentence } from '../shared/notice.js';
import { checkUser, forgetUser, replacePage } from './user.js';

/** @typedef {{ passwords: boolean, query_token?: boolean, providers: { label: string, url: string }[] }} SignInMethods The available sign-in methods */

/** Maximum length of the return URL that the server accepts. */
const MAX_RETURN_URL_LENGTH = 2000;

/** @type {Promise<void> | null} */
let pendingSignIn = null;

/** @returns {Promise<void>} Resolves once the user is signed in. A page that was loaded for somebody else is replaced instead */
export function signIn() {
  pendingSignIn ??= checkUser()
    .then(fetchMethods)
    .then((found) => new Promise((/** @type {(done: void) => void} */ done) => show(found, done)))
    .then(checkUser)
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
function show({ passwords, query_token: usesToken = false, providers }, done) {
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
      passwordForm(usesToken, () => {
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

/** @param {boolean} usesToken True if the server has no users, and the password is its query token @param {() => void} done */
function passwordForm(usesToken, done) {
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
    usesToken
      ? make('p', {}, "The server's log names the file with the query token. With Helm, the release notes show how to get it.")
      : make('label', {}, 'Username', make('span', { class: 'field' }, name)),
    make('label', {}, usesToken ? 'Query token' : 'Password', make('span', { class: 'field' }, password)),
    error,
    make('button', { class: 'button' }, 'Sign in'),
  );
}

/** Ends the session, at the identity provider too if the server redirects there, and returns to the start page. */
export async function signOut() {
  const response = await fetch(`${apiBase()}ui/session`, { method: 'DELETE' }).catch(() => null);
  forgetUser();
  if (response?.ok) {
    const next = response.status === 200 && (await response.json().catch(() => null))?.next;
    await replacePage(next || basePath());
    return;
  }
  // The user may walk away, so the error replaces the data, and stays.
  const reason = response ? await failureMessage(response) : 'you are still signed in, because the server cannot be reached';
  const retry = button('Try again', () => void signOut());
  setChildren(document.body, make('main', { role: 'alert' }, notice('Sign-out failed', make('p', {}, toSentence(reason)), retry)));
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
