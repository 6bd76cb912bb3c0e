// The "Go to" dialog: accepts any pasted text, or the name of a service or page, and lists recently opened items.

import { serverInfo } from '../shared/about.js';
import { queryRows } from '../shared/api.js';
import { navigate, pageUrl } from '../shared/address.js';
import { colorIndex } from '../shared/color.js';
import { isolatedNames, icon, make } from '../shared/dom.js';
import { SERVICE, fieldEquals } from '../shared/logsql.js';
import { count } from '../shared/format.js';
import { OptionList } from '../shared/options.js';
import { fromMs, formatMinute } from '../shared/time.js';
import { joinTerms, parseFilter } from '../filter/parse.js';
import { describeTerm } from '../filter/describe.js';
import { isTraceQl, withoutStrings } from '../filter/language.js';
import { keyLookup, lookUpTyped, mayHaveTrace } from '../filter/lookup.js';
import { isPastedObject } from '../filter/typed.js';
import { anyFieldContains } from '../filter/word.js';
import { extractIds, idsAsWritten } from './ids.js';
import { recentEntries } from './recent.js';
import { viewUrl } from './views.js';

/** @typedef {import('../shared/dom.js').Child} Child */
/** @typedef {import('../shared/options.js').Option<string>} Target */
/** @typedef {import('./ids.js').ExtractedId} ExtractedId */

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
  const lifetime = new AbortController();
  const field = make('input', {
    'aria-label': 'Go to',
    placeholder: 'Paste a trace ID, a log line, a link or TraceQL, or type a service name',
  });
  const dialog = make('dialog', {
    class: 'goto-dialog',
    'aria-label': 'Go to',
    onclose: () => {
      lifetime.abort();
      dialog.remove();
    },
    onclick: (/** @type {Event} */ event) => event.target === dialog && dialog.close(),
  });
  /** @param {string} href */
  const open = (href) => {
    dialog.close();
    navigate(href);
  };
  const options = /** @type {OptionList<string>} */ (new OptionList(field, open, 'Results'));
  dialog.append(make('label', { class: 'field' }, icon('search'), field), options.list);
  const resolver = new TargetResolver(options, open, lifetime.signal);
  field.addEventListener('input', () => void resolver.resolve(field.value, false));
  field.addEventListener('keydown', (event) => {
    if (event.key === 'Enter' && !event.defaultPrevented) resolver.openFirst();
    // The dialog contains only the list, so Escape closes both.
    if (event.key === 'Escape' && !event.isComposing) dialog.close();
  });
  field.addEventListener('paste', (event) => {
    // An input keeps only one line, so read the full text from the clipboard.
    const text = event.clipboardData?.getData('text') ?? '';
    if (extractIds(text).length === 0) return;
    event.preventDefault();
    field.value = text.replace(/\s+/g, ' ');
    void resolver.resolve(text, true);
  });
  document.body.append(dialog);
  dialog.showModal();
  field.focus();
  void resolver.resolve('', false);
}

/** Resolves the input to navigation targets. */
class TargetResolver {
  #requestId = 0;
  /** ID of the request whose first result opens automatically. */
  #autoOpenRequestId = 0;
  #lookUpKey = keyLookup();

  /** @param {OptionList<string>} options @param {(href: string) => void} open @param {AbortSignal} signal */
  constructor(options, open, signal) {
    this.options = options;
    this.open = open;
    this.signal = signal;
  }

  /** Handles Enter before there are results: the first result opens when it arrives. */
  openFirst() {
    this.#autoOpenRequestId = this.#requestId;
  }

