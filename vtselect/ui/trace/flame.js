// The trace as a flame: a line for each depth, drawn on a canvas because all spans are in sight at once.

import { resolved } from '../shared/colour.js';
import { beside, fill, make } from '../shared/dom.js';
import { duration, isolated } from '../shared/format.js';
import { changed } from '../shared/settings.js';
import { pixel, ticks } from './bars.js';
import { lanesOf } from './lanes.js';
import { FAILED, endOf, nameOf, serviceOf, timeOf } from './outline.js';

/** @typedef {import('./view.js').View} View */

const LINE = 20;
const HEAD = 24;
const HIGHEST = 16_000;
const TEXT_FROM = 36;

export class Flame {
  /** @type {Record<string, string>} Colours of the theme */
  #colours = {};
  #waiting = 0;

  /** @param {View} view @param {AbortSignal} signal */
  constructor(view, signal) {
    this.view = view;
    this.lanes = lanesOf(view.model);
    this.canvas = make('canvas', { 'aria-hidden': 'true' });
    this.tip = make('p', { class: 'flame-tip', role: 'status' });
    this.element = make(
      'div',
      {
        class: 'flame',
        tabindex: '0',
        role: 'group',
        'aria-label': 'Flame graph: use the arrow keys to move between spans',
        onclick: (/** @type {MouseEvent} */ event) => this.#click(event),
        onpointermove: (/** @type {PointerEvent} */ event) => this.#point(event),
      },
      this.canvas,
      this.tip,
    );
    const sized = new ResizeObserver(() => this.#soon());
    sized.observe(this.element);
    signal.addEventListener('abort', () => sized.disconnect());
    const theme = matchMedia('(prefers-color-scheme: dark)');
    for (const on of [theme, changed]) on.addEventListener('change', () => this.#theme(), { signal });
    view.watch(['model'], () => {
      this.lanes = lanesOf(view.model);
      this.#theme();
    });
    view.watch(['zoom', 'matches', 'causes', 'selected'], () => this.#soon());
  }

  #theme() {
    this.#colours = {};
    this.#soon();
  }

  /** @param {string} colour @param {string} [near] The class of a service */
  #colour(colour, near = '') {
    const key = near + colour;
    const known = this.#colours[key];
    if (known) return known;
    const place = make('i', { class: near, hidden: true });
    this.element.append(place);
    const found = resolved(colour, place);
    place.remove();
    return (this.#colours[key] = found);
  }

  #soon() {
    cancelAnimationFrame(this.#waiting);
    this.#waiting = requestAnimationFrame(() => this.#draw());
  }

  get #scale() {
    return { from: this.view.from, to: this.view.to, width: Math.max(1, this.element.clientWidth - 32) };
  }

  #draw() {
    const { canvas, element, view } = this;
    const pen = canvas.getContext('2d');
    if (!pen || element.clientWidth === 0) return;
    const scale = this.#scale;
    const height = Math.min(this.lanes.lines * LINE + HEAD, HIGHEST);
    const dense = Math.min(devicePixelRatio, height > 4000 ? 1 : 2);
    canvas.style.width = `${scale.width}px`;
    canvas.style.height = `${height}px`;
    [canvas.width, canvas.height] = [scale.width * dense, height * dense];
    pen.scale(dense, dense);
    pen.font = `12px ${getComputedStyle(element).fontFamily}`;
    pen.textBaseline = 'middle';
    this.#drawTicks(pen, scale, height);
    const { trace, tree } = view.model;
    const matches = view.find ? new Set(view.matches) : null;
    // The end of what was drawn last on each line: more spans in the same pixel change nothing.
    const drawn = new Float64Array(this.lanes.lines);
    pen.fillStyle = this.#colour('var(--second)');
    for (const wait of view.waits.values()) {
      const [left = 0, right = 0] = timeOf(trace, wait).map((at) => Math.max(0, Math.min(scale.width, pixel(scale, at))));
      pen.fillRect(left, HEAD + (this.lanes.lane[wait.span] ?? 0) * LINE + LINE / 2, right - left, 1);
    }
    for (const span of tree.order) {
      const from = trace.start[span] ?? 0;
      if (from > scale.to || endOf(trace, span) < scale.from) continue;
      const lane = this.lanes.lane[span] ?? 0;
      const left = Math.max(0, pixel(scale, from));
      const right = Math.min(scale.width, pixel(scale, endOf(trace, span)));
      if (right - left < 1 && left < (drawn[lane] ?? 0) && span !== view.selected) continue;
      const width = Math.max(1, right - left - 0.5);
      drawn[lane] = left + width;
      this.#box(pen, span, left, HEAD + lane * LINE, width, matches === null || matches.has(span));
    }
  }

