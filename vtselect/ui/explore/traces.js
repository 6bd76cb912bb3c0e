// The tab Traces: newest or slowest first, with the services of each and what matched.

import { json } from '../shared/api.js';
import { change, get, link, listed, several } from '../shared/address.js';
import { places } from '../shared/colour.js';
import { beside, fill, icon, make } from '../shared/dom.js';
import { count, counted, duration, isolated } from '../shared/format.js';
import { button } from '../shared/notice.js';
import { Part } from '../shared/part.js';
import { walkRows } from '../shared/rows.js';
import { announce } from '../shared/say.js';
import { times, when, zone } from '../shared/time.js';
import { fieldPicker } from '../filter/field_picker.js';
import { label, shownValue } from '../filter/fields.js';
import { copyQuery } from '../shared/copy_query.js';
import { titles } from '../shared/table.js';
import { nothing } from './nothing.js';
import { countTraces, describeTraceCount, narrowed } from './question.js';

/** @typedef {import('./question.js').Question} Question */
/** @typedef {import('./types.js').ListedTrace} Listed */
/** @typedef {{ traces: Listed[], more: boolean, next: string | null, partial: boolean }} Page */

const AT_ONCE = 50;
/** A whole trace that takes so many times as long as the span that matched is said to. */
const LONGER = 1.5;

/** What the span took that gave the trace its place: the server sorts by that. @param {Listed} one */
const took = (one) => one.match?.duration ?? whole(one);
/** @param {Listed} one */
const whole = (one) => Number(BigInt(one.end) - BigInt(one.start));

/** @param {HTMLElement} root @param {AbortSignal} signal @returns {(asked: Question) => void} */
export function tab(root, signal) {
  const head = make('div', { class: 'tab-line' });
  const list = new Part(make('div', {}), signal);
  fill(root, head, list.element);
  walkRows(list.element, 'a.whole', signal);
  return (asked) => {
    const state = new List(head, asked, signal);
    void list.show(
      (stop) => state.read(stop),
      (page, body) => state.draw(page, body),
    );
  };
}

/** The order and columns that the address names. @param {Question} asked */
function wanted(asked) {
  const order = get('sort') || (asked.select?.kind === 'slowest' ? 'slowest' : 'newest');
  return { order, columns: several(get('columns')) };
}

class List {
  /** @type {Set<string>} Traces to compare */
  #ticked = new Set();
  #shown = 0;
  #total = 0;
  #longest = 1;

  /** @param {HTMLElement} head @param {Question} asked @param {AbortSignal} signal */
  constructor(head, asked, signal) {
    this.head = head;
    this.asked = asked;
    this.signal = signal;
    this.wanted = wanted(asked);
  }

  /** @param {AbortSignal} signal @param {string | null} [before] @returns {Promise<Page>} */
  async read(signal, before = null) {
    const query = await narrowed(this.asked);
    const { value, partial } = await json(
      'logsql/traces',
      { query, ...times(this.asked.range), order: this.wanted.order, limit: AT_ONCE, before, column: this.wanted.columns },
      { signal },
    );
    if (!before) void this.#count(query, signal);
    return { ...value, partial };
  }

  /** The number comes later: the list need not wait for it. @param {string} query @param {AbortSignal} signal */
  async #count(query, signal) {
    try {
      this.#total = await countTraces(query, this.asked, signal);
      if (this.#shown) this.#drawHead();
    } catch {
      // The list is good without it.
    }
  }

