// Linked traces that were laid into the timeline, each below the span that names it.

import { say } from '../shared/say.js';
import { MOST_LINKED, joined } from './join.js';
import { serverSource } from './source.js';

/** @typedef {import('./types.js').Trace} Trace */
/** @typedef {import('./types.js').Source} Source */
/** @typedef {{ source: Source, trace: Trace, below: string }} Found */

/** The traces in the timeline besides the page's own. */
export class Linked {
  /** @type {{ trace: Trace, below: string }[]} */
  #laid = [];
  /** @type {Source[]} */
  #sources;
  /** Everything that leads from here or to here. @type {Promise<import('./links.js').Link[]>} */
  links = Promise.resolve([]);

  /** @param {Source} own @param {(laid: string[]) => void} changed Draws the trace anew; gets `TRACE.SPAN` of each @param {AbortSignal} signal */
  constructor(own, changed, signal) {
    this.own = own;
    this.signal = signal;
    this.changed = changed;
    this.#sources = [own];
  }

  /** The source of a trace by its number in the timeline. @param {number} number */
  source(number) {
    return this.#sources[number] ?? this.own;
  }

  /** @param {Trace} trace The page's own */
  join(trace) {
    return this.#laid.reduce((whole, one) => joined(whole, one.trace, one.below), trace);
  }

  /** @param {string} traceId */
  has(traceId) {
    return this.#laid.some((one) => one.trace.traceId === traceId);
  }

  /** @param {string} traceId @param {string} below The id of the span that it belongs to */
  async lay(traceId, below) {
    if (this.has(traceId)) return;
    if (this.#laid.length >= MOST_LINKED) return say(`A timeline can show at most ${MOST_LINKED} linked traces`);
    const found = await this.#read(traceId, below);
    if (!found) return say('Linked trace not found');
    this.#add([found]);
  }

  /** Lays traces that an address names, in its order: one may lie below a span of another. @param {string[]} named `TRACE.SPAN` of each */
  async restore(named) {
    const found = await Promise.all(
      named.slice(0, MOST_LINKED).map((one) => {
        const [traceId = '', below = ''] = one.split('.');
        return this.#read(traceId, below).catch(() => null);
      }),
    );
    this.#add(found.flatMap((one) => (one ? [one] : [])));
  }

  /** @param {string} traceId @param {string} below @returns {Promise<Found | null>} Nothing where it is not stored */
  async #read(traceId, below) {
    const source = serverSource(traceId);
    const { trace } = await source.outline(this.signal);
    return trace && { source, trace, below };
  }

  /** @param {Found[]} found */
  #add(found) {
    for (const { source, trace, below } of found) {
      // It may have been asked for at two places.
      if (this.has(trace.traceId)) continue;
      this.#laid.push({ trace, below });
      this.#sources.push(source);
    }
    if (found.length > 0) this.#tell();
  }

  /** @param {string} traceId */
  take(traceId) {
    const at = this.#laid.findIndex((one) => one.trace.traceId === traceId);
    if (at < 0) return;
    this.#laid.splice(at, 1);
    this.#sources.splice(at + 1, 1);
    this.#tell();
  }

  #tell() {
    this.changed(this.#laid.map((one) => `${one.trace.traceId}.${one.below}`));
  }
}
