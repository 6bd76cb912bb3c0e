// Searches a time range backwards, one window at a time. The server evaluates whole traces, whichever window finds them, so the merged
// windows equal one search of the whole range.

import { ApiError } from '../shared/api.js';
import { fromMs } from '../shared/time.js';

/** @typedef {{ from: bigint, to: bigint }} TimeWindow */
/**
 * @template T
 * @typedef {object} TraceSearch
 * @property {TimeWindow} range
 * @property {boolean} canSplit False if the range affects which spans match, as with subqueries
 * @property {number} pageSize
 * @property {(trace: T) => string} id
 * @property {((trace: T) => number) | null} rank The sort key in the window that found the trace, highest first. Null for the newest first
 * @property {(window: TimeWindow, limit: number, signal: AbortSignal) => Promise<WindowResult<T>>} read Reads the first traces of a window
 */
/**
 * @template T
 * @typedef {{ traces: T[], more: boolean, maxLimit: number, partial: boolean }} WindowResult `maxLimit`: the server's highest `limit`
 */

/** The default time range takes one request. */
const FIRST_WINDOW_MS = 3_600_000;
/** The response time that the window length is adapted to. */
const TARGET_RESPONSE_MS = 3000;
/** A cheap search covers 30 days in three requests. */
const MAX_GROWTH = 32;
/** The window that failed may lie just ahead. */
const MAX_GROWTH_AFTER_FAILURE = 2;
/** If this window is slow, the cause is more likely a busy server, which shorter windows would not help. */
const MIN_ADAPTED_WINDOW_MS = 300_000;
const RETRY_DIVISOR = 8;
const MIN_RETRIED_WINDOW_MS = 10_000;

/** True for a timeout or an exceeded memory limit. @param {unknown} error */
const isTooExpensive = (error) => error instanceof ApiError && (error.status === 503 || error.status === 422);

/**
 * Only the oldest window also matches spans that started before it. In the others, they would be listed ahead of newer ones.
 * @param {TimeWindow} window @param {TimeWindow} range
 */
export const overlapParam = (window, range) => (window.from > range.from ? 'false' : null);

/** @template T */
export class TraceScan {
  /** The first traces of the covered range, in the order of the list. @type {T[]} */
  traces = [];
  partial = false;
  #maxLimit = Infinity;
  /** True if the covered range has more traces than the limit. */
  #isTruncated = false;
  #windowMs = FIRST_WINDOW_MS;
  #maxGrowth = MAX_GROWTH;

  /** @param {TraceSearch<T>} search @param {() => number} [now] Milliseconds since 1970 */
  constructor(search, now = Date.now) {
    this.search = search;
    this.now = now;
    this.limit = search.pageSize;
    /** The range is covered from here to its end. */
    this.coveredFrom = search.range.to;
  }

  get isCovered() {
    return this.coveredFrom <= this.search.range.from;
  }

  /** True if the rest of the range cannot change the list. */
  get isDone() {
    return this.isCovered || (!this.search.rank && this.traces.length >= Math.min(this.limit, this.#maxLimit));
  }

  /** True if the list is known to have every match. */
  get hasAll() {
    return this.isCovered && !this.#isTruncated;
  }

  get canExtend() {
    return this.isDone && !this.hasAll && this.limit < this.#maxLimit;
  }

  /** Raises the limit by one page. */
  extend() {
    this.limit = Math.min(this.limit + this.search.pageSize, this.#maxLimit);
    this.#isTruncated = false;
    // Any window may have the next slowest trace.
    if (this.search.rank) this.coveredFrom = this.search.range.to;
  }

  /** Searches the next window, or shortens it if it is too expensive. After an error, the step can be repeated. @param {AbortSignal} signal */
  async step(signal) {
    const startTime = this.now();
    const { window, lengthMs } = this.#nextWindow();
    try {
      const result = await this.search.read(window, this.limit, signal);
      signal.throwIfAborted();
      this.#merge(window, result);
    } catch (error) {
      if (signal.aborted || !isTooExpensive(error) || !this.search.canSplit || lengthMs <= MIN_RETRIED_WINDOW_MS) throw error;
      this.#windowMs = Math.max(lengthMs / RETRY_DIVISOR, MIN_RETRIED_WINDOW_MS);
      this.#maxGrowth = MAX_GROWTH_AFTER_FAILURE;
      return;
    }
    // A search that stopped at its limit says nothing about the cost of the window.
    if (this.coveredFrom !== window.from) return;
    const growth = Math.min(TARGET_RESPONSE_MS / Math.max(this.now() - startTime, 1), this.#maxGrowth);
    this.#windowMs = Math.max(lengthMs * growth, Math.min(lengthMs, MIN_ADAPTED_WINDOW_MS));
  }

  #nextWindow() {
    const { range, canSplit } = this.search;
    const to = this.coveredFrom;
    // The future has hardly any spans, so it does not count toward the length.
    const now = fromMs(this.now());
    const end = to < now ? to : now;
    const remainingMs = Number(end - range.from) / 1e6;
    // A short remainder is not worth a request of its own.
    if (!canSplit || remainingMs <= this.#windowMs * 1.25)
      return { window: { from: range.from, to }, lengthMs: Math.min(remainingMs, this.#windowMs) };
    return { window: { from: end - fromMs(this.#windowMs), to }, lengthMs: this.#windowMs };
  }

  /** @param {TimeWindow} window @param {WindowResult<T>} result */
  #merge(window, { traces, more, maxLimit, partial }) {
    const { id, rank } = this.search;
    this.#maxLimit = maxLimit;
    this.partial ||= partial;
    // A trace with matches in several windows keeps its first position, or its highest rank.
    const found = [...this.traces, ...traces];
    if (rank) found.sort((a, b) => rank(a) - rank(b));
    const merged = [...new Map(found.map((trace) => [id(trace), trace])).values()];
    if (rank) merged.sort((a, b) => rank(b) - rank(a) || (id(a) < id(b) ? -1 : 1));
    const limit = Math.min(this.limit, maxLimit);
    const isTruncated = more || merged.length > limit;
    this.traces = merged.slice(0, limit);
    this.#isTruncated ||= isTruncated;
    // The next page of the newest traces starts in this window.
    if (rank || !isTruncated) this.coveredFrom = window.from;
  }
}
