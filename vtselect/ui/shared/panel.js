// A page section that loads and shows one result. A new request cancels the previous one, and a failure does not affect other panels.

import { serverInfo } from './about.js';
import { ApiError } from './api.js';
import { setChildren, make } from './dom.js';
import { button, errorNotice, partialNote } from './notice.js';
import { drawAfterPopups, popupsClosed } from './popup.js';

export const DIM_DELAY_MS = 200;
const PROGRESS_DELAY_MS = 3000;

export class AsyncPanel {
  /** @type {AbortController | undefined} */
  #controller;
  #note = make('div', { class: 'part-note' });
  /** Aborts the pending request so that it can be resumed. @type {(() => void) | undefined} */
  #suspend;
  /** Repeats or drops the paused request. @type {((repeat: boolean) => void) | undefined} */
  #endPause;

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
    this.#abort();
    this.#clearStatus();
  }

  #abort() {
    this.#controller?.abort();
    this.#suspend = undefined;
    this.#endPause?.(false);
  }

  /** Aborts a pending request until `resume`. A panel that has its result is unaffected. @param {string} reason Replaces the content */
  pause(reason) {
    this.#suspend?.();
    if (!this.#endPause) return;
    this.#clearStatus();
    // The content belongs to an earlier query.
    drawAfterPopups(this.body, () => this.#endPause && setChildren(this.body));
    setChildren(
      this.#note,
      make(
        'p',
        { class: 'note' },
        `${reason} `,
        button('Load now', () => this.resume(), 'act'),
      ),
    );
  }

  resume() {
    this.#endPause?.(true);
  }

  /** Cancels the request and removes the content. */
  clear() {
    this.cancel();
    setChildren(this.body);
  }

  /**
   * Loads and draws a result. The old content stays until then, and is grayed out after a short delay.
   * While a popup is open in the old content, the result or error waits.
   * @template T
   * @param {(signal: AbortSignal) => Promise<T>} load A result with `partial: true` gets a warning above it
   * @param {(answer: T, body: HTMLElement) => void} draw
   * @returns {Promise<T | undefined>} Undefined if the request failed or was canceled
   */
  async show(load, draw) {
    this.#abort();
    const controller = new AbortController();
    this.#controller = controller;
    const stopProgress = this.#showProgress(controller);
    /** @type {Promise<T | undefined> | undefined} */
    let resumed;
    this.#suspend = () => {
      if (controller.signal.aborted) return;
      controller.abort();
      resumed = new Promise((resolve) => {
        this.#endPause = (repeat) => {
          this.#endPause = undefined;
          this.#clearStatus();
          resolve(repeat ? this.show(load, draw) : undefined);
        };
      });
    };
    try {
      const result = await load(controller.signal).finally(() => {
        if (controller.signal.aborted) return undefined;
        stopProgress();
        // Screen readers may skip a popup in a busy element.
        this.element.removeAttribute('aria-busy');
        return popupsClosed(this.body);
      });
      if (controller.signal.aborted) return resumed;
      this.#clearStatus();
      if (result && typeof result === 'object' && 'partial' in result && result.partial === true) setChildren(this.#note, partialNote());
      draw(result, this.body);
      return result;
    } catch (error) {
      if (!controller.signal.aborted) this.#fail(error, controller, () => this.show(load, draw));
      return resumed;
    } finally {
      if (this.#controller === controller) this.#suspend = undefined;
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
