// The spans of one live query, each once, and the times in which spans may be missing. Both outlast a connection and the page.

import { ApiError, queryRows, streamLines } from '../shared/api.js';

/** @typedef {Record<string, string>} Row */
/** @typedef {{ position: string, gap?: { start: string, end: string, cause: string }, warning?: string }} Marker */
/** @typedef {{ from: bigint, to: bigint, cause: string }} Gap */
/**
 * @typedef {object} TailListener
 * @property {(row: Row) => void} onRow Called once for each span
 * @property {() => void} onMarker The server has finished a round. The gaps or the warning may have changed
 * @property {(error: unknown) => void} onError
 */

/** The IDs of at least this many spans are kept for deduplication. */
const MIN_SEEN_IDS = 10_000;
/** They are also kept at least this long, because a resumed tail repeats the last seconds before its position. */
const MIN_SEEN_NANOS = 30_000_000_000n;
const MAX_GAPS = 5;
const RECONNECT_DELAY_MS = 2000;
/** A longer interruption becomes a gap. Reading all its spans could exceed the limits of a query at every attempt. */
const MAX_RESUMED_MS = 10 * 60_000;

export class Tail {
  /** Newest first. @type {Gap[]} */
  gaps = [];
  /** Why the server may miss spans without noticing a gap. */
  warning = '';
  /** IDs of recent spans. Some spans are sent again after a reconnect. @type {Set<string>} */
  #seenIds = new Set();
  /** The IDs from before the position `#seenSince`. @type {Set<string>} */
  #olderIds = new Set();
  #seenSince = 0n;
  /** Where the tail resumes after a reconnect. */
  #position = '';
  /** When the position was received, by the browser's clock. */
  #positionReceivedAt = 0;
  /** True if the current connection did not resume at the position. */
  #hasSkipped = false;

  /** @param {string} query LogsQL */
  constructor(query) {
    this.query = query;
  }

  /** Reads until the signal aborts or the server rejects the query. @param {TailListener} listener @param {AbortSignal} signal */
  async follow(listener, signal) {
    while (!signal.aborted) {
      const attempt = new AbortController();
      try {
        await this.#read(listener, signal);
      } catch (failure) {
        if (signal.aborted) return;
        const error = await findCause(failure, AbortSignal.any([signal, attempt.signal]));
        if (signal.aborted) return;
        listener.onError(error);
        if (error instanceof ApiError && error.status >= 400 && error.status < 500 && error.status !== 429) return;
      }
      // The connection ended. Reconnect shortly, since the server may be restarting.
      await new Promise((done) => setTimeout(done, RECONNECT_DELAY_MS));
      attempt.abort();
    }
  }

  /** Reads one connection. @param {TailListener} listener @param {AbortSignal} signal */
  async #read(listener, signal) {
    const canResume = Date.now() - this.#positionReceivedAt <= MAX_RESUMED_MS;
    this.#hasSkipped = !canResume && this.#position !== '';
    const params = { query: this.query, markers: 1, ...(canResume ? { resume_from: this.#position } : { start_offset: '30s' }) };
    for await (const line of streamLines('logsql/tail', params, { signal, post: true })) {
      // Lines that were already received would reach a page that has closed.
      if (signal.aborted) return;
      if (line._tail?.position) {
        this.#addMarker(line._tail);
        listener.onMarker();
      } else if (this.#remember(line)) listener.onRow(line);
    }
  }

  /** @param {Marker} marker Follows the rows of each round */
  #addMarker({ position, gap, warning }) {
    if (this.#hasSkipped) this.#addGap({ from: BigInt(this.#position), to: BigInt(position), cause: 'Live was not connected' });
    if (gap) this.#addGap({ from: BigInt(gap.start), to: BigInt(gap.end), cause: gap.cause });
    this.warning = warning ?? '';
    this.#hasSkipped = false;
    this.#position = position;
    this.#positionReceivedAt = Date.now();
    if (this.#seenIds.size >= MIN_SEEN_IDS && BigInt(position) - this.#seenSince >= MIN_SEEN_NANOS) {
      this.#olderIds = this.#seenIds;
      this.#seenIds = new Set();
      this.#seenSince = BigInt(position);
    }
  }

  /** Joins gaps that overlap, and the oldest two if there are too many. @param {Gap} gap */
  #addGap(gap) {
    const [latest] = this.gaps;
    if (latest && gap.from <= latest.to) latest.to = gap.to;
    else this.gaps.unshift(gap);
    const [oldest] = this.gaps.splice(MAX_GAPS);
    const kept = this.gaps.at(-1);
    if (oldest && kept) kept.from = oldest.from;
  }

  /** @param {Row} row @returns {boolean} True if the span is new */
  #remember(row) {
    // The client and server spans of a call may share an ID.
    const id = `${row.trace_id} ${row.span_id} ${row.kind} ${row._time}`;
    const isNew = !this.#seenIds.has(id) && !this.#olderIds.has(id);
    this.#seenIds.add(id);
    return isNew;
  }
}

/**
 * A broken stream has no message, whereas a query names the storage node or member that is down.
 * @param {unknown} failure
 * @param {AbortSignal} signal
 */
async function findCause(failure, signal) {
  if (failure instanceof ApiError) return failure;
  return queryRows('_time:1s | stats count()', {}, { signal }).then(
    () => failure,
    (error) => error,
  );
}
