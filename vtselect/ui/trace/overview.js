// The whole trace in a few lines. Dragging over it zooms.

import { make, svg } from '../shared/dom.js';
import { duration } from '../shared/format.js';
import { FAILED, endOf, timeOf } from './outline.js';

/** @typedef {import('./view.js').View} View */

const MOST_LINES = 6;
const STEP = 5;

export class Overview {
  #waiting = 0;

  /** @param {View} view @param {AbortSignal} signal */
  constructor(view, signal) {
    this.view = view;
    this.picture = svg('svg', { 'aria-hidden': 'true' });
    this.waits = svg('path', { class: 'span-wait' });
    this.shades = [make('i', { class: 'shade' }), make('i', { class: 'shade' })];
    this.drawn = make('i', { class: 'zoom-drawn', hidden: true });
    this.area = make(
      'div',
      { class: 'overview-area', role: 'img', onpointerdown: (/** @type {PointerEvent} */ event) => this.#drag(event) },
      this.picture,
      ...this.shades,
      this.drawn,
    );
    this.element = make('div', { class: 'overview' }, this.area);
    const sized = new ResizeObserver(() => this.#later());
    sized.observe(this.area);
    signal.addEventListener('abort', () => sized.disconnect());
    view.watch(['model'], () => this.#later());
    view.watch(['causes'], () => this.#drawWaits());
    view.watch(['zoom', 'model'], () => this.#shade());
  }

  /** The rows come first: they are what people wait for. */
  #later() {
    clearTimeout(this.#waiting);
    this.#waiting = window.setTimeout(() => this.#draw());
  }

  /** Colours by pixel, so that the number of boxes depends on the screen and not on the trace. */
  #draw() {
    const width = Math.floor(this.area.clientWidth);
    if (width === 0) return;
    const { trace, tree, length, colours } = this.view.model;
    const count = Math.min(MOST_LINES, tree.depth.reduce((deepest, depth) => Math.max(deepest, depth), 0) + 1);
    const height = count * STEP + (this.view.model.failed > 0 ? 6 : 2);
    this.area.style.height = `${height}px`;
    const classes = [...new Set(colours)];
    const codes = colours.map((colour) => classes.indexOf(colour) + 1);
    const lines = Array.from({ length: count }, () => new Uint8Array(width));
    const bad = new Uint8Array(width);
    // What lies beside the main root must not cover it.
    let shift = 0;
    for (const span of tree.order) {
      if ((trace.parent[span] ?? -1) < 0) shift = span === this.view.model.root ? 0 : 1;
      const line = lines[Math.min((tree.depth[span] ?? 0) + shift, count - 1)];
      const left = Math.floor(((trace.start[span] ?? 0) / length) * width);
      line?.fill(codes[trace.service[span] ?? 0] ?? 1, left, Math.max(left + 1, Math.round((endOf(trace, span) / length) * width)));
      if (trace.status[span] === FAILED) bad[Math.min(left, width - 1)] = 1;
    }
    const paths = classes.map(() => '');
    lines.forEach((line, at) => {
      for (let from = 0, to = 0; from < width; from = to) {
        for (to = from + 1; to < width && line[to] === line[from];) to += 1;
        const code = line[from] ?? 0;
        if (code > 0) paths[code - 1] += `M${from} ${at * STEP + 1}h${to - from}v4h${from - to}z`;
      }
    });
    let marks = '';
    bad.forEach((is, at) => (marks += is ? `M${at} ${count * STEP + 2}h2v3h-2z` : ''));
    this.picture.replaceChildren(
      ...classes.map((colour, at) => svg('path', { class: `span-bar ${colour}`, d: paths[at] })),
      svg('path', { class: 'span-bad', d: marks }),
    );
    this.picture.prepend(this.waits);
    this.#drawWaits();
  }

  #drawWaits() {
    const { model, waits } = this.view;
    const width = waits.size > 0 ? this.area.clientWidth : 0;
    const at = (/** @type {number} */ time) => Math.round((Math.max(0, Math.min(time, model.length)) / model.length) * width);
    const lines = [...waits.values()].map((wait) => {
      const [from, to] = timeOf(model.trace, wait);
      const top = Math.min(model.tree.depth[wait.span] ?? 0, MOST_LINES - 1) * STEP + 2;
      return `M${at(from)} ${top}H${at(to)}v1H${at(from)}z`;
    });
    this.waits.setAttribute('d', lines.join(''));
  }

  #shade() {
    const { from, to, zoomed, model } = this.view;
    const [left, right] = [(from / model.length) * 100, (to / model.length) * 100];
    const [before, behind] = this.shades;
    if (before) before.style.width = `${left}%`;
    if (behind) behind.style.width = `${100 - right}%`;
    this.area.setAttribute(
      'aria-label',
      zoomed ? `Shown: ${duration(from)} to ${duration(to)} of ${duration(model.length)}` : `The whole trace of ${duration(model.length)}`,
    );
  }

  /** @param {PointerEvent} event */
  #drag(event) {
    if (event.button !== 0) return;
    const { area, drawn, view } = this;
    const box = area.getBoundingClientRect();
    const at = (/** @type {PointerEvent} */ one) => Math.max(0, Math.min(1, (one.clientX - box.left) / box.width));
    const begin = at(event);
    area.setPointerCapture(event.pointerId);
    const ends = (/** @type {PointerEvent} */ one) => [Math.min(begin, at(one)), Math.max(begin, at(one))];
    area.onpointermove = (move) => {
      const [from = 0, to = 1] = ends(move);
      drawn.hidden = false;
      drawn.style.left = `${from * 100}%`;
      drawn.style.width = `${(to - from) * 100}%`;
    };
    area.onpointerup = (up) => {
      const [from = 0, to = 1] = ends(up);
      drawn.hidden = true;
      area.onpointermove = area.onpointerup = null;
      if ((to - from) * box.width >= 4) view.zoom(from * view.model.length, to * view.model.length);
    };
    event.preventDefault();
  }
}