  /** @param {string} text @param {boolean} pasted A single pasted ID opens immediately */
  async resolve(text, pasted) {
    const requestId = ++this.#requestId;
    if (isQuery(text)) return this.#show([target('Run this TraceQL query', '', pageUrl('', { q: text.trim() }))]);
    const ids = extractIds(text);
    if (ids.length === 0) return this.#searchNames(text.trim(), requestId);
    this.#show([], 'Looking up these IDs…');
    try {
      const found = await findTraces(ids, this.signal);
      if (requestId !== this.#requestId || this.signal.aborted) return undefined;
      const searches = idsAsWritten(text).map((id) => searchTarget(id, anyFieldContains(id)));
      const [only, ...others] = found.length > 0 ? found : searches;
      if (pasted && only && others.length === 0) return this.open(only.value);
      if (found.length > 0) return this.#show(found);
      // The trace's page explains why a trace may be missing.
      return this.#show([...searches, ...ids.filter((id) => id.trace).map(traceTarget)], 'No trace or span has this ID.');
    } catch (error) {
      if (requestId === this.#requestId && !this.signal.aborted) this.#show(ids.filter((id) => id.trace).map(traceTarget), String(error));
    }
    return undefined;
  }

  /** @param {string} text @param {number} requestId */
  async #searchNames(text, requestId) {
    const typed = text.toLowerCase();
    const pages = PAGES.filter(([name]) => name.toLowerCase().startsWith(typed)).map(([name, to]) => ({
      ...target(name, '', pageUrl(to)),
      group: 'Pages',
    }));
    // Replace the results for the previous input now, so that Enter cannot open one of them.
    const recent = recentTargets(typed);
    this.#show(typed ? pages : [...recent, ...pages], 'Loading services …');
    const [services, info] = await Promise.all([fetchServices().catch(() => []), serverInfo()]);
    if (requestId !== this.#requestId || this.signal.aborted) return;
    const rank = (/** @type {string} */ name) => name.toLowerCase().indexOf(typed);
    const matching = services
      .filter(({ name }) => rank(name) >= 0)
      .sort((a, b) => Math.sign(rank(a.name)) - Math.sign(rank(b.name)) || b.spans - a.spans)
      .slice(0, 12);
    const found = matching.map(({ name, spans }) => ({
      ...target(name, `${count(spans)} spans`, pageUrl('', { q: fieldEquals(SERVICE, name) }), name),
      group: 'Services',
    }));
    const views = info.views
      .filter(({ name }) => rank(name) >= 0)
      .map((view) => ({ ...target(view.name, '', viewUrl(view)), group: 'Named views' }));
    const all = typed ? [...found, ...pages, ...views, ...recent] : [...recent, ...pages, ...views, ...found];
    this.#show(all);
    if (!text || this.signal.aborted) return;
    const terms = await lookUpTyped(text, this.#lookUpKey);
    if (requestId === this.#requestId && !this.signal.aborted) this.#show([...all, searchTarget(text, joinTerms(terms))]);
  }

  /** @param {Target[]} targets @param {string} [hint] */
  #show(targets, hint = '') {
    const [first] = targets;
    if (first && this.#autoOpenRequestId === this.#requestId) {
      // Later results of this request must not open a second page.
      this.#requestId++;
      return this.open(first.value);
    }
    this.options.show(targets, { first: true, hint, keep: true });
  }
}

/** @param {string | Child[]} text @param {string} hint @param {string} href @param {string} [service] @returns {Target} */
function target(text, hint, href, service) {
  return { value: href, href, hint, text: [service !== undefined && make('span', { class: `mark s${colorIndex(service)}` }), text].flat() };
}

/** @param {string} text @param {string} filter LogsQL @returns {Target} */
const searchTarget = (text, filter) => ({ ...target(`Search spans for ${text}`, '', pageUrl('', { q: filter })), group: 'Search' });

/** Recently opened traces and filters that contain the typed text. @param {string} typed @returns {Target[]} */
function recentTargets(typed) {
  return recentEntries().flatMap(({ kind, id, title, href, at }) => {
    const { parts, pipes } = parseFilter(id);
    const filter = isTraceQl(id) ? id : [...parts.map(describeTerm), pipes].filter(Boolean).join(', ');
    const text = kind === 'trace' ? title : filter;
    const hint = `${kind === 'trace' ? `trace ${id.slice(0, 8)}` : 'filter'}, ${formatMinute(fromMs(at))}`;
    return text.toLowerCase().includes(typed) ? [{ ...target(text, hint, href), group: 'Recently opened' }] : [];
  });
}

/** A comparison of a scoped field, such as `span.order = ` or `trace:id = `. */
const SCOPED_COMPARISON = /[\s{(](span|resource|trace|link|event)?[.:][\w.]+\s*!?=/;

/** Log lines may also begin with a brace, and are pasted for their IDs. @param {string} text */
const isQuery = (text) =>
  isTraceQl(text) && !isPastedObject(text.trim()) && (extractIds(text).length === 0 || SCOPED_COMPARISON.test(withoutStrings(text)));

/** @param {ExtractedId} id */
const traceUrl = (id) => pageUrl(`trace/${id.trace}`, { span: id.span, from: null });

/** @param {ExtractedId} id */
const traceTarget = (id) => target(`Trace ${id.trace}`, id.span && `span ${id.span}`, traceUrl(id));

/** A single trace ID needs no name to choose by, so only its existence is checked. @param {ExtractedId[]} ids @param {AbortSignal} signal */
async function findTraces(ids, signal) {
  const [first] = ids;
  if (ids.length > 1 || !first?.trace) return lookUp(ids, signal);
  return (await mayHaveTrace(first.trace)) ? [traceTarget(first)] : [];
}

/**
 * Looks up which of the IDs are stored. Short IDs are tried as both span IDs and trace IDs.
 * @param {ExtractedId[]} ids
 * @param {AbortSignal} signal
 * @returns {Promise<Target[]>}
 */
async function lookUp(ids, signal) {
  const traces = ids.flatMap((id) => [id.trace || id.span.padStart(32, '0')]);
  const spans = ids.filter((id) => !id.trace).map((id) => id.span);
  const query = `trace_id:in(${traces}) ${spans.length ? `or span_id:in(${spans})` : ''} | stats by (trace_id) count() spans, row_min(_time, name, "${SERVICE}", span_id) first`;
  const { rows: found } = await queryRows(query, { limit: 20 }, { signal, auxiliary: true, allEnvironments: true });
  return found.map((row) => {
    const first = JSON.parse(row.first ?? '{}');
    const span = spans.includes(first.span_id) ? first.span_id : '';
    return target(
      isolatedNames(first[SERVICE] ?? '', first.name ?? ''),
      `${row.trace_id?.slice(0, 8)}…`,
      traceUrl({ trace: row.trace_id ?? '', span }),
      first[SERVICE] ?? '',
    );
  });
}

/** @type {{ at: number, list: Promise<{ name: string, spans: number }[]> } | undefined} */
let serviceCache;

/** Services of the last day, cached for a minute. */
function fetchServices() {
  if (serviceCache && Date.now() - serviceCache.at < 60_000) return serviceCache.list;
  const list = queryRows(`_time:1d | stats by ("${SERVICE}") count() spans`, {}, { allEnvironments: true }).then(({ rows: found }) =>
    found.map((row) => ({ name: row[SERVICE] ?? '', spans: Number(row.spans) })).filter(({ name }) => name),
  );
  serviceCache = { at: Date.now(), list };
  list.catch(() => {
    serviceCache = undefined;
  });
  return list;
}
