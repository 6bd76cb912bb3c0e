// The Live page: spans as they arrive, newest first. It pauses while the user scrolls or hovers over a row, and counts the buffered spans.

import { getParam, pageUrl, decodeList, onUrlChange } from '../shared/address.js';
import { ApiError, queryRows, streamLines } from '../shared/api.js';
import { setChildren, icon, make } from '../shared/dom.js';
import { count, duration, rate } from '../shared/format.js';
import { bindKeys } from '../shared/keys.js';
import { OUTCOME, SERVICE } from '../shared/logsql.js';
import { operationLabel } from '../shared/names.js';
import { button, errorNotice } from '../shared/notice.js';
import { bindRowKeys } from '../shared/rows.js';
import { onTimeZoneChange } from '../shared/settings.js';
import { formatClock, formatRange, fromMs, parseTime, currentRange, toIso, toMs } from '../shared/time.js';
import { copyQueryButton } from '../shared/copy_query.js';
import { table } from '../shared/table.js';
import { currentFilter, filterBar } from '../filter/bar.js';
import { joinTerms } from '../filter/parse.js';
import { fieldLabel, formatValue } from '../filter/fields.js';

/** @typedef {import('../shared/types.js').PageContext} PageContext */
/** @typedef {Record<string, string>} Row */
/** @typedef {{ position: string, gap?: { start: string, end: string, cause: string }, warning?: string }} Marker */

const MAX_ROWS = 1000;
/** The IDs of at least this many spans are kept for deduplication. */
const MIN_SEEN_IDS = 10 * MAX_ROWS;
/** They are also kept at least this long, because a resumed tail repeats the last seconds before its position. */
const MIN_SEEN_NANOS = 30_000_000_000n;
const MAX_GAPS = 5;
/** The rate is averaged over this many seconds. */
const RATE_WINDOW_SECONDS = 10;
/** Spans received this soon after the request were already stored before it. */
const BACKLOG_MS = 1000;
/** Spans that arrive later than this indicate a delay. */
const LAG_WARNING_MS = 10_000;
const FIELDS = ['_time', 'trace_id', 'span_id', SERVICE, 'name', 'kind', 'duration', OUTCOME, 'status_message'];

/** @param {HTMLElement} root @param {PageContext} page */
export function open(root, { signal }) {
  document.title = 'Live';
  const scope = () => ({
    query: joinTerms(currentFilter().parts) || '*',
    range: { from: fromMs(Date.now() - 3_600_000), to: fromMs(Date.now()), last: '1h' },
  });
  const list = new LiveList(signal);
  setChildren(
    root,
    make('h1', { class: 'unseen' }, 'Live'),
    make('div', { class: 'line filter-line' }, filterBar({ within: scope, hint: 'Filter spans' }, signal)),
    list.head,
    list.table,
  );
  bindRowKeys(list.table, 'a.whole', signal);
  bindKeys('Live', [{ keys: ' ', description: 'Pause or resume', run: () => list.toggle() }], signal);
  let activeQuery = '\n';
  const follow = () => {
    const query = joinTerms(currentFilter().parts) || '*';
    if (query === activeQuery) return;
    activeQuery = query;
    void list.follow(query);
  };
  follow();
  onUrlChange(follow, signal);
  onTimeZoneChange(() => void list.follow(activeQuery), signal);
}

class LiveList {
  /** @type {Row[]} Spans received while paused */
  #buffered = [];
  /** @type {{ at: number, spans: number }[]} */
  #arrivals = [];
  #startTime = 0;
  #controller = new AbortController();
  #isPausedByUser = false;
  #isHovered = false;
  #lagMs = 0;
  /** IDs of recent spans. Some spans are sent again after a reconnect. @type {Set<string>} */
  #seenIds = new Set();
  /** The IDs from before the position `#seenSince`. @type {Set<string>} */
  #olderIds = new Set();
  #seenSince = 0n;
  /** Where the tail resumes after a reconnect. */
  #position = '';
  /** The times in which spans may be missing, newest first. @type {{ from: bigint, to: bigint, cause: string }[]} */
  #gaps = [];
  #warning = '';

