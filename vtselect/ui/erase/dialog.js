// The erasure dialog has three steps: count the matches, review their values and confirm by typing the count,
// and follow the progress per node.

import { clearRecent } from '../frame/recent.js';
import { ApiError } from '../shared/api.js';
import { setChildren, make, loadStyle } from '../shared/dom.js';
import { allOf } from '../shared/logsql.js';
import { button, toSentence } from '../shared/notice.js';
import { eraseRequest } from './api.js';
import { progressSummary, choiceSummary, confirmationSummary, leftoverWarnings, narrowingWarning } from './summary.js';
import { formFields, labeledField, readForm } from './form.js';
import { matchedValues, valueFilter } from './values.js';

/** @typedef {import('./types.js').ErasureEstimate} ErasureEstimate */
/** @typedef {import('./types.js').Erasure} Erasure */
/** @typedef {import('./types.js').EraseTarget} EraseTarget */
/** @typedef {import('./types.js').EraseParams} EraseParams */
/** @typedef {import('./types.js').EraseChoice} EraseChoice */

const POLL_MS = 500;

const stylesLoaded = loadStyle('erase/style.css');

/** @param {EraseTarget} subject */
export async function showDialog(subject) {
  const [{ needs_token: needsToken }] = await Promise.all([eraseRequest('').then((response) => response.json()), stylesLoaded]);
  if (!document.querySelector('dialog.erase')) new EraseDialog(subject, needsToken).showForm();
}

class EraseDialog {
  #body = make('div', {});
  #error = make('p', { class: 'failed', role: 'alert' });
  #token = make('input', { type: 'password', autocomplete: 'off', required: true });
  #element;
  #paramsForm;
  #isFilter;
  #isBusy = false;
  #hasSubmitted = false;

