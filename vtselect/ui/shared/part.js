// A part of a page that shows the answer to a question. A new question cancels the one before, and a part that fails
// does not take others with it.

import { about } from './about.js';
import { ApiError } from './api.js';
import { fill, make } from './dom.js';
import { button, failure, partialNote } from './notice.js';

const GREY_AFTER = 200;
const TELL_AFTER = 3000;

export class Part {
  /** @type {AbortController | undefined} */
  #asked;
  #note = make('div', { class: 'part-note' });

  /**
   * @param {HTMLElement} element Empty; it becomes the part
   * @param {AbortSignal} signal Ends the part's questions
   */
  constructor(element, signal) {
    this.element = element;
    this.body = make('div', { class: 'part-body' });
    fill(element, this.#note, this.body);
    signal.addEventListener('abort', () => this.cancel());
  }

  cancel() {
    this.#asked?.abort();
    this.#rest();
  }

  /** Shows nothing. */
  clear() {
    this.cancel();
    fill(this.body);
  }

  /**
   * Asks, and draws the answer. The old content stays until then, greyed after a moment.
   * @template T
   * @param {(signal: AbortSignal) => Promise<T>} ask An answer with `partial: true` gets a note above it
   * @param {(answer: T, body: HTMLElement) => void} draw
   * @returns {Promise<T | undefined>} Nothing where it failed or was cancelled
   */
  async show(ask, draw) {
    this.#asked?.abort();
    const asked = new AbortController();
    this.#asked = asked;
    const stop = this.#wait(asked);
    try {
      const answer = await ask(asked.signal);
      if (asked.signal.aborted) return undefined;
      this.#rest();
      if (answer && typeof answer === 'object' && 'partial' in answer && answer.partial === true) fill(this.#note, partialNote());
      draw(answer, this.body);
      return answer;
    } catch (error) {
      if (!asked.signal.aborted) this.#fail(error, asked, () => this.show(ask, draw));
      return undefined;
    } finally {
      stop();
    }
  }

  /** @param {AbortController} asked */
  #wait(asked) {
    const began = Date.now();
    let limit = 0;
    about().then(
      ({ limits }) => {
        limit = limits?.query_seconds ?? 0;
      },
      () => {},
    );
    const grey = setTimeout(() => this.element.setAttribute('aria-busy', 'true'), GREY_AFTER);
    const tell = setInterval(() => {
      const passed = Date.now() - began;
      if (passed < TELL_AFTER) return;
      fill(
        this.#note,
        make(
          'p',
          { class: 'note' },
          `Running for ${Math.round(passed / 1000)} s${limit ? ` of at most ${limit}` : ''}. `,
          button(
            'Cancel',
            () => {
              asked.abort();
              this.#rest();
              fill(this.#note, make('p', { class: 'note' }, 'Cancelled: these results are out of date.'));
            },
            'act',
          ),
        ),
      );
    }, 1000);
    const stop = () => {
      clearTimeout(grey);
      clearInterval(tell);
    };
    asked.signal.addEventListener('abort', stop);
    return stop;
  }

  #rest() {
    this.element.removeAttribute('aria-busy');
    fill(this.#note);
  }

  /** @param {unknown} error @param {AbortController} asked @param {() => void} again */
  #fail(error, asked, again) {
    this.#rest();
    if (!(error instanceof ApiError) || error.status !== 429) {
      // Without a connection the page keeps what it has.
      if (error instanceof ApiError && error.status === 0 && this.body.hasChildNodes()) fill(this.#note, failure(error, again));
      else fill(this.body, failure(error, again));
      return;
    }
    let left = Math.max(1, Math.ceil(error.retryAfter || 2));
    const tick = setInterval(() => {
      left -= 1;
      say();
      if (left > 0) return;
      clearInterval(tick);
      again();
    }, 1000);
    const say = () => fill(this.#note, make('p', { class: 'note' }, `The server is busy. Retrying in ${left} s.`));
    say();
    asked.signal.addEventListener('abort', () => clearInterval(tick));
  }
}
