// Runs a trace search and shows its progress, with a button to stop and continue it.

import { ApiError } from '../shared/api.js';
import { make, setChildren } from '../shared/dom.js';
import { formatPercent, pluralize } from '../shared/format.js';
import { button, errorNotice, partialNote } from '../shared/notice.js';
import { DIM_DELAY_MS } from '../shared/panel.js';
import { drawAfterPopups } from '../shared/popup.js';
import { formatDateTime, formatZone } from '../shared/time.js';

/** @typedef {'running' | 'stopped' | 'failed' | 'done'} ScanState */
/** @typedef {(state: 'scanning' | 'stopped' | 'idle') => void} ScanListener Told when a slow search runs, is stopped, and ends */

/** A faster search shows no progress. */
const PROGRESS_DELAY_MS = 2000;

/** @template T */
export class ScanPanel {
  #text = make('span', { role: 'status', tabindex: -1 });
  #bar = make('progress', { max: 1, 'aria-label': 'Searched part of the time range' });
  #toggle = button('Stop', () => (this.#state === 'running' ? this.#stop() : void this.#run(0)));
  #status = make('div', { class: 'scan-status small', hidden: true }, this.#toggle, this.#bar, this.#text);
  #note = make('div', { class: 'part-note' });
  #more = button('More', () => this.#extend());
  #footer = make('div', { class: 'more' });
  #request = new AbortController();
  /** @type {ScanState} */
  #state = 'running';
  /** True once the search has taken long enough to show its progress. */
  isSlow = false;

  /**
   * Starts the search. The element keeps the previous list until there is something to show.
   * @param {HTMLElement} element
   * @param {import('./scan.js').TraceScan<T>} scan
   * @param {object} options
   * @param {AbortSignal} options.signal Ends the search
   * @param {(body: HTMLElement, panel: ScanPanel<T>) => void} options.draw Draws the traces found so far
   * @param {ScanListener} [options.onScan]
   */
  constructor(element, scan, { signal, draw, onScan = () => {} }) {
    this.element = element;
    this.body = make('div', { class: 'part-body' });
    this.scan = scan;
    this.signal = signal;
    this.draw = draw;
    this.onScan = onScan;
    signal.addEventListener('abort', () => {
      element.removeAttribute('aria-busy');
      onScan('idle');
    });
    void this.#run(PROGRESS_DELAY_MS);
  }

  /** @param {number} progressDelay Milliseconds */
  async #run(progressDelay) {
    this.#request = new AbortController();
    const signal = AbortSignal.any([this.signal, this.#request.signal]);
    this.#state = 'running';
    const showProgress = () => {
      if (signal.aborted) return;
      this.isSlow = true;
      this.onScan('scanning');
      this.#update();
    };
    const dimTimer = setTimeout(
      () => signal.aborted || this.body.isConnected || this.element.setAttribute('aria-busy', 'true'),
      DIM_DELAY_MS,
    );
    const progressTimer = setTimeout(showProgress, progressDelay);
    try {
      while (!this.scan.isDone) {
        await this.#step(signal);
        if (!this.scan.isDone && this.isSlow) this.#update();
      }
      this.#end('done');
    } catch (error) {
      if (!signal.aborted) this.#end('failed', error);
    } finally {
      clearTimeout(dimTimer);
      clearTimeout(progressTimer);
    }
  }

  /** Searches one window, or waits if the server is busy. @param {AbortSignal} signal */
  async #step(signal) {
    try {
      await this.scan.step(signal);
    } catch (error) {
      if (signal.aborted || !(error instanceof ApiError) || error.status !== 429) throw error;
      const seconds = Math.ceil(error.retryAfter || 2);
      this.#update(make('p', { class: 'note' }, `The server is busy. Retrying in ${seconds} s.`));
      await new Promise((resolve) => setTimeout(resolve, seconds * 1000));
    }
    signal.throwIfAborted();
  }

  #stop() {
    this.#request.abort();
    this.#end('stopped');
  }

  #extend() {
    if (this.#state !== 'done') return;
    this.scan.extend();
    void this.#run(this.isSlow ? 0 : PROGRESS_DELAY_MS);
  }

  /** @param {ScanState} state @param {unknown} [error] */
  #end(state, error) {
    this.#state = state;
    this.#update(state === 'failed' && errorNotice(error, () => void this.#run(0)));
    this.onScan(state === 'stopped' ? 'stopped' : 'idle');
  }

  /** @param {HTMLElement | false} [problem] */
  #update(problem = false) {
    this.element.removeAttribute('aria-busy');
    drawAfterPopups(this.element, () => this.signal.aborted || this.#render(problem));
  }

  /** @param {HTMLElement | false} problem */
  #render(problem) {
    const { scan } = this;
    const hadFocus = this.element.contains(document.activeElement);
    // Drawn first, so that a focused button of the previous list finds its replacement.
    this.draw(this.body, this);
    if (this.body.parentNode !== this.element) setChildren(this.element, this.#status, this.#note, this.body, this.#footer);
    this.#status.hidden = !this.isSlow && this.#state === 'done';
    const hasEnded = this.#state === 'done' || this.#state === 'failed';
    this.#toggle.hidden = hasEnded;
    this.#toggle.textContent = this.#state === 'running' ? 'Stop' : 'Continue';
    // The automatic refresh waits while the bar is visible.
    this.#bar.hidden = hasEnded;
    this.#bar.value = coveredFraction(scan);
    const text = describe(scan, this.#state);
    if (this.#text.textContent !== text) this.#text.textContent = text;
    setChildren(this.#note, scan.partial && partialNote(), problem);
    setChildren(this.#footer, scan.canExtend && this.#more);
    // The focused button may have disappeared.
    const focused = document.activeElement;
    if (hadFocus && (focused === document.body || focused?.closest('[hidden]')))
      (this.#toggle.hidden ? this.#text : this.#toggle).focus({ preventScroll: true });
  }
}

/** @template T @param {import('./scan.js').TraceScan<T>} scan */
function coveredFraction({ coveredFrom, search: { range } }) {
  return Number(range.to - coveredFrom) / Number(range.to - range.from);
}

const STATE_LABELS = { running: 'Searching.', stopped: 'Stopped.', failed: 'The search failed.' };

/** @template T @param {import('./scan.js').TraceScan<T>} scan @param {ScanState} state */
function describe(scan, state) {
  const { range, rank } = scan.search;
  const found = pluralize(scan.traces.length, 'trace');
  if (state === 'done') return scan.isCovered ? 'Searched the whole time range.' : `Found the newest ${found}.`;
  const period = `${formatDateTime(scan.coveredFrom)} – ${formatDateTime(range.to)} ${formatZone(range.to)}`;
  const coverage =
    scan.coveredFrom === range.to
      ? 'No part of the time range is covered yet.'
      : `Covered ${period} (${formatPercent(coveredFraction(scan))} of the time range): ${found} so far.`;
  const caveat = rank && scan.traces.length > 0 ? ' The list is provisional until the whole range is covered.' : '';
  return `${STATE_LABELS[state]} ${coverage}${caveat}`;
}
