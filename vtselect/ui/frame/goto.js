// Go to: takes whatever is on the clipboard, or the name of a service or page. Offers what was opened last.

import { rows } from '../shared/api.js';
import { go, link } from '../shared/address.js';
import { place } from '../shared/colour.js';
import { beside, icon, make } from '../shared/dom.js';
import { SERVICE, is } from '../shared/logsql.js';
import { count } from '../shared/format.js';
import { Options } from '../shared/options.js';
import { fromMs, minute } from '../shared/time.js';
import { parse } from '../filter/parse.js';
import { spoken } from '../filter/spoken.js';
import { idsIn } from './ids.js';
import { opened } from './recent.js';

/** @typedef {import('../shared/dom.js').Child} Child */
/** @typedef {import('../shared/options.js').Option<string>} Target */
/** @typedef {import('./ids.js').Found} Found */

const PAGES = /** @type {const} */ ([
  ['Explore', ''],
  ['Services', 'services'],
  ['Map', 'map'],
  ['Live', 'live'],
  ['Usage', 'usage'],
  ['Retention', 'retention'],
  ['Status', 'status'],
]);

export function openGoto() {
  const life = new AbortController();
  const field = make('input', { 'aria-label': 'Go to', placeholder: 'Paste a trace ID, a log line or a link, or type a service name' });
  const dialog = make('dialog', {
    class: 'goto-dialog',
    'aria-label': 'Go to',
    onclose: () => {
      life.abort();
      dialog.remove();
    },
    onclick: (/** @type {Event} */ event) => event.target === dialog && dialog.close(),
  });
  /** @param {string} href */
  const open = (href) => {
    dialog.close();
    go(href);
  };
  const options = /** @type {Options<string>} */ (new Options(field, open, 'Results'));
  dialog.append(make('label', { class: 'field' }, icon('search'), field), options.list);
  const reader = new Reader(options, open, life.signal);
  field.addEventListener('input', () => void reader.read(field.value, false));
  field.addEventListener('keydown', (event) => {
    if (event.key === 'Enter' && !event.defaultPrevented) reader.openFirst();
    // The list is all that the dialog shows: both go at once.
    if (event.key === 'Escape' && !event.isComposing) dialog.close();
  });
  field.addEventListener('paste', (event) => {
    // A field keeps one line only: the text is read whole.
    const text = event.clipboardData?.getData('text') ?? '';
    if (idsIn(text).length === 0) return;
    event.preventDefault();
    field.value = text.replace(/\s+/g, ' ');
    void reader.read(text, true);
  });
  document.body.append(dialog);
  dialog.showModal();
  field.focus();
  void reader.read('', false);
}

/** Finds out what is meant by a text. */
class Reader {
  #turn = 0;
  /** The turn whose first target opens by itself. */
  #awaited = 0;

  /** @param {Options<string>} options @param {(href: string) => void} open @param {AbortSignal} signal */
  constructor(options, open, signal) {
    this.options = options;
    this.open = open;
    this.signal = signal;
  }

  /** Enter before anything was found: what is found first opens. */
  openFirst() {
    this.#awaited = this.#turn;
  }

