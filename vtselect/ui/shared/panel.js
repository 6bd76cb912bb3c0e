// A page section that loads and shows one result. A new request cancels the previous one, and a failure does not affect other panels.

import { serverInfo } from './about.js';
import { ApiError } from './api.js';
import { setChildren, make } from './dom.js';
import { button, errorNotice, partialNote } from './notice.js';

const DIM_DELAY_MS = 200;
const PROGRESS_DELAY_MS = 3000;

export class AsyncPanel {
  /** @type {AbortController | undefined} */
  #controller;
  #note = make('div', { class: 'part-note' });

  /**
   * @param {HTMLElement} element An empty element that becomes the panel
   * @param {AbortSignal} signal Aborts the panel's requests
   */
  constructor(element, signal) {
    this.element = element;
    this.body = make('div', { class: 'part-body' });
    setChildren(element, this.#note, this.body);
    signal.addEventListener('abort', () => this.cancel());
  }

  cancel() {
    this.#controller?.abort();
    this.#clearStatus();
  }

  /** Cancels the request and removes the content. */
  clear() {
    this.cancel();
    setChildren(this.body);
  }

  /**
   * Loads and draws a result. The old content stays until then, and is grayed out after a short delay.
   * @template T
   * @param {(signal: AbortSignal) => Promise<T>} load A result with `partial: true` gets a warning above it
   * @param {(answer: T, body: HTMLElement) => void} draw
   * @returns {Promise<T | undefined>} Undefined if the request failed or was canceled
   */
  async show(load, draw) {
    this.#controller?.abort();
    const controller = new AbortController();
    this.#controller = controller;
    const stopProgress = this.#showProgress(controller);
    try {
      const result = await load(controller.signal);
      if (controller.signal.aborted) return undefined;
      this.#clearStatus();
      if (result && typeof result === 'object' && 'partial' in result && result.partial === true) setChildren(this.#note, partialNote());
      draw(result, this.body);
      return result;
    } catch (error) {
      if (!controller.signal.aborted) this.#fail(error, controller, () => this.show(load, draw));
      return undefined;
    } finally {
      stopProgress();
    }
  }

  /** @param {AbortController} controller */
  #showProgress(controller) {
    const startTime = Date.now();
    let limit = 0;
    serverInfo().then(
      ({ limits }) => {
        limit = limits?.query_seconds ?? 0;
      },
      () => {},
    );
    const dimTimer = setTimeout(() => this.element.setAttribute('aria-busy', 'true'), DIM_DELAY_MS);
    const progressTimer = setInterval(() => {
      const elapsed = Date.now() - startTime;
      if (elapsed < PROGRESS_DELAY_MS) return;
      setChildren(
        this.#note,
        make(
          'p',
          { class: 'note' },
          `Running for ${Math.round(elapsed / 1000)} s${limit ? ` of at most ${limit}` : ''}. `,
          button(
            'Cancel',
            () => {
              controller.abort();
              this.#clearStatus();
              setChildren(this.#note, make('p', { class: 'note' }, 'Cancelled: these results are out of date.'));
            },
            'act',
          ),
        ),
      );
    }, 1000);
    const stopProgress = () => {
      clearTimeout(dimTimer);
      clearInterval(progressTimer);
    };
    controller.signal.addEventListener('abort', stopProgress);
    return stopProgress;
  }

  #clearStatus() {
    this.element.removeAttribute('aria-busy');
    setChildren(this.#note);
  }

  /** @param {unknown} error @param {AbortController} controller @param {() => void} retry */
  #fail(error, controller, retry) {
    this.#clearStatus();
    if (!(error instanceof ApiError) || error.status !== 429) {
      // If the server is unreachable, keep the current content.
      if (error instanceof ApiError && error.status === 0 && this.body.hasChildNodes()) setChildren(this.#note, errorNotice(error, retry));
      else setChildren(this.body, errorNotice(error, retry));
      return;
    }
    let secondsLeft = Math.max(1, Math.ceil(error.retryAfter || 2));
    const timer = setInterval(() => {
      secondsLeft -= 1;
      showCountdown();
      if (secondsLeft > 0) return;
      clearInterval(timer);
      retry();
    }, 1000);
    const showCountdown = () => setChildren(this.#note, make('p', { class: 'note' }, `The server is busy. Retrying in ${secondsLeft} s.`));
    showCountdown();
    controller.signal.addEventListener('abort', () => clearInterval(timer));
  }
}
