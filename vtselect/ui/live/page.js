// The Live page: spans as they arrive, newest first. It pauses while the user scrolls or hovers over a row, and counts the buffered spans.

import { getParam, pageUrl, decodeList, onUrlChange } from '../shared/address.js';
import { ApiError } from '../shared/api.js';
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
import { Tail } from './tail.js';

/** @typedef {import('../shared/types.js').PageContext} PageContext */
/** @typedef {import('./tail.js').Row} Row */
/**
 * @typedef {object} Feed
 * @property {Tail} tail
 * @property {Row[]} shown Newest first
 * @property {Row[]} buffered Spans received while paused, oldest first
 * @property {boolean} isPausedByUser
 */

const MAX_ROWS = 1000;
/** The rate is averaged over this many seconds. */
const RATE_WINDOW_SECONDS = 10;
/** Spans received this soon after the request were already stored before it. */
const BACKLOG_MS = 1000;
/** Spans that arrive later than this indicate a delay. */
const LAG_WARNING_MS = 10_000;
/** The server sends a marker every second. A connection that is silent for this long may be broken. */
const SILENCE_WARNING_MS = 15_000;
const FIELDS = ['_time', 'trace_id', 'span_id', SERVICE, 'name', 'kind', 'duration', OUTCOME, 'status_message'];

/** Kept when the page closes, so that Back restores the list and the spans that arrived meanwhile. @type {Feed} */
let feed = emptyFeed('');

/** @param {string} query @returns {Feed} */
function emptyFeed(query) {
  return { tail: new Tail(query), shown: [], buffered: [], isPausedByUser: false };
}

const activeFilter = () => joinTerms(currentFilter().parts) || '*';

