// The Traces tab: newest or slowest first, with the services and the matching span of each trace.

import { setParams, getParam, pageUrl, encodeList, decodeList } from '../shared/address.js';
import { colorIndexes } from '../shared/color.js';
import { setChildren, icon, make, requireElement } from '../shared/dom.js';
import { count, pluralize, duration, bidiIsolate } from '../shared/format.js';
import { operationLabel } from '../shared/names.js';
import { button } from '../shared/notice.js';
import { drawAfterPopups } from '../shared/popup.js';
import { bindRowKeys } from '../shared/rows.js';
import { announce } from '../shared/toast.js';
import { formatDateTime, formatZone, toIso } from '../shared/time.js';
import { currentFilter } from '../filter/bar.js';
import { editableText } from '../filter/field.js';
import { searchedText } from '../filter/searched.js';
import { fieldPicker } from '../filter/field_picker.js';
import { fieldLabel, formatValue } from '../filter/fields.js';
import { copyQueryButton } from '../shared/copy_query.js';
import { tableHead } from '../shared/table.js';
import { emptyState } from './empty_state.js';
import { countTraces, describeTraceCount, listFilter } from './query.js';
import { TraceScan } from './scan.js';
import { ScanPanel } from './scan_panel.js';
import { otherTimesNote, valuesNote } from './search_notes.js';
import { PAGE_SIZE, logsQlSearch, matchDuration, traceDuration } from './trace_search.js';
import { downloadButton } from '../shared/download.js';

/** @typedef {import('./query.js').ExploreQuery} ExploreQuery */
/** @typedef {import('./types.js').ListedTrace} ListedTrace */
/** @typedef {import('./trace_search.js').FoundTrace} FoundTrace */

/** The duration of the whole trace is shown if it exceeds that of the matching span by this factor. */
const LONG_TRACE_FACTOR = 1.5;

/**
 * @param {HTMLElement} root
 * @param {AbortSignal} signal
 * @param {import('./scan_panel.js').ScanListener} onScan
 * @returns {(query: ExploreQuery) => void}
 */
export function tab(root, signal, onScan) {
  const head = make('div', { class: 'tab-line' });
  const element = make('div', {});
  const notes = { values: make('div', {}), otherTimes: make('div', {}) };
  setChildren(root, notes.values, notes.otherTimes, head, element);
  bindRowKeys(element, 'a.whole', signal);
  let lifetime = new AbortController();
  let shownFilter = '';
  return (query) => {
    // A refresh keeps the notes until it has new ones, so that the rows do not jump.
    if (query.typed !== shownFilter) for (const note of Object.values(notes)) setChildren(note);
    shownFilter = query.typed;
    lifetime.abort();
    lifetime = new AbortController();
    const listSignal = AbortSignal.any([signal, lifetime.signal]);
    const list = new TraceList(head, notes, query, listSignal);
    new ScanPanel(element, list.scan, {
      signal: listSignal,
      draw: (body, { isSlow }) => list.draw(body, isSlow),
      onScan,
    });
  };
}

/** The sort order and columns selected in the URL. @param {ExploreQuery} query */
function listOptions(query) {
  const order = getParam('sort') || (query.select?.kind === 'slowest' ? 'slowest' : 'newest');
  return { order, columns: decodeList(getParam('columns')) };
}

class TraceList {
  /** @type {Set<string>} Traces selected for comparison */
  #checked = new Set();
  /** @type {Map<string, HTMLElement>} By trace ID. Rows are reused, so that they keep their focus and their checkbox */
  #rows = new Map();
  #tableBody = make('tbody', {});
  #total = 0;
  #hasNotes = false;
  /** @type {AbortController | undefined} */
  #countRequest;

  /**
   * @param {HTMLElement} head
   * @param {{ values: HTMLElement, otherTimes: HTMLElement }} notes
   * @param {ExploreQuery} query
   * @param {AbortSignal} signal
   */
  constructor(head, notes, query, signal) {
    this.head = head;
    this.notes = notes;
    const search = currentFilter().parts.findLast(searchedText);
    /** The text for Find in an opened trace. */
    this.find = search && editableText(search);
    this.query = query;
    this.signal = signal;
    this.options = listOptions(query);
    this.scan = new TraceScan(logsQlSearch(query, this.options));
  }