  /** @param {AbortSignal} signal */
  constructor(signal) {
    this.signal = signal;
    this.stats = make('div', { class: 'live-facts' });
    this.errorBox = make('div', { class: 'live-failed' });
    this.gapBox = make('div', { class: 'live-failed warning live-gaps' });
    // Created once: only the statistics next to it are redrawn every second.
    this.button = button('Pause', () => this.toggle());
    const getQuery = async () => {
      const query = joinTerms(currentFilter().parts) || '*';
      return { query, scope: { filter: query, typed: query, range: currentRange() } };
    };
    this.head = make(
      'div',
      { class: 'line live-head' },
      this.stats,
      make('span', { class: 'push' }),
      copyQueryButton(getQuery),
      this.button,
      this.errorBox,
      this.gapBox,
    );
    this.body = make('tbody', {});
    this.columns = decodeList(getParam('columns'));
    this.table = make(
      'div',
      { class: 'scroll' },
      table(
        'live',
        [
          ['Start', 'start'],
          ['Span', 'what'],
          ['Duration', 'n took'],
          ['Kind or error', 'message'],
          ...this.columns.map((field) => [fieldLabel(field), 'column']),
        ],
        [this.body],
      ),
    );
    this.table.addEventListener('pointerover', () => {
      this.#isHovered = true;
      this.#drawHead();
    });
    this.table.addEventListener('pointerleave', () => {
      this.#isHovered = false;
      this.#flush();
    });
    window.addEventListener('scroll', () => this.#flush(), { signal });
    // Also resumes after keyboard focus leaves a row, which no other handler notices.
    const timer = setInterval(() => this.#flush(), 1000);
    signal.addEventListener('abort', () => {
      clearInterval(timer);
      this.#controller.abort();
    });
  }

  get #isPaused() {
    return this.#isPausedByUser || this.#isHovered || window.scrollY > 8 || this.body.contains(document.activeElement);
  }

  toggle() {
    this.#isPausedByUser = !this.#isPausedByUser;
    this.button.textContent = this.#isPausedByUser ? 'Resume' : 'Pause';
    this.#flush();
  }

  /** @param {string} query Clears the list and tails this query */
  async follow(query) {
    this.#controller.abort();
    const controller = new AbortController();
    this.#controller = controller;
    this.#buffered = [];
    this.#arrivals = [];
    this.#seenIds.clear();
    this.#olderIds.clear();
    this.#position = '';
    this.#gaps = [];
    this.#warning = '';
    setChildren(this.gapBox);
    const fields = [...FIELDS, ...this.columns].map((field) => `"${field}"`).join(', ');
    this.#startTime = Date.now();
    setChildren(this.body);
    while (!controller.signal.aborted) {
      setChildren(this.errorBox);
      const attempt = new AbortController();
      try {
        const start = this.#position ? { resume_from: this.#position } : { start_offset: '30s' };
        const params = { query: `${query} | fields ${fields}`, markers: 1, ...start };
        for await (const line of streamLines('logsql/tail', params, { signal: controller.signal, post: true })) {
          if (line._tail?.position) this.#addMarker(line._tail);
          else this.#addRow(line);
        }
      } catch (failure) {
        const error = await findCause(failure, AbortSignal.any([controller.signal, attempt.signal]));
        if (controller.signal.aborted) return;
        const isBusy = error instanceof ApiError && error.status === 429;
        setChildren(this.errorBox, isBusy ? 'The server is busy. Retrying.' : errorNotice(error, () => location.reload()));
        if (error instanceof ApiError && error.status >= 400 && error.status < 500 && !isBusy) return;
      }
      // The connection ended. Reconnect shortly, since the server may be restarting.
      await new Promise((done) => setTimeout(done, 2000));
      attempt.abort();
    }
  }

  /** @param {Marker} marker Follows the rows of each round */
  #addMarker({ position, gap, warning }) {
    this.#position = position;
    if (this.#seenIds.size >= MIN_SEEN_IDS && BigInt(position) - this.#seenSince >= MIN_SEEN_NANOS) {
      this.#olderIds = this.#seenIds;
      this.#seenIds = new Set();
      this.#seenSince = BigInt(position);
    }
    if (!gap && (warning ?? '') === this.#warning) return;
    this.#warning = warning ?? '';
    if (gap) this.#addGap({ from: BigInt(gap.start), to: BigInt(gap.end), cause: gap.cause });
    setChildren(
      this.gapBox,
      this.#warning && make('div', {}, `Spans may be missing: ${this.#warning}.`),
      this.#gaps.map(({ from, to, cause }) =>
        make(
          'div',
          {},
          `Gap at ${formatRange({ from, to })}. Spans may be missing: ${cause}. `,
          make('a', { href: pageUrl('', { q: getParam('q'), from: toIso(from), to: toIso(to) }) }, 'Open in Explore'),
        ),
      ),
    );
  }