  /** @param {string} text @param {boolean} pasted One id that was pasted opens at once */
  async read(text, pasted) {
    const turn = ++this.#turn;
    const ids = idsIn(text);
    if (ids.length === 0) return this.#names(text.trim().toLowerCase(), turn);
    const sure = ids.length === 1 && ids[0]?.trace ? ids[0] : null;
    if (sure && pasted) return this.open(toTrace(sure));
    if (sure) return this.#show([target(`Trace ${sure.trace}`, sure.span && `span ${sure.span}`, toTrace(sure))]);
    this.#show([], 'Looking up these IDs…');
    try {
      const found = await lookUp(ids, this.signal);
      if (turn !== this.#turn) return undefined;
      if (found.length === 1 && pasted && found[0]) return this.open(found[0].value);
      return this.#show(found, found.length ? '' : 'No trace or span found with this ID.');
    } catch (error) {
      if (turn === this.#turn && !this.signal.aborted)
        this.#show(
          ids.filter((id) => id.trace).map((id) => target(`Trace ${id.trace}`, '', toTrace(id))),
          String(error),
        );
    }
    return undefined;
  }

  /** @param {string} typed @param {number} turn */
  async #names(typed, turn) {
    const pages = PAGES.filter(([name]) => name.toLowerCase().startsWith(typed)).map(([name, to]) => ({
      ...target(name, '', link(to)),
      group: 'Pages',
    }));
    // What was shown for another text must not be taken for this one.
    const last = lastOpened(typed);
    this.#show(typed ? pages : [...last, ...pages], 'Loading services …');
    const known = await services().catch(() => []);
    if (turn !== this.#turn || this.signal.aborted) return;
    const rank = (/** @type {string} */ name) => name.toLowerCase().indexOf(typed);
    const matching = known
      .filter(({ name }) => rank(name) >= 0)
      .sort((a, b) => Math.sign(rank(a.name)) - Math.sign(rank(b.name)) || b.spans - a.spans)
      .slice(0, 12);
    const found = matching.map(({ name, spans }) => ({
      ...target(name, `${count(spans)} spans`, link('', { q: is(SERVICE, name) }), name),
      group: 'Services',
    }));
    const all = typed ? [...found, ...pages, ...last] : [...last, ...pages, ...found];
    this.#show(all, all.length ? '' : 'No service or page has this name, and it contains no ID.');
  }

  /** @param {Target[]} targets @param {string} [hint] */
  #show(targets, hint = '') {
    const [first] = targets;
    if (first && this.#awaited === this.#turn) return this.open(first.value);
    this.options.show(targets, { first: true, hint, keep: true });
  }
}

/** @param {string | Child[]} text @param {string} hint @param {string} href @param {string} [service] @returns {Target} */
function target(text, hint, href, service) {
  return { value: href, href, hint, text: [service !== undefined && make('span', { class: `mark s${place(service)}` }), text].flat() };
}

/** Traces and filters whose line has what is typed. @param {string} typed @returns {Target[]} */
function lastOpened(typed) {
  return opened().flatMap(({ kind, id, title, href, at }) => {
    const { parts, pipes } = parse(id);
    const text = kind === 'trace' ? title : [...parts.map(spoken), pipes].filter(Boolean).join(', ');
    const hint = `${kind === 'trace' ? `trace ${id.slice(0, 8)}` : 'filter'}, ${minute(fromMs(at))}`;
    return text.toLowerCase().includes(typed) ? [{ ...target(text, hint, href), group: 'Recently opened' }] : [];
  });
}

/** @param {Found} id */
const toTrace = (id) => link(`trace/${id.trace}`, { span: id.span, from: null });

/**
 * Which of several ids are stored, and what they are. Short ones are looked for as spans and as traces.
 * @param {Found[]} ids
 * @param {AbortSignal} signal
 * @returns {Promise<Target[]>}
 */
async function lookUp(ids, signal) {
  const traces = ids.flatMap((id) => [id.trace || id.span.padStart(32, '0')]);
  const spans = ids.filter((id) => !id.trace).map((id) => id.span);
  const query = `trace_id:in(${traces}) ${spans.length ? `or span_id:in(${spans})` : ''} | stats by (trace_id) count() spans, row_min(_time, name, "${SERVICE}", span_id) first`;
  const { rows: found } = await rows(query, { limit: 20 }, { signal });
  return found.map((row) => {
    const first = JSON.parse(row.first ?? '{}');
    const span = spans.includes(first.span_id) ? first.span_id : '';
    return target(
      beside(first[SERVICE] ?? '', first.name ?? ''),
      `${row.trace_id?.slice(0, 8)}…`,
      toTrace({ trace: row.trace_id ?? '', span }),
      first[SERVICE] ?? '',
    );
  });
}

/** @type {{ at: number, list: Promise<{ name: string, spans: number }[]> } | undefined} */
let kept;

/** Services of the last day, read once a minute. */
function services() {
  if (kept && Date.now() - kept.at < 60_000) return kept.list;
  const list = rows(`_time:1d | stats by ("${SERVICE}") count() spans`, {}).then(({ rows: found }) =>
    found.map((row) => ({ name: row[SERVICE] ?? '', spans: Number(row.spans) })).filter(({ name }) => name),
  );
  kept = { at: Date.now(), list };
  list.catch(() => {
    kept = undefined;
  });
  return list;
}