  /** @param {Page} page @param {HTMLElement} body */
  draw(page, body) {
    if (page.traces.length === 0) {
      fill(this.head);
      fill(body, nothing(this.asked, this.signal, page.partial));
      return;
    }
    const rest = make('div', { class: 'more' });
    const table = make('tbody', {});
    const style = { '--columns': this.wanted.columns.length };
    fill(body, make('div', { class: 'scroll' }, make('table', { class: 'traces', style }, this.#titles(), table)), rest);
    this.#append(page, table, rest);
    announce(`${this.#shown} traces`);
  }

  /** @param {Page} page @param {HTMLElement} table @param {HTMLElement} rest */
  #append(page, table, rest) {
    const longest = Math.max(...page.traces.map(took), 1);
    this.#longest = this.#shown ? Math.max(this.#longest, longest) : longest;
    this.#shown += page.traces.length;
    // The server goes by the last span that matches; people read the starts.
    const inOrder = (/** @type {Listed} */ a, /** @type {Listed} */ b) => Number(BigInt(b.start) - BigInt(a.start));
    const traces = this.wanted.order === 'newest' ? page.traces.toSorted(inOrder) : page.traces;
    table.append(...traces.map((one) => this.#row(one)));
    this.#drawHead();
    const more = button('More', async () => {
      more.disabled = true;
      try {
        const next = await this.read(this.signal, page.next);
        // Another list may have taken the place of this one, and its line above.
        if (table.isConnected) this.#append(next, table, rest);
      } catch (error) {
        fill(rest, make('p', { class: 'note failed' }, String(error instanceof Error ? error.message : error)), more);
        more.disabled = false;
      }
    });
    fill(rest, page.more && more);
  }

  #drawHead() {
    const [a, b] = [...this.#ticked];
    fill(
      this.head,
      make(
        'span',
        { class: 'second' },
        this.#total > this.#shown ? `${count(this.#shown)} of ${describeTraceCount(this.#total)}` : counted(this.#shown, 'trace'),
      ),
      this.asked.only &&
        make(
          'button',
          { type: 'button', class: 'quiet', onclick: () => change({ only: null }) },
          make('span', { class: 'mono cut' }, this.asked.only),
          icon('close'),
        ),
      this.asked.select && button('Include unselected traces', () => change({ select: null, only: null }), 'quiet act'),
      b
        ? make('a', { class: 'button', href: link('compare', { a, b }) }, 'Compare')
        : a && make('span', { class: 'second' }, 'Select a second trace to compare'),
      make('span', { class: 'push' }),
      copyQuery(async () => ({ query: await narrowed(this.asked), asked: this.asked })),
    );
  }

  #titles() {
    const { order, columns } = this.wanted;
    /** @param {string} kind @param {string} text @param {string} name */
    const sorted = (kind, text, name) =>
      make(
        'th',
        { class: name, 'aria-sort': order === kind ? 'descending' : null },
        make('button', { type: 'button', onclick: () => change({ sort: kind }) }, text, order === kind && icon('down')),
      );
    const add = fieldPicker(
      make('button', { type: 'button', class: 'act', 'aria-label': 'Add a column' }, icon('plus'), ' Column'),
      () => ({ query: this.asked.filter, range: this.asked.range }),
      (field) => change({ columns: listed([...new Set([...columns, field])]) }),
    );
    return titles([
      make('th', { class: 'tick' }, make('span', { class: 'unseen' }, 'Compare')),
      sorted('newest', `Start ${zone(this.asked.range.to)}`, 'start'),
      ['Trace', 'what'],
      sorted('slowest', 'Duration', 'n took'),
      ['', 'bar-cell'],
      ['Spans', 'n spans'],
      make('th', { class: 'n failed' }, make('span', { class: 'second' }, 'Failed')),
      ['Services', 'services'],
      ...columns.map((field) =>
        make(
          'th',
          { class: 'column' },
          label(field),
          ' ',
          make(
            'button',
            {
              type: 'button',
              'aria-label': `Remove the column ${label(field)}`,
              onclick: () => change({ columns: listed(columns.filter((one) => one !== field)) }),
            },
            icon('close'),
          ),
        ),
      ),
      make('th', { class: 'add' }, add),
    ]);
  }

  /** @param {Listed} one */
  #row(one) {
    const start = BigInt(one.start);
    const lasted = took(one);
    const colours = places(one.services.map((service) => service.name));
    const mark = (/** @type {string} */ service) => make('span', { class: `mark s${colours.get(service) ?? 0}` });
    const root = one.root ?? { service: one.match?.service ?? '', name: 'root span missing' };
    const other = one.match && !(one.match.service === root.service && one.match.name === root.name) ? one.match : null;
    const tick = make('input', { type: 'checkbox', 'aria-label': `Compare ${root.name}`, onchange: () => this.#tick(one.trace_id, tick) });
    return make(
      'tr',
      {},
      make('td', { class: 'tick' }, tick),
      make('td', { class: 'start second' }, when(start, 3)),
      make(
        'td',
        { class: 'what cut' },
        make(
          'a',
          { class: 'whole', href: link(`trace/${one.trace_id}`, { span: one.match?.span_id, from: null }) },
          mark(root.service),
          make('span', { class: 'second' }, root.service),
          ' ',
          make('b', {}, root.name),
          other && make('span', { class: 'second' }, ' › ', beside(...(other.service === root.service ? [] : [other.service]), other.name)),
        ),
        whole(one) > LONGER * lasted && make('span', { class: 'second small' }, ` · whole trace ${duration(whole(one))}`),
      ),
      make('td', { class: 'n took' }, duration(lasted)),
      make('td', { class: 'bar-cell' }, make('i', { class: 'length', style: { width: `${(lasted / this.#longest) * 100}%` } })),
      make('td', { class: 'n second spans' }, count(one.spans)),
      make('td', { class: 'n failed' }, one.failed > 0 && [icon('fail'), count(one.failed)]),
      make('td', { class: 'services' }, strip(one, colours)),
      this.wanted.columns.map((field) => make('td', { class: 'cut column' }, shownValue(field, one.match?.columns[field] ?? ''))),
      make('td', {}),
    );
  }

  /** @param {string} id @param {HTMLInputElement} tick */
  #tick(id, tick) {
    if (!tick.checked) this.#ticked.delete(id);
    else if (this.#ticked.size < 2) this.#ticked.add(id);
    else tick.checked = false;
    this.#drawHead();
  }
}

/** Services as parts as wide as their number of spans. @param {Listed} one @param {Map<string, number>} colours */
function strip(one, colours) {
  const names = one.services.map(({ name, spans }) => `${isolated(name)} ${spans}`).join(', ');
  return make(
    'span',
    { class: 'strip', title: names },
    make(
      'span',
      { class: 'parts', 'aria-hidden': 'true' },
      one.services.map(({ name, spans }) => make('i', { class: `s${colours.get(name) ?? 0}`, style: { 'flex-grow': Math.sqrt(spans) } })),
    ),
    make('span', { class: 'second small' }, counted(one.services.length, 'service')),
  );
}