  /** Joins gaps that overlap, and the oldest two if there are too many. @param {{ from: bigint, to: bigint, cause: string }} gap */
  #addGap(gap) {
    const [latest] = this.#gaps;
    if (latest && gap.from <= latest.to) latest.to = gap.to;
    else this.#gaps.unshift(gap);
    const [oldest] = this.#gaps.splice(MAX_GAPS);
    const kept = this.#gaps.at(-1);
    if (oldest && kept) kept.from = oldest.from;
  }

  /** @param {Row} row */
  #addRow(row) {
    // The client and server spans of a call may share an ID.
    const id = `${row.trace_id} ${row.span_id} ${row.kind} ${row._time}`;
    const isKnown = this.#seenIds.has(id) || this.#olderIds.has(id);
    this.#seenIds.add(id);
    if (isKnown) return;
    const now = Date.now();
    const last = this.#arrivals.at(-1);
    // The initial backlog does not count toward the rate.
    if (now - this.#startTime < BACKLOG_MS) this.#arrivals = [];
    else if (last && now - last.at < 200) last.spans += 1;
    else this.#arrivals.push({ at: now, spans: 1 });
    this.#lagMs = now - toMs(parseTime(row._time ?? '') ?? 0n) - Number(row.duration ?? 0) / 1e6;
    this.#buffered.push(row);
    if (this.#buffered.length > 2 * MAX_ROWS) this.#buffered.splice(0, MAX_ROWS);
    if (this.#buffered.length === 1) requestAnimationFrame(() => this.#flush());
  }

  #flush() {
    if (!this.#isPaused && this.#buffered.length) {
      const rows = this.#buffered.splice(0).slice(-MAX_ROWS).reverse();
      this.body.prepend(...rows.map((row) => this.#row(row)));
      while (this.body.rows.length > MAX_ROWS) this.body.lastElementChild?.remove();
    }
    this.#drawHead();
  }

  #drawHead() {
    const since = Date.now() - RATE_WINDOW_SECONDS * 1000;
    while (this.#arrivals[0] && this.#arrivals[0].at < since) this.#arrivals.shift();
    const spans = this.#arrivals.reduce((sum, item) => sum + item.spans, 0);
    const seconds = Math.min(RATE_WINDOW_SECONDS, Math.max(1, (Date.now() - this.#startTime - BACKLOG_MS) / 1000));
    const waiting = this.#buffered.length;
    const state = this.#isPaused
      ? `Paused: ${waiting >= MAX_ROWS ? `more than ${count(MAX_ROWS)}` : count(waiting)} waiting`
      : this.body.rows.length
        ? ''
        : `Waiting for spans${getParam('env') && ` of the environment “${getParam('env')}”`}`;
    setChildren(
      this.stats,
      // Senders export in batches, so show a rate of zero only after a full window.
      (spans > 0 || seconds >= RATE_WINDOW_SECONDS) &&
        make('span', {}, make('b', {}, rate(spans / seconds)), make('span', { class: 'second' }, ' spans per second')),
      make('span', { class: this.#isPaused ? 'warning' : 'second' }, state),
      this.#lagMs > LAG_WARNING_MS &&
        spans > 0 &&
        make(
          'span',
          { class: 'warning' },
          `These spans ended ${duration(this.#lagMs * 1e6)} ago: the server is busy, or they were sent late`,
        ),
    );
  }

  /** @param {Row} row */
  #row(row) {
    const service = row[SERVICE] ?? '';
    const isFailed = row[OUTCOME] === 'failed';
    return make(
      'tr',
      {},
      make('td', { class: 'second start' }, formatClock(parseTime(row._time ?? '') ?? 0n, 3)),
      make(
        'td',
        { class: 'what cut' },
        make(
          'a',
          { class: 'whole', href: pageUrl(`trace/${row.trace_id}`, { span: row.span_id, from: null }) },
          operationLabel(service, row.name, { bold: true }),
        ),
      ),
      make('td', { class: 'n took' }, duration(row.duration ?? '0')),
      make(
        'td',
        { class: `message cut ${isFailed ? 'failed' : 'second'}` },
        isFailed ? [icon('fail'), row.status_message || 'failed'] : formatValue('kind', row.kind ?? ''),
      ),
      this.columns.map((field) => make('td', { class: 'cut column' }, formatValue(field, row[field] ?? ''))),
    );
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
