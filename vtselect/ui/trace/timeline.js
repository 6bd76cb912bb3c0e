// The tree and its bars. Only rows in sight have elements, so that half a million spans scroll like ten.

import { make } from '../shared/dom.js';
import { duration } from '../shared/format.js';
import { set, setting } from '../shared/settings.js';
import { pixel, ticks } from './bars.js';
import { HEIGHT, Row } from './row.js';

/** @typedef {import('./view.js').View} View */

const BEYOND = 12;
const HEAD = 24;
const INDENT = 14;
/** Browsers cannot make elements of any height. */
const HIGHEST = 12_000_000;
const NARROWEST = 180;
const REST = 200;

export class Timeline {
  /** @type {Map<number, Row>} By place */
  #shown = new Map();
  /** @type {Row[]} */
  #spare = [];
  #waiting = 0;
  #anew = false;
  #reveal = false;
  #resting = 0;
  /** The id of the span on top. */
  #top = '';
  #scale = { from: 0, to: 1, width: 600 };

  /** @param {View} view @param {AbortSignal} signal */
  constructor(view, signal) {
    this.view = view;
    this.body = make('div', { class: 'span-rows', role: 'presentation' });
    this.axis = make('span', { class: 'axis', role: 'columnheader', 'aria-label': 'Time' });
    this.ticks = make('div', { class: 'ticks', 'aria-hidden': 'true' });
    const divider = make('span', {
      class: 'divider',
      role: 'presentation',
      onpointerdown: (/** @type {PointerEvent} */ event) => this.#resize(event),
    });
    const head = make(
      'div',
      { class: 'span-head', role: 'row', 'aria-rowindex': '1' },
      make('span', { class: 'span-tree', role: 'columnheader' }, 'Span'),
      make('span', { class: 'span-took', role: 'columnheader' }, 'Duration'),
      this.axis,
      divider,
    );
    this.element = make(
      'div',
      {
        class: 'timeline',
        role: 'treegrid',
        tabindex: '0',
        'aria-label': 'Spans',
        onscroll: () => this.#draw(),
        onclick: (/** @type {MouseEvent} */ event) => this.#click(event),
      },
      this.ticks,
      head,
      this.body,
    );
    const width = Number(setting('tree'));
    if (width >= NARROWEST) this.element.style.setProperty('--tree', `${width}px`);
    // An element that was taken out of the page has forgotten where it was scrolled to.
    let inSight = false;
    const sized = new ResizeObserver(() => {
      if (!inSight) this.#soon(true);
      inSight = this.element.clientWidth > 0;
      this.#soon();
    });
    sized.observe(this.element);
    signal.addEventListener('abort', () => sized.disconnect());
    view.watch(['model'], () => this.#stay());
    view.watch(['model', 'rows', 'zoom', 'matches', 'causes', 'transcript'], () => this.#soon());
    view.watch(['selected'], () => {
      for (const row of this.#shown.values()) row.select(view);
      this.#soon(true);
    });
  }

  /** Draws once for all that changes together. @param {boolean} [reveal] Also brings the selected row into sight */
  #soon(reveal = false) {
    this.#reveal ||= reveal;
    this.#anew ||= !reveal;
    this.#waiting ||= requestAnimationFrame(() => {
      this.#waiting = 0;
      if (this.#anew) this.#redraw();
      if (this.#reveal) this.reveal();
      this.#anew = this.#reveal = false;
    });
  }

  /** Draws all rows in sight anew. */
  #redraw() {
    const { view, element } = this;
    const [width, height] = [this.axis.clientWidth, element.clientHeight - 1];
    if (width === 0) return;
    this.#scale = { from: view.from, to: view.to, width };
    this.body.style.height = `${Math.min(view.rows.count * HEIGHT, HIGHEST)}px`;
    element.setAttribute('aria-rowcount', String(view.rows.count + 1));
    // Higher lines would have it scroll.
    this.ticks.style.setProperty('--seen', `${height}px`);
    this.#drawTicks();
    this.#draw(true);
  }

  /** After new spans came, the row on top is the one that was there. */
  #stay() {
    const { rows, model } = this.view;
    const place = rows.id.indexOf(model.trace.id.indexOf(this.#top));
    if (place < 0 || this.element.scrollTop === 0) return;
    this.body.style.height = `${Math.min(rows.count * HEIGHT, HIGHEST)}px`;
    if (rows.count * HEIGHT <= HIGHEST) this.element.scrollTop = place * HEIGHT;
  }

  /** Rows above the first in sight. Beyond the highest element the scroll bar stands for parts. */
  get #first() {
    const whole = this.view.rows.count * HEIGHT;
    const seen = this.element.clientHeight - HEAD;
    const scrolled = this.element.scrollTop;
    return whole <= HIGHEST ? scrolled : (scrolled / Math.max(1, HIGHEST - seen)) * (whole - seen);
  }

  /** @param {boolean} [anew] Also the rows that are there. Their elements stay: a click may be on its way to one. */
  #draw(anew = false) {
    const { view, element } = this;
    // All sizes are read before anything changes: otherwise the browser has to lay out the page twice.
    const first = this.#first;
    const moved = element.scrollTop - first;
    const top = view.rows.id[Math.floor(first / HEIGHT)] ?? -1;
    this.#top = view.model.trace.id[view.group(top)?.parent ?? top] ?? '';
    const begin = Math.max(0, Math.floor(first / HEIGHT) - BEYOND);
    const end = Math.min(view.rows.count, Math.ceil((first + element.clientHeight) / HEIGHT) + BEYOND);
    for (const [place, row] of this.#shown) if (place < begin || place >= end) this.#drop(place, row);
    const step = Math.max(3, Math.min(INDENT, 200 / Math.max(1, view.rows.deepest)));
    const added = [];
    for (let place = begin; place < end; place++) {
      const known = this.#shown.get(place);
      const row = known ?? this.#spare.pop() ?? new Row();
      if (!known) {
        this.#shown.set(place, row);
        if (!row.element.isConnected) added.push(row.element);
      }
      if (!known || anew) row.show(view, place, this.#scale, step);
      row.element.hidden = false;
      if (moved !== 0) row.element.style.top = `${place * HEIGHT + moved}px`;
    }
    this.body.append(...added);
    this.#point();
    clearTimeout(this.#resting);
    this.#resting = window.setTimeout(() => this.#order(), REST);
  }

  /** Puts the elements into the order of the rows, as screen readers go through them. While scrolling that would take too long. */
  #order() {
    const rows = [...this.#shown].sort((a, b) => a[0] - b[0]).map(([, row]) => row.element);
    let at = this.body.firstElementChild;
    for (const element of rows) {
      if (element === at) at = at.nextElementSibling;
      else this.body.insertBefore(element, at);
    }
  }

  /** Keeps the elements of a row for another one. @param {number} place @param {Row} row */
  #drop(place, row) {
    this.#shown.delete(place);
    row.element.hidden = true;
    row.element.removeAttribute('id');
    row.element.removeAttribute('aria-selected');
    this.#spare.push(row);
  }

  #drawTicks() {
    const marks = [];
    const texts = [];
    const all = ticks(this.#scale);
    for (const at of all) {
      const left = `${pixel(this.#scale, at)}px`;
      marks.push(make('i', { style: { left } }));
      if (pixel(this.#scale, at) < this.#scale.width - 56) texts.push(make('span', { style: { left } }, at === 0 ? '0' : duration(at)));
    }
    this.ticks.replaceChildren(...marks);
    this.axis.replaceChildren(...texts);
  }

  /** Scrolls as little as needed for the selected row to be in sight. */
  reveal() {
    const { view, element } = this;
    const place = view.rows.id.indexOf(view.row);
    const seen = element.clientHeight - HEAD;
    if (place < 0 || seen <= 0) return;
    const [top, first] = [place * HEIGHT, this.#first];
    const far = top < first - seen || top > first + 2 * seen;
    let wanted = first;
    if (far) wanted = top - seen / 3;
    else if (top < first) wanted = top;
    else if (top + HEIGHT > first + seen) wanted = top + HEIGHT - seen;
    const whole = view.rows.count * HEIGHT;
    if (wanted !== first) element.scrollTop = whole <= HIGHEST ? wanted : (wanted / (whole - seen)) * (HIGHEST - seen);
    this.#point();
  }

  /** Tells screen readers which row has the keys. */
  #point() {
    const id = `row-${this.view.row}`;
    if (this.body.querySelector(`#${id}`)) this.element.setAttribute('aria-activedescendant', id);
    else this.element.removeAttribute('aria-activedescendant');
  }

  /** Rows that fit into the window. */
  get page() {
    return Math.max(1, Math.floor((this.element.clientHeight - HEAD) / HEIGHT) - 1);
  }

  /** @param {MouseEvent} event */
  #click(event) {
    const target = event.target instanceof Element ? event.target : null;
    const element = target?.closest('.span-row');
    const row = element ? [...this.#shown.values()].find((one) => one.element === element)?.row : undefined;
    if (row === undefined) return;
    // A group has no details: a click on it opens it.
    if (target?.closest('.span-fold') || (this.view.group(row) && this.view.row === row)) this.view.fold(row);
    this.view.selectRow(row);
  }

  /** Drags the border between tree and bars. @param {PointerEvent} event */
  #resize(event) {
    const divider = /** @type {HTMLElement} */ (event.currentTarget);
    const left = this.element.getBoundingClientRect().left;
    const took = this.axis.getBoundingClientRect().left - divider.getBoundingClientRect().left;
    divider.setPointerCapture(event.pointerId);
    divider.onpointermove = (move) => {
      const width = Math.round(Math.max(NARROWEST, Math.min(move.clientX - left - 70 + took, this.element.clientWidth - 260)));
      this.element.style.setProperty('--tree', `${width}px`);
      set('tree', String(width));
      this.#soon();
    };
    divider.onpointerup = () => (divider.onpointermove = null);
    event.preventDefault();
  }
}
