// The span tree with its bars. It is virtualized: only visible rows have elements, so half a million spans scroll smoothly.

import { make } from '../shared/dom.js';
import { button } from '../shared/notice.js';
import { setSetting, getSetting } from '../shared/settings.js';
import { toPixel, tickLabel, ticks } from './bars.js';
import { ROW_HEIGHT, TimelineRow } from './row.js';

/** @typedef {import('./view.js').TraceView} TraceView */

const OVERSCAN_ROWS = 12;
const HEADER_HEIGHT = 24;
const INDENT = 14;
/** Browsers limit the height of an element. */
const MAX_ELEMENT_HEIGHT = 12_000_000;
const MIN_TREE_WIDTH = 180;
const REORDER_DELAY_MS = 200;

export class Timeline {
  /** @type {Map<number, TimelineRow>} By list position */
  #shown = new Map();
  /** @type {TimelineRow[]} */
  #spare = [];
  #frameId = 0;
  #needsRedraw = false;
  #needsReveal = false;
  #needsContext = false;
  #reorderTimer = 0;
  /** ID of the span in the top row. */
  #topSpanId = '';
  #scale = { from: 0, to: 1, width: 600 };

  /** @param {TraceView} view @param {import('./annotation_loader.js').AnnotationLoader} annotations @param {AbortSignal} signal */
  constructor(view, annotations, signal) {
    this.annotations = annotations;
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
      make(
        'span',
        { class: 'span-tree', role: 'columnheader', 'aria-label': 'Span' },
        'Span',
        button('Collapse all', () => view.foldAll(false), 'act'),
        button('Expand all', () => view.foldAll(true), 'act'),
      ),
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
    const width = Number(getSetting('tree'));
    if (width >= MIN_TREE_WIDTH) this.element.style.setProperty('--tree', `${width}px`);
    // An element loses its scroll position when it is detached from the page.
    let isVisible = false;
    const resizeObserver = new ResizeObserver(() => {
      if (!isVisible) this.#scheduleDraw(true);
      isVisible = this.element.clientWidth > 0;
      this.#scheduleDraw();
    });
    resizeObserver.observe(this.element);
    signal.addEventListener('abort', () => resizeObserver.disconnect());
    view.watch(['model'], () => this.#keepTopRow());
    view.watch(['model', 'rows', 'zoom', 'matches', 'causes', 'transcript', 'annotations'], () => this.#scheduleDraw());
    view.watch(['selected'], () => {
      for (const row of this.#shown.values()) row.select(view);
      this.#scheduleDraw(true);
    });
  }

  /** Batches changes into one frame. @param {boolean} [reveal] Also scrolls the selected row into view */
  #scheduleDraw(reveal = false) {
    this.#needsReveal ||= reveal;
    this.#needsRedraw ||= !reveal;
    this.#frameId ||= requestAnimationFrame(() => {
      this.#frameId = 0;
      if (this.#needsRedraw) this.#redraw();
      if (this.#needsReveal) this.reveal();
      this.#needsRedraw = this.#needsReveal = this.#needsContext = false;
    });
  }

  /** Redraws all visible rows. */
  #redraw() {
    const { view, element } = this;
    const [width, height] = [this.axis.clientWidth, element.clientHeight - 1];
    if (width === 0) return;
    this.#scale = { from: view.from, to: view.to, width };
    this.body.style.height = `${Math.min(view.rows.count * ROW_HEIGHT, MAX_ELEMENT_HEIGHT)}px`;
    element.setAttribute('aria-rowcount', String(view.rows.count + 1));
    // Taller grid lines would make the element scroll.
    this.ticks.style.setProperty('--seen', `${height}px`);
    this.#drawTicks();
    this.#draw(true);
  }

  /** Keeps the same row at the top after new spans arrive. */
  #keepTopRow() {
    const { rows, model } = this.view;
    const index = rows.id.indexOf(model.trace.id.indexOf(this.#topSpanId));
    if (index < 0 || this.element.scrollTop === 0) return;
    this.body.style.height = `${Math.min(rows.count * ROW_HEIGHT, MAX_ELEMENT_HEIGHT)}px`;
    if (rows.count * ROW_HEIGHT <= MAX_ELEMENT_HEIGHT) this.element.scrollTop = index * ROW_HEIGHT;
  }

  /** Height of the rows above the viewport. Beyond the maximum element height, the scroll position is scaled. */
  get #scrollOffset() {
    const totalHeight = this.view.rows.count * ROW_HEIGHT;
    const viewportHeight = this.element.clientHeight - HEADER_HEIGHT;
    const scrolled = this.element.scrollTop;
    return totalHeight <= MAX_ELEMENT_HEIGHT
      ? scrolled
      : (scrolled / Math.max(1, MAX_ELEMENT_HEIGHT - viewportHeight)) * (totalHeight - viewportHeight);
  }

  /** @param {boolean} [redraw] Also updates the existing rows. Their elements are kept, because a click on one may be in progress. */
  #draw(redraw = false) {
    const { view, element } = this;
    // Read all sizes before any write, to avoid a second layout.
    const offset = this.#scrollOffset;
    const shift = element.scrollTop - offset;
    const top = view.rows.id[Math.floor(offset / ROW_HEIGHT)] ?? -1;
    this.#topSpanId = view.model.trace.id[view.group(top)?.parent ?? top] ?? '';
    const start = Math.max(0, Math.floor(offset / ROW_HEIGHT) - OVERSCAN_ROWS);
    const end = Math.min(view.rows.count, Math.ceil((offset + element.clientHeight) / ROW_HEIGHT) + OVERSCAN_ROWS);
    for (const [index, row] of this.#shown) if (index < start || index >= end) this.#recycle(index, row);
    const step = Math.max(3, Math.min(INDENT, 200 / Math.max(1, view.rows.deepest)));
    const added = [];
    for (let index = start; index < end; index++) {
      const existing = this.#shown.get(index);
      const row = existing ?? this.#spare.pop() ?? new TimelineRow(this.annotations);
      if (!existing) {
        this.#shown.set(index, row);
        if (!row.element.isConnected) added.push(row.element);
      }
      if (!existing || redraw) row.show(view, index, this.#scale, step);
      row.element.hidden = false;
      if (shift !== 0) row.element.style.top = `${index * ROW_HEIGHT + shift}px`;
    }
    this.body.append(...added);
    this.annotations.load(() => [...this.#shown.values()].map(({ row }) => row));
    this.#updateActiveDescendant();
    clearTimeout(this.#reorderTimer);
    this.#reorderTimer = window.setTimeout(() => this.#reorderElements(), REORDER_DELAY_MS);
  }

  /** Sorts the elements into row order for screen readers. This is too slow to do while scrolling. */
  #reorderElements() {
    const rows = [...this.#shown].sort((a, b) => a[0] - b[0]).map(([, row]) => row.element);
    let cursor = this.body.firstElementChild;
    for (const element of rows) {
      if (element === cursor) cursor = cursor.nextElementSibling;
      else this.body.insertBefore(element, cursor);
    }
  }

  /** Keeps the elements of a row for reuse. @param {number} index @param {TimelineRow} row */
  #recycle(index, row) {
    this.#shown.delete(index);
    row.element.hidden = true;
    row.element.removeAttribute('id');
    row.element.removeAttribute('aria-selected');
    this.#spare.push(row);
  }

  #drawTicks() {
    const marks = [];
    const texts = [];
    const all = ticks(this.#scale);
    for (const time of all) {
      const left = `${toPixel(this.#scale, time)}px`;
      marks.push(make('i', { style: { left } }));
      if (toPixel(this.#scale, time) < this.#scale.width - 56) texts.push(make('span', { style: { left } }, tickLabel(time, all)));
    }
    this.ticks.replaceChildren(...marks);
    this.axis.replaceChildren(...texts);
  }

  /** Scrolls the selected row into the upper part of the window, so that its children are visible too. */
  revealWithContext() {
    this.#needsContext = true;
    this.#scheduleDraw(true);
  }

  /** Scrolls just enough to make the selected row visible. */
  reveal() {
    const { view, element } = this;
    const index = view.rows.id.indexOf(view.row);
    const viewportHeight = element.clientHeight - HEADER_HEIGHT;
    if (index < 0 || viewportHeight <= 0) return;
    const [top, offset] = [index * ROW_HEIGHT, this.#scrollOffset];
    const far = top < offset - viewportHeight || top > offset + 2 * viewportHeight;
    let target = offset;
    if (far || (this.#needsContext && top > offset + viewportHeight / 2)) target = top - viewportHeight / 3;
    else if (top < offset) target = top;
    else if (top + ROW_HEIGHT > offset + viewportHeight) target = top + ROW_HEIGHT - viewportHeight;
    const totalHeight = view.rows.count * ROW_HEIGHT;
    if (target !== offset)
      element.scrollTop =
        totalHeight <= MAX_ELEMENT_HEIGHT ? target : (target / (totalHeight - viewportHeight)) * (MAX_ELEMENT_HEIGHT - viewportHeight);
    this.#updateActiveDescendant();
  }

  /** Tells screen readers which row has the keyboard focus. */
  #updateActiveDescendant() {
    const id = `row-${this.view.row}`;
    if (this.body.querySelector(`#${id}`)) this.element.setAttribute('aria-activedescendant', id);
    else this.element.removeAttribute('aria-activedescendant');
  }

  /** Rows that fit into the window. */
  get page() {
    return Math.max(1, Math.floor((this.element.clientHeight - HEADER_HEIGHT) / ROW_HEIGHT) - 1);
  }

  /** @param {MouseEvent} event */
  #click(event) {
    const target = event.target instanceof Element ? event.target : null;
    const element = target?.closest('.span-row');
    const row = element ? [...this.#shown.values()].find((row) => row.element === element)?.row : undefined;
    if (row === undefined) return;
    // A group has no details, so a click on it expands it.
    if (target?.closest('.span-fold') || (this.view.group(row) && this.view.row === row)) this.view.fold(row);
    this.view.selectRow(row);
  }

  /** Drags the border between tree and bars. @param {PointerEvent} event */
  #resize(event) {
    const divider = /** @type {HTMLElement} */ (event.currentTarget);
    const left = this.element.getBoundingClientRect().left;
    const durationWidth = this.axis.getBoundingClientRect().left - divider.getBoundingClientRect().left;
    divider.setPointerCapture(event.pointerId);
    divider.onpointermove = (move) => {
      const width = Math.round(
        Math.max(MIN_TREE_WIDTH, Math.min(move.clientX - left - 70 + durationWidth, this.element.clientWidth - 260)),
      );
      this.element.style.setProperty('--tree', `${width}px`);
      setSetting('tree', String(width));
      this.#scheduleDraw();
    };
    divider.onpointerup = () => (divider.onpointermove = null);
    event.preventDefault();
  }
}