/** @param {HTMLElement} root @param {PageContext} page */
export function open(root, { signal }) {
  document.title = 'Live';
  const scope = () => ({
    query: activeFilter(),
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
    const query = activeFilter();
    if (query === activeQuery) return;
    activeQuery = query;
    list.follow(query);
  };
  follow();
  onUrlChange(follow, signal);
  onTimeZoneChange(() => list.redraw(), signal);
}

class LiveList {
  /** @type {{ at: number, spans: number }[]} */
  #arrivals = [];
  #startTime = 0;
  #controller = new AbortController();
  #isHovered = false;
  #lagMs = 0;
  #lastMarkerAt = 0;
  #drawnGaps = '';

  /** @param {AbortSignal} signal */
  constructor(signal) {
    this.stats = make('div', { class: 'live-facts' });
    this.errorBox = make('div', { class: 'live-failed' });
    this.gapBox = make('div', { class: 'live-failed warning live-gaps' });
    // Created once: only the statistics next to it are redrawn every second.
    this.button = button('Pause', () => this.toggle());
    const getQuery = async () => {
      const query = activeFilter();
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
    return feed.isPausedByUser || this.#isHovered || window.scrollY > 8 || this.body.contains(document.activeElement);
  }

  toggle() {
    feed.isPausedByUser = !feed.isPausedByUser;
    this.#flush();
  }

  /** @param {string} filter Continues the list if it is of this filter, and otherwise clears it */
  follow(filter) {
    const query = `${filter} | fields ${[...FIELDS, ...this.columns].map((field) => JSON.stringify(field)).join(', ')}`;
    if (query !== feed.tail.query) feed = emptyFeed(query);
    this.#controller.abort();
    this.#controller = new AbortController();
    this.#arrivals = [];
    this.#startTime = Date.now();
    this.#lastMarkerAt = Date.now();
    setChildren(this.errorBox);
    this.redraw();
    void feed.tail.follow(
      { onRow: (row) => this.#addRow(row), onMarker: () => this.#confirmConnection(), onError: (error) => this.#showError(error) },
      this.#controller.signal,
    );
  }

  redraw() {
    setChildren(
      this.body,
      feed.shown.map((row) => this.#row(row)),
    );
    this.#drawGaps();
    this.#drawHead();
  }

  #confirmConnection() {
    this.#lastMarkerAt = Date.now();
    setChildren(this.errorBox);
    // A redraw would take the focus from a link.
    if (gapsKey(feed.tail) !== this.#drawnGaps) this.#drawGaps();
  }

  /** @param {unknown} error */
  #showError(error) {
    const isBusy = error instanceof ApiError && error.status === 429;
    setChildren(this.errorBox, isBusy ? 'The server is busy. Retrying.' : errorNotice(error, () => this.follow(activeFilter())));
  }

  #drawGaps() {
    const { gaps, warning } = feed.tail;
    this.#drawnGaps = gapsKey(feed.tail);
    setChildren(
      this.gapBox,
      warning && make('div', {}, `Spans may be missing: ${warning}.`),
      gaps.map(({ from, to, cause }) =>
        make(
          'div',
          {},
          `Gap at ${formatRange({ from, to })}. Spans may be missing: ${cause}. `,
          make('a', { href: pageUrl('', { q: getParam('q'), of: 'spans', from: toIso(from), to: toIso(to) }) }, 'Open in Explore'),
        ),
      ),
    );
  }

  /** @param {Row} row */
  #addRow(row) {
    const now = Date.now();
    const last = this.#arrivals.at(-1);
    // The initial backlog does not count toward the rate.
    if (now - this.#startTime < BACKLOG_MS) this.#arrivals = [];
    else if (last && now - last.at < 200) last.spans += 1;
    else this.#arrivals.push({ at: now, spans: 1 });
    this.#lagMs = now - toMs(parseTime(row._time ?? '') ?? 0n) - Number(row.duration ?? 0) / 1e6;
    feed.buffered.push(row);
    if (feed.buffered.length > 2 * MAX_ROWS) feed.buffered.splice(0, MAX_ROWS);
    if (feed.buffered.length === 1) requestAnimationFrame(() => this.#controller.signal.aborted || this.#flush());
  }

  #flush() {
    if (!this.#isPaused && feed.buffered.length) {
      const rows = feed.buffered.splice(0).slice(-MAX_ROWS).reverse();
      this.body.prepend(...rows.map((row) => this.#row(row)));
      feed.shown = [...rows, ...feed.shown].slice(0, MAX_ROWS);
      while (this.body.rows.length > MAX_ROWS) this.body.lastElementChild?.remove();
    }
    this.#drawHead();
  }

  #drawHead() {
    const since = Date.now() - RATE_WINDOW_SECONDS * 1000;
    while (this.#arrivals[0] && this.#arrivals[0].at < since) this.#arrivals.shift();
    const spans = this.#arrivals.reduce((sum, item) => sum + item.spans, 0);
    const seconds = Math.min(RATE_WINDOW_SECONDS, Math.max(1, (Date.now() - this.#startTime - BACKLOG_MS) / 1000));
    const silenceMs = Date.now() - this.#lastMarkerAt;
    const waiting = feed.buffered.length;
    const state = this.#isPaused
      ? `Paused: ${waiting >= MAX_ROWS ? `more than ${count(MAX_ROWS)}` : count(waiting)} waiting`
      : this.body.rows.length
        ? ''
        : `Waiting for spans${getParam('env') && ` of the environment “${getParam('env')}”`}`;
    const action = feed.isPausedByUser ? 'Resume' : 'Pause';
    if (this.button.textContent !== action) this.button.textContent = action;
    setChildren(
      this.stats,
      // Senders export in batches, so show a rate of zero only after a full window.
      (spans > 0 || seconds >= RATE_WINDOW_SECONDS) &&
        make('span', {}, make('b', {}, rate(spans / seconds)), make('span', { class: 'second' }, ' spans per second')),
      make('span', { class: this.#isPaused ? 'warning' : 'second' }, state),
      silenceMs > SILENCE_WARNING_MS &&
        !this.errorBox.hasChildNodes() &&
        make('span', { class: 'warning' }, `The server has not responded for ${duration(silenceMs * 1e6)}`),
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

/** Changes whenever the gaps or the warning do. @param {Tail} tail */
const gapsKey = ({ gaps, warning }) => `${gaps[0]?.to} ${warning}`;
