// Asks who the user is, once for all questions that wait for it. The session lives in a cookie that scripts cannot read.

import { calls, get, link } from '../shared/address.js';
import { make } from '../shared/dom.js';
import { button, notice, sentence } from '../shared/notice.js';
import { forget } from './recent.js';

/** @type {Promise<void> | null} */
let open = null;

/** @returns {Promise<void>} Once the server knows the user */
export function signIn() {
  open ??= new Promise((/** @type {(done: void) => void} */ done) => show(done)).finally(() => {
    open = null;
  });
  return open;
}

/** @param {() => void} done */
function show(done) {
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
    dialog.remove();
    done();
  };
  const dialog = make(
    'dialog',
    {
      class: 'sign-in',
      'aria-label': 'Sign in',
      oncancel: (/** @type {Event} */ event) => event.preventDefault(),
      // Where nobody has clicked or typed, or at the second Escape, browsers close it nevertheless. The page would wait for good.
      onclose: () => dialog.isConnected && dialog.showModal(),
    },
    make(
      'form',
      { onsubmit: send },
      make('h1', {}, 'Sign in'),
      make('label', {}, 'Name', make('span', { class: 'field' }, name)),
      make('label', {}, 'Password', make('span', { class: 'field' }, password)),
      error,
      make('button', { class: 'button' }, 'Sign in'),
    ),
  );
  document.body.append(dialog);
  dialog.showModal();
}

/** Ends the session, and shows the page anew. */
export async function signOut() {
  forget();
  await fetch(`${calls()}ui/session`, { method: 'DELETE' });
  location.reload();
}

/** For a user who may read no spans, or not those of this tenant. @param {string} why As the server says it */
export function refused(why) {
  return notice(
    'You may not see this',
    make('p', {}, sentence(why)),
    make(
      'p',
      { class: 'row' },
      button('Sign in as somebody else', () => void signOut()),
      get('tenant') && make('a', { class: 'button', href: link('', { tenant: null }) }, 'Your own tenant'),
    ),
  );
}
