// Linked traces that are embedded in the timeline, each below the span that links to it.

import { showToast } from '../shared/toast.js';
import { MAX_LINKED_TRACES, joinTraces } from './join.js';
import { serverSource } from './source.js';

/** @typedef {import('./types.js').Trace} Trace */
/** @typedef {import('./types.js').TraceSource} TraceSource */
/** @typedef {{ source: TraceSource, trace: Trace, below: string }} LoadedTrace */

/** The traces in the timeline other than the main one. */
export class LinkedTraces {
  /** @type {{ trace: Trace, below: string }[]} */
  #embedded = [];
  /** @type {TraceSource[]} */
  #sources;
  /** The outgoing and incoming links. @type {Promise<import('./links.js').FoundLinks>} */
  links = Promise.resolve({ links: [], isComplete: true });

  /**
   * @param {TraceSource} mainSource
   * @param {(embedded: string[]) => void} onChange Redraws the trace; receives `TRACE.SPAN` of each embedded trace
   * @param {AbortSignal} signal
   */
  constructor(mainSource, onChange, signal) {
    this.mainSource = mainSource;
    this.signal = signal;
    this.onChange = onChange;
    this.#sources = [mainSource];
  }

  /** The source of a trace, by its index in the timeline. @param {number} index */
  source(index) {
    return this.#sources[index] ?? this.mainSource;
  }

  /** The source of each trace in the timeline. @returns {readonly TraceSource[]} */
  get sources() {
    return this.#sources;
  }

  /** @param {Trace} trace The main trace */
  join(trace) {
    return this.#embedded.reduce((merged, item) => joinTraces(merged, item.trace, item.below), trace);
  }

  /** @param {string} traceId */
  has(traceId) {
    return this.#embedded.some((item) => item.trace.traceId === traceId);
  }

  /** @param {string} traceId @param {string} below ID of the span to embed it under */
  async embed(traceId, below) {
    if (this.has(traceId)) return;
    if (this.#embedded.length >= MAX_LINKED_TRACES) return showToast(`A timeline can show at most ${MAX_LINKED_TRACES} linked traces`);
    const found = await this.#read(traceId, below);
    if (!found) return showToast('Linked trace not found');
    this.#add([found]);
  }

  /**
   * Embeds the traces named in the URL, in order: one may be nested under a span of another.
   * @param {string[]} references `TRACE.SPAN` of each
   */
  async restore(references) {
    const found = await Promise.all(
      references.slice(0, MAX_LINKED_TRACES).map((item) => {
        const [traceId = '', below = ''] = item.split('.');
        return this.#read(traceId, below).catch(() => null);
      }),
    );
    this.#add(found.flatMap((entry) => (entry ? [entry] : [])));
  }

  /** @param {string} traceId @param {string} below @returns {Promise<LoadedTrace | null>} Null if the trace is not stored */
  async #read(traceId, below) {
    const source = serverSource(traceId);
    const { trace } = await source.outline(this.signal);
    return trace && { source, trace, below };
  }

  /** @param {LoadedTrace[]} found */
  #add(found) {
    for (const { source, trace, below } of found) {
      // The same trace may have been requested from two spans.
      if (this.has(trace.traceId)) continue;
      this.#embedded.push({ trace, below });
      this.#sources.push(source);
    }
    if (found.length > 0) this.#notify();
  }

  /** @param {string} traceId */
  remove(traceId) {
    const index = this.#embedded.findIndex((item) => item.trace.traceId === traceId);
    if (index < 0) return;
    this.#embedded.splice(index, 1);
    this.#sources.splice(index + 1, 1);
    this.#notify();
  }

  #notify() {
    this.onChange(this.#embedded.map((item) => `${item.trace.traceId}.${item.below}`));
  }
}
