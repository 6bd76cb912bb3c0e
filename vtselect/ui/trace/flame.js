// The flame graph, with one lane per depth. It uses a canvas because all spans are visible at once.

import { resolveColor } from '../shared/color.js';
import { isolatedNames, setChildren, make } from '../shared/dom.js';
import { duration, bidiIsolate } from '../shared/format.js';
import { shortenName } from '../shared/names.js';
import { settingsEvents } from '../shared/settings.js';
import { toPixel, tickLabel, ticks } from './bars.js';
import { MIN_NOTABLE_WIDTH, flameBoxes } from './flame_boxes.js';
import { MAX_LANES, assignLanes } from './lanes.js';
import { hasFailed, nameOf, serviceOf, waitInterval } from './outline.js';

/** @typedef {import('./view.js').TraceView} TraceView */

const LANE_HEIGHT = 20;
const AXIS_HEIGHT = 24;
const MIN_LABEL_WIDTH = 36;
/** Approximate width of a character of a label, in pixels. */
const CHARACTER_WIDTH = 7;

export class FlameGraph {
  /** @type {Record<string, string>} Colours of the theme */
  #colors = {};
  #frameId = 0;
  /** @type {import('./flame_boxes.js').FlameBox[]} */
  #boxes = [];

  /** @param {TraceView} view @param {AbortSignal} signal */
  constructor(view, signal) {
    this.view = view;
    this.lanes = assignLanes(view.model);
    this.canvas = make('canvas', { 'aria-hidden': 'true' });
    this.note = make('p', { class: 'note' });
    this.tip = make('p', { class: 'flame-tip', role: 'status' });
    this.element = make(
      'div',
      {
        class: 'flame',
        tabindex: '0',
        role: 'group',
        'aria-label': 'Flame graph: use the arrow keys to move between spans',
        onclick: (/** @type {MouseEvent} */ event) => this.#click(event),
        onpointermove: (/** @type {PointerEvent} */ event) => this.#onPointerMove(event),
      },
      this.note,
      this.canvas,
      this.tip,
    );
    const resizeObserver = new ResizeObserver(() => this.#scheduleDraw());
    resizeObserver.observe(this.element);
    signal.addEventListener('abort', () => resizeObserver.disconnect());
    const theme = matchMedia('(prefers-color-scheme: dark)');
    for (const source of [theme, settingsEvents]) source.addEventListener('change', () => this.#onThemeChange(), { signal });
    view.watch(['model', 'scope'], () => {
      this.lanes = assignLanes(view.model, (span) => view.isShown(span));
      setChildren(this.note, this.lanes.lines === MAX_LANES && 'The deepest spans share the last line. Choose a subtree to separate them.');
      this.#onThemeChange();
    });
    view.watch(['zoom', 'matches', 'causes', 'selected'], () => this.#scheduleDraw());
  }

  #onThemeChange() {
    this.#colors = {};
    this.#scheduleDraw();
  }

  /** @param {string} color @param {string} [className] CSS class of a service */
  #color(color, className = '') {
    const key = className + color;
    const cached = this.#colors[key];
    if (cached) return cached;
    const probe = make('i', { class: className, hidden: true });
    this.element.append(probe);
    const found = resolveColor(color, probe);
    probe.remove();
    return (this.#colors[key] = found);
  }

  #scheduleDraw() {
    cancelAnimationFrame(this.#frameId);
    this.#frameId = requestAnimationFrame(() => this.#draw());
  }

  get #scale() {
    return { from: this.view.from, to: this.view.to, width: Math.max(1, this.element.clientWidth - 32) };
  }

  #draw() {
    const { canvas, element, view } = this;
    const context = canvas.getContext('2d');
    if (!context || element.clientWidth === 0) return;
    const scale = this.#scale;
    const height = this.lanes.lines * LANE_HEIGHT + AXIS_HEIGHT;
    const pixelRatio = Math.min(devicePixelRatio, height > 4000 ? 1 : 2);
    canvas.style.width = `${scale.width}px`;
    canvas.style.height = `${height}px`;
    [canvas.width, canvas.height] = [scale.width * pixelRatio, height * pixelRatio];
    context.scale(pixelRatio, pixelRatio);
    context.font = `12px ${getComputedStyle(element).fontFamily}`;
    context.textBaseline = 'middle';
    this.#drawTicks(context, scale, height);
    const { trace } = view.model;
    context.fillStyle = this.#color('var(--second)');
    for (const wait of view.waits.values()) {
      if (!view.isShown(wait.span)) continue;
      const [left = 0, right = 0] = waitInterval(trace, wait).map((time) => Math.max(0, Math.min(scale.width, toPixel(scale, time))));
      context.fillRect(left, AXIS_HEIGHT + (this.lanes.lane[wait.span] ?? 0) * LANE_HEIGHT + LANE_HEIGHT / 2, right - left, 1);
    }
    this.#boxes = flameBoxes(view, this.lanes, scale);
    for (const box of this.#boxes) this.#drawBox(context, box);
  }

  /** @param {CanvasRenderingContext2D} context @param {import('./flame_boxes.js').FlameBox} box */
  #drawBox(context, { span, lane, left, width }) {
    const top = AXIS_HEIGHT + lane * LANE_HEIGHT;
    const isMatch = this.view.find === '' || this.view.isMatch(span);
    const { model, selected } = this.view;
    const { trace } = model;
    context.globalAlpha = isMatch ? 1 : 0.25;
    context.fillStyle = this.#color('var(--c)', model.color(span));
    context.fillRect(left, top + 1, width, LANE_HEIGHT - 2);
    if (hasFailed(trace, span)) {
      // A line below a narrow box would be a dot.
      const height = width <= 2 * MIN_NOTABLE_WIDTH ? LANE_HEIGHT - 2 : 3;
      [context.globalAlpha, context.fillStyle] = [1, this.#color('var(--failed)')];
      context.fillRect(left, top + LANE_HEIGHT - 1 - height, width, height);
    }
    if (width >= MIN_LABEL_WIDTH) {
      context.save();
      context.beginPath();
      context.rect(left, top, width - 4, LANE_HEIGHT);
      context.clip();
      // Every other color of the light theme is too bright for white text.
      context.fillStyle = this.#color(Number(model.color(span).slice(1)) % 2 ? 'light-dark(var(--text), var(--ground))' : 'var(--ground)');
      if (!isMatch) [context.globalAlpha, context.fillStyle] = [1, this.#color('var(--text)')];
      const name = shortenName(nameOf(trace, span), Math.floor(width / CHARACTER_WIDTH));
      context.fillText(`${bidiIsolate(name)}  ${duration(trace.duration[span] ?? 0)}`, left + 5, top + LANE_HEIGHT / 2);
      context.restore();
    }
    context.globalAlpha = 1;
    if (span !== selected) return;
    context.strokeStyle = this.#color('var(--text)');
    context.lineWidth = 2;
    context.strokeRect(left + 1, top + 1, Math.max(2, width - 2), LANE_HEIGHT - 2);
  }

  /** @param {CanvasRenderingContext2D} context @param {import('./bars.js').Scale} scale @param {number} height */
  #drawTicks(context, scale, height) {
    const all = ticks(scale);
    for (const time of all) {
      const left = Math.round(toPixel(scale, time));
      context.fillStyle = this.#color('var(--line)');
      context.fillRect(left, 0, 1, height);
      context.fillStyle = this.#color('var(--second)');
      if (left < scale.width - 56) context.fillText(tickLabel(time, all), left + 4, AXIS_HEIGHT / 2);
    }
  }

  /** The span under the pointer, or -1. @param {MouseEvent} event */
  #spanAt(event) {
    const canvas = this.canvas.getBoundingClientRect();
    const x = event.clientX - canvas.left;
    const lane = Math.floor((event.clientY - canvas.top - AXIS_HEIGHT) / LANE_HEIGHT);
    const topmostWithin = (/** @type {number} */ pixels) =>
      this.#boxes.findLast((box) => box.lane === lane && x >= box.left - pixels && x <= box.left + box.width + pixels);
    return (topmostWithin(0) ?? topmostWithin(2))?.span ?? -1;
  }

  /** @param {MouseEvent} event */
  #click(event) {
    const span = this.#spanAt(event);
    if (span >= 0) this.view.select(span);
  }

  /** @param {PointerEvent} event */
  #onPointerMove(event) {
    const span = this.#spanAt(event);
    const { trace } = this.view.model;
    this.element.classList.toggle('over', span >= 0);
    setChildren(this.tip, span >= 0 && isolatedNames(serviceOf(trace, span), nameOf(trace, span), duration(trace.duration[span] ?? 0)));
  }
}
