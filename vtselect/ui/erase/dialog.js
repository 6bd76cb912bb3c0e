// Erases in three steps: a count, a question that is answered by typing its number, and the progress by node.

import { forget } from '../frame/recent.js';
import { ApiError } from '../shared/api.js';
import { fill, make, style } from '../shared/dom.js';
import { button, sentence } from '../shared/notice.js';
import { call } from './calls.js';
import { progress, question } from './told.js';
import { fields, labelled, wishOf } from './wish.js';

/** @typedef {import('./types.js').Counted} Counted */
/** @typedef {import('./types.js').Erasure} Erasure */
/** @typedef {import('./types.js').Subject} Subject */
/** @typedef {import('./types.js').Wish} Wish */

const POLL_MS = 500;

const styled = style('erase/style.css');

/** @param {Subject} subject */
export async function showDialog(subject) {
  const [{ needs_token: needsToken }] = await Promise.all([call('').then((answer) => answer.json()), styled]);
  if (!document.querySelector('dialog.erase')) new Dialog(subject, needsToken).ask();
}

class Dialog {
  #body = make('div', {});
  #error = make('p', { class: 'failed', role: 'alert' });
  #token = make('input', { type: 'password', autocomplete: 'off', required: true });
  #element;
  #wishes;
  #isBusy = false;
  #hasOrdered = false;

  /** @param {Subject} subject @param {boolean} needsToken */
  constructor(subject, needsToken) {
    const title = 'trace' in subject ? 'Erase this trace' : 'Erase by this filter';
    this.#wishes = this.#form(
      () => this.#count(wishOf(subject, this.#wishes)),
      ...fields(subject),
      needsToken && labelled('Admin token, from the token file on the server', this.#token),
      this.#buttons(make('button', { class: 'button' }, 'Count')),
    );
    this.#element = make(
      'dialog',
      { class: 'erase', 'aria-label': title, onclose: () => this.#closed() },
      make('h1', {}, title),
      this.#body,
      this.#error,
    );
    document.body.append(this.#element);
  }

  /** The first step, with the fields as they were left. */
  ask() {
    fill(this.#body, this.#wishes);
    if (!this.#element.open) this.#element.showModal();
    this.#wishes.querySelector('input')?.focus();
  }

  /** @param {Wish} wish */
  async #count(wish) {
    /** @type {Counted} */
    const found = await (await this.#post('/count', wish)).json();
    if (found.count === 0) return fill(this.#error, 'Nothing matches, so there is nothing to erase.');
    const order = make('button', { class: 'button failed', disabled: true }, 'Erase');
    const typed = make('input', {
      autocomplete: 'off',
      inputmode: 'numeric',
      oninput: () => (order.disabled = typed.value.replace(/[\s,.]/g, '') !== String(found.count)),
    });
    const form = this.#form(
      () => this.#order({ ...wish, count: String(found.count), list: found.list }),
      ...question(found, wish['key']),
      labelled(`To confirm, type the number of ${found.what === 'traces' ? 'traces' : 'spans'}`, typed),
      this.#buttons(
        button('Back', () => this.ask()),
        button('Export the spans first', () => void this.#attempt(() => this.#save(wish))),
        order,
      ),
    );
    fill(this.#body, form);
    typed.focus();
  }

  /** @param {Wish} wish */
  async #save(wish) {
    const href = URL.createObjectURL(await (await this.#post('/spans', wish)).blob());
    make('a', { href, download: 'spans.json' }).click();
    setTimeout(() => URL.revokeObjectURL(href), 10_000);
  }

  /** @param {Wish} order */
  async #order(order) {
    // From here on it may be carried out, whatever becomes of the answer.
    this.#hasOrdered = true;
    try {
      void this.#follow(await (await this.#post('', order)).json());
    } catch (error) {
      if (!(error instanceof ApiError) || error.status < 400 || error.status >= 500) {
        throw new Error(`${sentence(said(error))} The erasure request may or may not have been accepted: count again`, { cause: error });
      }
      this.#hasOrdered = false;
      if (error.status === 409) this.ask();
      throw error;
    }
  }

  /** @param {Erasure} erasure */
  async #follow(erasure) {
    const status = make('div', { class: 'steps', role: 'status' });
    const close = button('Close', () => this.#element.close());
    fill(this.#body, make('div', { class: 'steps' }, status, make('p', { class: 'row ends' }, close)));
    close.focus();
    for (let shown = ''; this.#element.open;) {
      // Screen readers say it again each time that it is filled.
      if (shown !== JSON.stringify(erasure)) fill(status, progress(erasure));
      shown = JSON.stringify(erasure);
      if (erasure.state === 'done') return;
      await new Promise((done) => setTimeout(done, POLL_MS));
      try {
        erasure = await (await call(`/${erasure.number}`)).json();
        fill(this.#error);
      } catch (error) {
        fill(this.#error, `${sentence(said(error))} Retrying.`);
      }
    }
  }

  /** The page and the list of what was opened last still have what was erased. */
  #closed() {
    this.#element.remove();
    if (!this.#hasOrdered) return;
    forget();
    location.reload();
  }

  /** @param {string} path @param {Wish} form */
  #post(path, form) {
    return call(path, { form, token: this.#token.value.trim() });
  }

  /** @param {() => Promise<void>} submit @param {import('../shared/dom.js').Child[]} children */
  #form(submit, ...children) {
    const onsubmit = (/** @type {Event} */ event) => {
      event.preventDefault();
      void this.#attempt(submit);
    };
    return make('form', { class: 'steps', onsubmit }, children);
  }

  /** @param {HTMLElement[]} more */
  #buttons(...more) {
    return make(
      'p',
      { class: 'row ends' },
      button('Cancel', () => this.#element.close()),
      more,
    );
  }

  /** One at a time: a second click orders nothing twice. @param {() => Promise<void>} work */
  async #attempt(work) {
    if (this.#isBusy) return;
    this.#isBusy = true;
    this.#body.setAttribute('aria-busy', 'true');
    fill(this.#error);
    await work().catch((error) => fill(this.#error, sentence(said(error))));
    this.#body.removeAttribute('aria-busy');
    this.#isBusy = false;
  }
}

/** @param {unknown} error */
const said = (error) => (error instanceof Error ? error.message : String(error));