  /** @param {HTMLElement} body @param {boolean} isSlow True if the search has to scan */
  draw(body, isSlow) {
    const { traces, isDone, hasAll, partial } = this.scan;
    if (isDone) announce(partial && traces.length === 0 ? '' : pluralize(traces.length, 'trace'));
    if (traces.length === 0) {
      for (const note of Object.values(this.notes)) setChildren(note);
      this.#drawHead();
      setChildren(body, isDone && emptyState(this.query, this.signal, partial));
      return;
    }
    if (!body.contains(this.#tableBody)) {
      const style = { '--columns': this.options.columns.length };
      setChildren(body, make('div', { class: 'scroll' }, make('table', { class: 'traces', style }, this.#header(), this.#tableBody)));
    }
    this.#drawRows(this.options.order === 'newest' ? sortPagesByStart(traces) : traces);
    this.#drawHead();
    if (isDone && !this.#hasNotes) this.#loadNotes();
    // The count would repeat the scan, without progress.
    if (isSlow) this.#countRequest?.abort();
    else if (isDone && !hasAll && !this.#countRequest) void this.#count();
  }

  /** The notes are requested after the list, so that they do not delay it. */
  #loadNotes() {
    this.#hasNotes = true;
    const { query, signal, notes } = this;
    const showIn = (/** @type {HTMLElement} */ element) => (/** @type {HTMLElement | null} */ note) =>
      signal.aborted || setChildren(element, note);
    void valuesNote(query, signal).then(showIn(notes.values));
    const listed = this.scan.traces.map((trace) => trace.trace_id);
    // Only a short list looks like the whole answer.
    if (this.scan.hasAll) void otherTimesNote(query, listed, signal).then(showIn(notes.otherTimes));
    else setChildren(notes.otherTimes);
  }

  /** Fetches the total separately, so that the list need not wait for it. */
  async #count() {
    this.#countRequest = new AbortController();
    const signal = AbortSignal.any([this.signal, this.#countRequest.signal]);
    try {
      this.#total = await countTraces(await listFilter(this.query), this.query, signal);
      if (!signal.aborted) this.#drawHead();
    } catch {
      // The list works without the total.
    }
  }

  /** @param {FoundTrace[]} traces */
  #drawRows(traces) {
    const listed = new Set(traces.map((trace) => trace.trace_id));
    for (const [id, row] of this.#rows) {
      if (listed.has(id)) continue;
      row.remove();
      this.#rows.delete(id);
      this.#checked.delete(id);
    }
    const longest = Math.max(...traces.map(matchDuration), 1);
    let next = this.#tableBody.firstElementChild;
    for (const trace of traces) {
      const row = this.#rows.get(trace.trace_id) ?? this.#row(trace);
      this.#rows.set(trace.trace_id, row);
      requireElement(row, '.length', HTMLElement).style.width = `${(matchDuration(trace) / longest) * 100}%`;
      if (row === next) next = row.nextElementSibling;
      else this.#tableBody.insertBefore(row, next);
    }
  }

  #drawHead() {
    drawAfterPopups(this.head, () => setChildren(this.head, this.scan.traces.length > 0 && this.#headContent()));
  }

  #headContent() {
    const [a, b] = [...this.#checked];
    const shown = this.#rows.size;
    return [
      make(
        'span',
        { class: 'second' },
        this.#total > shown ? `${count(shown)} of ${describeTraceCount(this.#total)}` : pluralize(shown, 'trace'),
      ),
      this.query.only &&
        make(
          'button',
          { type: 'button', class: 'quiet', onclick: () => setParams({ only: null }) },
          make('span', { class: 'mono cut' }, this.query.only),
          icon('close'),
        ),
      this.query.select && button('Include unselected traces', () => setParams({ select: null, only: null }), 'quiet act'),
      b
        ? make('a', { class: 'button', href: pageUrl('compare', { a, b }) }, 'Compare')
        : a && make('span', { class: 'second' }, 'Select a second trace to compare'),
      make('span', { class: 'push' }),
      downloadButton('traces', () => this.scan.traces.map(downloadRow)),
      copyQueryButton(async () => ({ query: await listFilter(this.query), scope: this.query })),
    ];
  }

  #header() {
    const { order, columns } = this.options;
    /** @param {string} kind @param {string} text @param {string} className */
    const sortableHeader = (kind, text, className) =>
      make(
        'th',
        { class: className, 'aria-sort': order === kind ? 'descending' : null },
        make('button', { type: 'button', onclick: () => setParams({ sort: kind }) }, text, order === kind && icon('down')),
      );
    const add = fieldPicker(
      make('button', { type: 'button', class: 'act', 'aria-label': 'Add a column' }, icon('plus'), ' Column'),
      () => ({ query: this.query.filter, range: this.query.range }),
      (field) => setParams({ columns: encodeList([...new Set([...columns, field])]) }),
    );
    return tableHead([
      make('th', { class: 'tick' }, make('span', { class: 'unseen' }, 'Compare')),
      sortableHeader('newest', `Start ${formatZone(this.query.range.to)}`, 'start'),
      ['Trace', 'what'],
      sortableHeader('slowest', 'Duration', 'n took'),
      ['', 'bar-cell'],
      ['Spans', 'n spans'],
      make('th', { class: 'n failed' }, make('span', { class: 'second' }, 'Failed')),
      ['Services', 'services'],
      ...columns.map((field) =>
        make(
          'th',
          { class: 'column' },
          fieldLabel(field),
          ' ',
          make(
            'button',
            {
              type: 'button',
              'aria-label': `Remove the column ${fieldLabel(field)}`,
              onclick: () => setParams({ columns: encodeList(columns.filter((column) => column !== field)) }),
            },
            icon('close'),
          ),
        ),
      ),
      make('th', { class: 'add' }, add),
    ]);
  }

  /** @param {FoundTrace} trace */
  #row(trace) {
    const start = BigInt(trace.start);
    const elapsed = matchDuration(trace);
    const colors = colorIndexes(trace.services.map((service) => service.name));
    const root = trace.root ?? { service: trace.match?.service ?? '', name: 'root span missing' };
    const other = trace.match && !(trace.match.service === root.service && trace.match.name === root.name) ? trace.match : null;
    const routed = other ? undefined : trace.routed;
    const inner = other ?? routed;
    const checkbox = make('input', {
      type: 'checkbox',
      'aria-label': `Compare ${root.name}`,
      onchange: () => this.#onCheck(trace.trace_id, checkbox),
    });
    return make(
      'tr',
      {},
      make('td', { class: 'tick' }, checkbox),
      make('td', { class: 'start second' }, formatDateTime(start, 3)),
      make(
        'td',
        { class: 'what cut' },
        make(
          'div',
          { class: 'trace-name' },
          make(
            'a',
            // Without a span, the trace opens at its anomaly.
            { class: 'whole', href: pageUrl(`trace/${trace.trace_id}`, { span: other?.span_id, find: this.find, from: null }) },
            operationLabel(root.service, root.name, { bold: !routed }),
            inner && [
              ' ',
              make('span', { class: 'second' }, '›'),
              ' ',
              operationLabel(inner.service, inner.name, { bold: Boolean(routed) }),
            ],
          ),
          traceDuration(trace) > LONG_TRACE_FACTOR * elapsed &&
            make('span', { class: 'second small' }, ` · whole trace ${duration(traceDuration(trace))}`),
        ),
      ),
      make('td', { class: 'n took' }, duration(elapsed)),
      make('td', { class: 'bar-cell' }, make('i', { class: 'length' })),
      make('td', { class: 'n second spans' }, count(trace.spans)),
      make('td', { class: 'n failed' }, trace.failed > 0 && [icon('fail'), count(trace.failed)]),
      make('td', { class: 'services' }, serviceBar(trace, colors)),
      this.options.columns.map((field) => make('td', { class: 'cut column' }, formatValue(field, trace.match?.columns[field] ?? ''))),
      make('td', {}),
    );
  }

  /** @param {string} id @param {HTMLInputElement} checkbox */
  #onCheck(id, checkbox) {
    if (!checkbox.checked) this.#checked.delete(id);
    else if (this.#checked.size < 2) this.#checked.add(id);
    else checkbox.checked = false;
    this.#drawHead();
  }
}

/**
 * The server sorts by the last matching span, but the list shows trace start times. Sorting each page keeps the earlier pages in place.
 * @param {FoundTrace[]} traces
 */
function sortPagesByStart(traces) {
  const sorted = [];
  for (let first = 0; first < traces.length; first += PAGE_SIZE)
    sorted.push(...traces.slice(first, first + PAGE_SIZE).sort((a, b) => Number(BigInt(b.start) - BigInt(a.start))));
  return sorted;
}

/** @param {ListedTrace} trace */
function downloadRow(trace) {
  return {
    trace_id: trace.trace_id,
    start: toIso(BigInt(trace.start)),
    root_service: trace.root?.service,
    root_name: trace.root?.name,
    duration_ns: traceDuration(trace),
    spans: trace.spans,
    failed_spans: trace.failed,
    match_service: trace.match?.service,
    match_name: trace.match?.name,
    match_duration_ns: trace.match?.duration,
    ...trace.match?.columns,
  };
}

/** A bar with one segment per service, sized by span count. @param {ListedTrace} trace @param {Map<string, number>} colors */
function serviceBar(trace, colors) {
  const names = trace.services.map(({ name, spans }) => `${bidiIsolate(name)} ${spans}`).join(', ');
  return make(
    'span',
    { class: 'strip', title: names },
    make(
      'span',
      { class: 'parts', 'aria-hidden': 'true' },
      trace.services.map(({ name, spans }) => make('i', { class: `s${colors.get(name) ?? 0}`, style: { 'flex-grow': Math.sqrt(spans) } })),
    ),
    make('span', { class: 'second small' }, pluralize(trace.services.length, 'service')),
  );
}