  /** @param {EraseTarget} subject @param {boolean} needsToken */
  constructor(subject, needsToken) {
    this.#isFilter = 'filter' in subject;
    const title = this.#isFilter ? 'Erase by this filter' : 'Erase this trace';
    this.#paramsForm = this.#form(
      () => this.#count(readForm(subject, this.#paramsForm)),
      ...formFields(subject),
      needsToken && labeledField('Admin token, from the token file on the server', this.#token),
      this.#buttons(make('button', { class: 'button' }, 'Count')),
    );
    this.#element = make(
      'dialog',
      { class: 'erase', 'aria-label': title, onclose: () => this.#onClose() },
      make('h1', {}, title),
      this.#body,
      this.#error,
    );
    document.body.append(this.#element);
  }

  /** Shows the first step, keeping the entered values. */
  showForm() {
    setChildren(this.#body, this.#paramsForm);
    if (!this.#element.open) this.#element.showModal();
    this.#paramsForm.querySelector('input')?.focus();
  }

  /** @param {EraseChoice} choice */
  async #count(choice) {
    /** @type {ErasureEstimate} */
    const estimate = await (await this.#post('/count', choice.params)).json();
    if (estimate.count === 0 && !estimate.entries) {
      const hasOthers = estimate.archive || estimate.uncovered_members;
      const text = hasOthers ? 'Nothing matches in this deployment.' : 'Nothing matches, so there is nothing to erase.';
      return setChildren(this.#error, text, ...leftoverWarnings(estimate, true));
    }
    this.#showConfirmation(choice, estimate);
  }

  /** Builds a new form for each count, so that a confirmation never outlives it. @param {EraseChoice} choice @param {ErasureEstimate} estimate */
  #showConfirmation(choice, estimate) {
    const { params, narrowed } = choice;
    const countAgain = (/** @type {EraseChoice} */ next) => void this.#runExclusive(() => this.#count(next));
    const narrow = (/** @type {import('./types.js').MatchedValue} */ value) =>
      countAgain({
        ...choice,
        // The value is added to the filter, so that narrowing never selects more.
        params: { ...params, query: allOf(valueFilter(value), params['query']) },
        narrowed: narrowed ?? { from: choice, count: estimate.count },
      });
    const eraseSubmit = make('button', { class: 'button failed', disabled: true }, 'Erase');
    const confirmation = make('input', {
      autocomplete: 'off',
      inputmode: 'numeric',
      oninput: () => (eraseSubmit.disabled = confirmation.value.replace(/[\s,.]/g, '') !== String(estimate.count)),
    });
    const form = this.#form(
      () => this.#submit(choice, estimate),
      ...confirmationSummary(estimate, params['key']),
      ...(this.#isFilter ? [...choiceSummary(choice, estimate), ...matchedValues(estimate.matched, narrow)] : []),
      labeledField(`To confirm, type the number of ${estimate.what === 'traces' ? 'traces' : 'spans'}`, confirmation),
      this.#buttons(
        button('Back', () => (narrowed ? countAgain(narrowed.from) : this.showForm())),
        button('Export the spans first', () => void this.#runExclusive(() => this.#exportSpans(params))),
        eraseSubmit,
      ),
    );
    setChildren(this.#body, form);
    confirmation.focus();
  }

  /** @param {EraseParams} params */
  async #exportSpans(params) {
    const href = URL.createObjectURL(await (await this.#post('/spans', params)).blob());
    make('a', { href, download: 'spans.json' }).click();
    setTimeout(() => URL.revokeObjectURL(href), 10_000);
  }

  /** The server erases nothing unless it finds exactly the counted list again. @param {EraseChoice} choice @param {ErasureEstimate} estimate */
  async #submit(choice, estimate) {
    const params = { ...choice.params, count: String(estimate.count), list: estimate.list };
    const hadSubmitted = this.#hasSubmitted;
    // From here on the server may execute the request, even if the response is lost.
    this.#hasSubmitted = true;
    try {
      void this.#pollProgress(await (await this.#post('', params)).json(), choice, estimate);
    } catch (error) {
      if (!(error instanceof ApiError) || error.status < 400 || error.status >= 500) {
        throw new Error(`${toSentence(errorMessage(error))} The erasure request may or may not have been accepted: count again`, {
          cause: error,
        });
      }
      this.#hasSubmitted = hadSubmitted;
      // The first step does not know the value, so counting from there would include the others again.
      if (error.status === 409 && choice.narrowed) await this.#count(choice);
      else if (error.status === 409) this.showForm();
      throw error;
    }
  }

  /** @param {Erasure} erasure @param {EraseChoice} choice @param {ErasureEstimate} estimate */
  async #pollProgress(erasure, choice, estimate) {
    const status = make('div', { class: 'steps', role: 'status' });
    const close = button('Close', () => this.#element.close());
    const wider = choice.narrowed?.from;
    const countRest = wider && button('Count the rest', () => void this.#runExclusive(() => this.#count(wider)));
    const buttons = make('p', { class: 'row ends' }, close);
    setChildren(this.#body, make('div', { class: 'steps' }, status, narrowingWarning(choice, estimate), buttons));
    close.focus();
    for (let shown = ''; this.#element.open;) {
      // Screen readers announce the status on every update, so skip updates without a change.
      if (shown !== JSON.stringify(erasure)) setChildren(status, progressSummary(erasure));
      shown = JSON.stringify(erasure);
      // An earlier count could include what is being erased.
      if (erasure.state === 'done' && countRest) buttons.prepend(countRest);
      if (erasure.state === 'done') return;
      await new Promise((done) => setTimeout(done, POLL_MS));
      try {
        // Only the response to the submission covers other deployments.
        const { archive, uncovered_members, members, search_warnings } = erasure;
        const record = await (await eraseRequest(`/${erasure.number}`)).json();
        erasure = { archive, uncovered_members, members, ...record, search_warnings: search_warnings ?? record.search_warnings };
        setChildren(this.#error);
      } catch (error) {
        setChildren(this.#error, `${toSentence(errorMessage(error))} Retrying.`);
      }
    }
  }

  /** After an erasure, reloads the page and clears the recently opened list: both still hold erased data. */
  #onClose() {
    this.#element.remove();
    if (!this.#hasSubmitted) return;
    clearRecent();
    location.reload();
  }

  /** @param {string} path @param {EraseParams} form */
  #post(path, form) {
    return eraseRequest(path, { form, token: this.#token.value.trim() });
  }

  /** @param {() => Promise<void>} submit @param {import('../shared/dom.js').Child[]} children */
  #form(submit, ...children) {
    const onsubmit = (/** @type {Event} */ event) => {
      event.preventDefault();
      void this.#runExclusive(submit);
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

  /** Runs one action at a time, so that a double click does not submit twice. @param {() => Promise<void>} work */
  async #runExclusive(work) {
    if (this.#isBusy) return;
    this.#isBusy = true;
    this.#body.setAttribute('aria-busy', 'true');
    setChildren(this.#error);
    await work().catch((error) => setChildren(this.#error, toSentence(errorMessage(error))));
    this.#body.removeAttribute('aria-busy');
    this.#isBusy = false;
  }
}

/** @param {unknown} error */
const errorMessage = (error) => (error instanceof Error ? error.message : String(error));
