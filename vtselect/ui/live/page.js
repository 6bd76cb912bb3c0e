// Live: spans as they come, newest on top. It pauses while one scrolls or points at a row, and counts what waits.

import { get, link, several, watch } from '../shared/address.js';
import { ApiError, lines } from '../shared/api.js';
import { place } from '../shared/colour.js';
import { fill, icon, make } from '../shared/dom.js';
import { count, duration, rate } from '../shared/format.js';
import { bind } from '../shared/keys.js';
import { SERVICE } from '../shared/logsql.js';
import { button, failure } from '../shared/notice.js';
import { walkRows } from '../shared/rows.js';
import { onClock } from '../shared/settings.js';
import { clock, fromMs, moment, range, toMs } from '../shared/time.js';
import { copyQuery } from '../shared/copy_query.js';
import { table } from '../shared/table.js';
import { filter, filterBar } from '../filter/bar.js';
import { join } from '../filter/parse.js';
import { label, shownValue } from '../filter/fields.js';

/** @typedef {import('../shared/types.js').Page} Page */
/** @typedef {Record<string, string>} Row */

const MOST = 1000;
/** At least all that is listed or waits. */
const REMEMBERED = 10 * MOST;
/** The rate is that of so many seconds. */
const RATE_OVER = 10;
/** So long after the question, answers are of spans that were there before it. */
const BEFORE = 1000;
/** Spans that come later than that after their start say that something is slow. */
const LATE = 10_000;
const FIELDS = ['_time', 'trace_id', 'span_id', SERVICE, 'name', 'kind', 'duration', 'status_code', 'status_message'];

/** @param {HTMLElement} root @param {Page} page */
export function open(root, { signal }) {
  document.title = 'Live';
  const within = () => ({
    query: join(filter().parts) || '*',
    range: { from: fromMs(Date.now() - 3_600_000), to: fromMs(Date.now()), last: '1h' },
  });
  const list = new LiveList(signal);
  fill(root, make('div', { class: 'line filter-line' }, filterBar({ within, hint: 'Filter spans' }, signal)), list.head, list.table);
  walkRows(list.table, 'a.whole', signal);
  bind('Live', [{ keys: ' ', does: 'Pause or resume', run: () => list.toggle() }], signal);
  let asked = '\n';
  const follow = () => {
    const now = join(filter().parts) || '*';
    if (now === asked) return;
    asked = now;
    void list.follow(now);
  };
  follow();
  watch(follow, signal);
  onClock(() => void list.follow(asked), signal);
}

class LiveList {
  /** @type {Row[]} What came while it was paused */
  #waiting = [];
  /** @type {{ at: number, spans: number }[]} */
  #came = [];
  #began = 0;
  #asked = new AbortController();
  #isHeld = false;
  #isPointed = false;
  #late = 0;
  /** Ids of the last spans: after a lost connection some come again. @type {Set<string>} */
  #known = new Set();

