// Asks who the user is, once for all questions that wait for it. The session lives in a cookie that scripts cannot read.

import { calls, get, link } from '../shared/address.js';
import { make } from '../shared/dom.js';
import { button, notice, sentence } from '../shared/notice.js';
import { forget } from './recent.js';

/** @typedef {{ passwords: boolean, providers: { label: string, url: string }[] }} Ways How people can sign in */

/** The longest address that the server leads back to. */
const LONGEST = 2000;

/** @type {Promise<void> | null} */
let open = null;

/** @returns {Promise<void>} Once the server knows the user */
export function signIn() {
  open ??= ways()
    .then((found) => new Promise((/** @type {(done: void) => void} */ done) => show(found, done)))
    .finally(() => {
      open = null;
    });
  return open;
}

/** Never fails: a server that does not tell takes passwords. @returns {Promise<Ways>} */
async function ways() {
  const answer = await fetch(`${calls()}ui/session`).catch(() => null);
  return (answer?.ok && (await answer.json().catch(() => null))) || { passwords: true, providers: [] };
}

/** @param {Ways} ways @param {() => void} done */
function show({ passwords, providers }, done) {
  const dialog = make(
    'dialog',
    {
      class: 'sign-in',
      'aria-label': 'Sign in',
      oncancel: (/** @type {Event} */ event) => event.preventDefault(),
      // Where nobody has clicked or typed, or at the second Escape, browsers close it nevertheless. The page would wait for good.
      onclose: () => dialog.isConnected && dialog.showModal(),
    },
    make('h1', {}, 'Sign in'),
    // Links, as the page's policy lets no form lead to another site.
    providers.map(({ label, url }) =>
      make('a', { class: 'button', href: `${url}?${new URLSearchParams({ to: here() })}` }, `Sign in with ${label}`),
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

/** The page's address without the server's prefix. */
function here() {
  const path = location.pathname.slice(calls().length - '/select/'.length);
  const whole = path + location.search + location.hash;
  return whole.length <= LONGEST ? whole : path.slice(0, LONGEST);
}

/** @param {() => void} done */
function passwordForm(done) {
  const name = make('input', { autocomplete: 'username', required: true, name: 'name' });
  const password = make('input', { type: 'password', autocomplete: 'current-password', required: true, name: 'password' });
  const error = make('p', { class: 'failed', role: 'alert' });
  const send = async (/** @type {Event} */ event) => {
    event.preventDefault();
    const answer = await fetch(`${calls()}ui/session`, {
      method: 'POST',
      body: new URLSearchParams({ name: name.value, password: password.value }),
    }).catch(() => null);
    if (!answer?.ok) {
      error.textContent = answer ? sentence(await answer.text()) : 'The server cannot be reached.';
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

/** Ends the session, at its provider too if the server says so, and shows the page anew. */
export async function signOut() {
  forget();
  const answer = await fetch(`${calls()}ui/session`, { method: 'DELETE' });
  if (answer.status === 200) location.assign((await answer.json()).next);
  else location.reload();
}

/** For a user who may read no spans, or not those of this tenant. @param {string} why As the server says it */
export function refused(why) {
  return notice(
    'Access denied',
    make('p', {}, sentence(why)),
    make(
      'p',
      { class: 'row' },
      button('Sign in as another user', () => void signOut()),
      get('tenant') && make('a', { class: 'button', href: link('', { tenant: null }) }, 'Your own tenant'),
    ),
  );
}