  /** @param {CanvasRenderingContext2D} pen @param {number} span @param {number} left @param {number} top @param {number} width @param {boolean} wanted */
  #box(pen, span, left, top, width, wanted) {
    const { model, selected } = this.view;
    const { trace } = model;
    pen.globalAlpha = wanted ? 1 : 0.25;
    pen.fillStyle = this.#colour('var(--c)', model.colour(span));
    pen.fillRect(left, top + 1, width, LINE - 2);
    if (trace.status[span] === FAILED) {
      pen.fillStyle = this.#colour('var(--failed)');
      pen.fillRect(left, top + LINE - 4, width, 3);
    }
    if (width >= TEXT_FROM) {
      pen.save();
      pen.beginPath();
      pen.rect(left, top, width - 4, LINE);
      pen.clip();
      // Of the light theme's colours every other one is too bright for white letters.
      pen.fillStyle = this.#colour(Number(model.colour(span).slice(1)) % 2 ? 'light-dark(var(--text), var(--ground))' : 'var(--ground)');
      if (!wanted) [pen.globalAlpha, pen.fillStyle] = [1, this.#colour('var(--text)')];
      pen.fillText(`${isolated(nameOf(trace, span))}  ${duration(trace.duration[span] ?? 0)}`, left + 5, top + LINE / 2);
      pen.restore();
    }
    pen.globalAlpha = 1;
    if (span !== selected) return;
    pen.strokeStyle = this.#colour('var(--text)');
    pen.lineWidth = 2;
    pen.strokeRect(left + 1, top + 1, Math.max(2, width - 2), LINE - 2);
  }

  /** @param {CanvasRenderingContext2D} pen @param {import('./bars.js').Scale} scale @param {number} height */
  #drawTicks(pen, scale, height) {
    for (const at of ticks(scale)) {
      const left = Math.round(pixel(scale, at));
      pen.fillStyle = this.#colour('var(--line)');
      pen.fillRect(left, 0, 1, height);
      pen.fillStyle = this.#colour('var(--second)');
      if (left < scale.width - 56) pen.fillText(at === 0 ? '0' : duration(at), left + 4, HEAD / 2);
    }
  }

  /** The span at a place of the window, or -1. @param {MouseEvent} event */
  #at(event) {
    const box = this.canvas.getBoundingClientRect();
    const scale = this.#scale;
    const lane = Math.floor((event.clientY - box.top - HEAD) / LINE);
    const time = scale.from + ((event.clientX - box.left) / scale.width) * (scale.to - scale.from);
    const near = (2 / scale.width) * (scale.to - scale.from);
    const { trace } = this.view.model;
    let best = -1;
    for (let span = 0; span < trace.count; span++) {
      if (this.lanes.lane[span] !== lane || (trace.start[span] ?? 0) - near > time || endOf(trace, span) + near < time) continue;
      if (best < 0 || (trace.duration[span] ?? 0) > (trace.duration[best] ?? 0)) best = span;
    }
    return best;
  }

  /** @param {MouseEvent} event */
  #click(event) {
    const span = this.#at(event);
    if (span >= 0) this.view.select(span);
  }

  /** @param {PointerEvent} event */
  #point(event) {
    const span = this.#at(event);
    const { trace } = this.view.model;
    this.element.classList.toggle('over', span >= 0);
    fill(this.tip, span >= 0 && beside(serviceOf(trace, span), nameOf(trace, span), duration(trace.duration[span] ?? 0)));
  }
}