  /** @param {AbortSignal} signal */
  constructor(signal) {
    this.signal = signal;
    this.facts = make('div', { class: 'live-facts' });
    this.trouble = make('div', { class: 'live-failed' });
    // Made once: only the facts beside it are drawn anew each second.
    this.button = button('Pause', () => this.toggle());
    const taken = async () => {
      const query = join(filter().parts) || '*';
      return { query, asked: { filter: query, typed: query, range: range() } };
    };
    this.head = make(
      'div',
      { class: 'line live-head' },
      this.facts,
      make('span', { class: 'push' }),
      copyQuery(taken),
      this.button,
      this.trouble,
    );
    this.body = make('tbody', {});
    this.columns = several(get('columns'));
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
          ...this.columns.map((field) => [label(field), 'column']),
        ],
        [this.body],
      ),
    );
    this.table.addEventListener('pointerover', () => {
      this.#isPointed = true;
      this.#drawHead();
    });
    this.table.addEventListener('pointerleave', () => {
      this.#isPointed = false;
      this.#flush();
    });
    window.addEventListener('scroll', () => this.#flush(), { signal });
    // Also ends a pause that nothing else does: the keys have left a row.
    const tick = setInterval(() => this.#flush(), 1000);
    signal.addEventListener('abort', () => {
      clearInterval(tick);
      this.#asked.abort();
    });
  }

  get #isPaused() {
    return this.#isHeld || this.#isPointed || window.scrollY > 8 || this.body.contains(document.activeElement);
  }

  toggle() {
    this.#isHeld = !this.#isHeld;
    this.button.textContent = this.#isHeld ? 'Resume' : 'Pause';
    this.#flush();
  }

  /** @param {string} query Begins anew with what comes for it */
  async follow(query) {
    this.#asked.abort();
    const asked = new AbortController();
    this.#asked = asked;
    this.#waiting = [];
    this.#came = [];
    this.#known.clear();
    this.#began = Date.now();
    fill(this.body);
    while (!asked.signal.aborted) {
      fill(this.trouble);
      try {
        for await (const row of lines(
          'logsql/tail',
          { query: `${query} | fields ${[...FIELDS, ...this.columns].map((field) => `"${field}"`).join(', ')}`, start_offset: '30s' },
          { signal: asked.signal, post: true },
        ))
          this.#take(row);
      } catch (error) {
        if (asked.signal.aborted) return;
        const isBusy = error instanceof ApiError && error.status === 429;
        fill(this.trouble, isBusy ? 'The server is busy. Retrying.' : failure(error, () => location.reload()));
        if (error instanceof ApiError && error.status >= 400 && error.status < 500 && !isBusy) return;
      }
      // The connection ended: a server that restarts is back soon.
      await new Promise((done) => setTimeout(done, 2000));
    }
  }

  /** @param {Row} row */
  #take(row) {
    // Both ends of a call may have the same id.
    const id = `${row.trace_id} ${row.span_id} ${row.kind}`;
    if (this.#known.has(id)) return;
    this.#known.add(id);
    for (const oldest of this.#known) {
      if (this.#known.size <= REMEMBERED) break;
      this.#known.delete(oldest);
    }
    const now = Date.now();
    const last = this.#came.at(-1);
    // First comes what there was before.
    if (now - this.#began < BEFORE) this.#came = [];
    else if (last && now - last.at < 200) last.spans += 1;
    else this.#came.push({ at: now, spans: 1 });
    this.#late = now - toMs(moment(row._time ?? '') ?? 0n) - Number(row.duration ?? 0) / 1e6;
    this.#waiting.push(row);
    if (this.#waiting.length > 2 * MOST) this.#waiting.splice(0, MOST);
    if (this.#waiting.length === 1) requestAnimationFrame(() => this.#flush());
  }

  #flush() {
    if (!this.#isPaused && this.#waiting.length) {
      const rows = this.#waiting.splice(0).slice(-MOST).reverse();
      this.body.prepend(...rows.map((row) => this.#row(row)));
      while (this.body.rows.length > MOST) this.body.lastElementChild?.remove();
    }
    this.#drawHead();
  }

  #drawHead() {
    const since = Date.now() - RATE_OVER * 1000;
    while (this.#came[0] && this.#came[0].at < since) this.#came.shift();
    const spans = this.#came.reduce((sum, one) => sum + one.spans, 0);
    const seconds = Math.min(RATE_OVER, Math.max(1, (Date.now() - this.#began - BEFORE) / 1000));
    const waiting = this.#waiting.length;
    const state = this.#isPaused
      ? `Paused: ${waiting >= MOST ? `more than ${count(MOST)}` : count(waiting)} waiting`
      : this.body.rows.length
        ? ''
        : 'Waiting for spans';
    fill(
      this.facts,
      // Senders pause between their batches: that none has come yet does not say that none comes.
      (spans > 0 || seconds >= RATE_OVER) &&
        make('span', {}, make('b', {}, rate(spans / seconds)), make('span', { class: 'second' }, ' spans per second')),
      make('span', { class: this.#isPaused ? 'warning' : 'second' }, state),
      this.#late > LATE &&
        spans > 0 &&
        make(
          'span',
          { class: 'warning' },
          `These spans ended ${duration(this.#late * 1e6)} ago: the server is busy, or they were sent late`,
        ),
    );
  }

  /** @param {Row} row */
  #row(row) {
    const service = row[SERVICE] ?? '';
    const isFailed = row.status_code === '2';
    return make(
      'tr',
      {},
      make('td', { class: 'second start' }, clock(moment(row._time ?? '') ?? 0n, 3)),
      make(
        'td',
        { class: 'what cut' },
        make(
          'a',
          { class: 'whole', href: link(`trace/${row.trace_id}`, { span: row.span_id, from: null }) },
          make('span', { class: `mark s${place(service)}` }),
          make('span', { class: 'second' }, service),
          ' ',
          make('b', {}, row.name ?? ''),
        ),
      ),
      make('td', { class: 'n took' }, duration(row.duration ?? '0')),
      make(
        'td',
        { class: `message cut ${isFailed ? 'failed' : 'second'}` },
        isFailed ? [icon('fail'), row.status_message || 'failed'] : shownValue('kind', row.kind ?? ''),
      ),
      this.columns.map((field) => make('td', { class: 'cut column' }, shownValue(field, row[field] ?? ''))),
    );
  }
}
