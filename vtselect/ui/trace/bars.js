// The bars of a row as SVG paths in pixels.

import { timeStep } from '../shared/chart.js';

/** @typedef {[from: number, to: number]} Part Nanoseconds */
/** @typedef {{ from: number, to: number, width: number }} Scale The time that is shown, and the pixels for it */

const LEAST = 2;
const SECOND = 1e9;

/** @param {Scale} scale @param {number} at */
export const pixel = (scale, at) => ((at - scale.from) / (scale.to - scale.from)) * scale.width;

/**
 * Boxes for parts of time, in order of start. What lies closer than a pixel becomes one.
 * @param {Scale} scale @param {Iterable<Part>} parts @param {number} top @param {number} height @param {number} [least] Pixels
 */
export function boxes(scale, parts, top, height, least = LEAST) {
  let path = '';
  for (const [left, right] of runs(scale, parts, least))
    path += `M${round(left)} ${top}h${round(right - left)}v${height}h${round(left - right)}z`;
  return path;
}

/**
 * The same for repeated calls: where several fell into one box, it is cut into strips.
 * @param {Scale} scale @param {Iterable<Part>} parts @param {number} top @param {number} height
 */
export function strips(scale, parts, top, height) {
  let path = '';
  for (const [left, right, count] of runs(scale, parts, 1)) {
    const step = count > 1 ? 4 : Infinity;
    for (let at = left; at < right; at += step) {
      const width = round(Math.max(1, Math.min(right - at, step - 1)));
      path += `M${round(at)} ${top}h${width}v${height}h${-width}z`;
    }
  }
  return path;
}

/** Takes parts of time in any order, as pixels that are covered or not. */
export class Cover {
  /** @param {Scale} scale */
  constructor(scale) {
    this.scale = scale;
    this.pixels = new Uint8Array(Math.ceil(scale.width));
  }

  /** @param {number} from @param {number} to */
  add(from, to) {
    const [left, right] = [pixel(this.scale, from), pixel(this.scale, to)];
    if (right < 0 || left >= this.pixels.length) return;
    const first = Math.max(0, Math.floor(left));
    this.pixels.fill(1, first, Math.max(first + 1, Math.round(right)));
  }

  /** @param {number} top @param {number} height @param {number} [dust] So many pixels that stand alone are left out */
  path(top, height, dust = 0) {
    const parts = [];
    for (let from = this.pixels.indexOf(1), to = 0; from >= 0; from = this.pixels.indexOf(1, to)) {
      to = this.pixels.indexOf(0, from);
      if (to < 0) to = this.pixels.length;
      parts.push({ from, width: to - from });
    }
    const isShort = (/** @type {{ width: number }} */ part) => part.width <= 2;
    const alone = parts.filter(isShort).reduce((sum, part) => sum + part.width, 0);
    const kept = alone <= dust ? parts.filter((part) => !isShort(part)) : parts;
    return kept.map(({ from, width }) => `M${from} ${top}h${width}v${height}h${-width}z`).join('');
  }
}

/** @param {Scale} scale @param {Iterable<Part>} parts @param {number} least @returns {[left: number, right: number, count: number][]} */
function runs(scale, parts, least) {
  /** @type {[number, number, number][]} */
  const found = [];
  for (const [from, to] of parts) {
    const begin = pixel(scale, from);
    const left = Math.max(begin, -4);
    const right = Math.min(Math.max(pixel(scale, to), begin + least), scale.width + 4);
    if (right < 0 || left > scale.width || right <= left) continue;
    const last = found.at(-1);
    if (last && left - last[1] < 1) [last[1], last[2]] = [Math.max(last[1], right), last[2] + 1];
    else found.push([left, right, 1]);
  }
  return found;
}

/** @param {number} value */
const round = (value) => Math.round(value * 10) / 10;

/** An exclamation mark in front of a bar. @param {Scale} scale @param {number} from @param {number} to */
export function failureMark(scale, from, to) {
  if (to < scale.from || from > scale.to) return '';
  const at = round(Math.max(pixel(scale, from), 0) - 5);
  return `M${at} 4.5v5.5M${at} 11.7v1.6`;
}

/** Round steps of the time axis. @param {Scale} scale @returns {number[]} Nanoseconds, from the first in sight */
export function ticks(scale) {
  const wanted = ((scale.to - scale.from) * 80) / Math.max(scale.width, 80);
  const size = 10 ** Math.floor(Math.log10(Math.max(wanted, 1)));
  // Of minutes and hours, tens are not round.
  const step = wanted > 5 * SECOND ? timeStep(wanted / 1e6, 1) * 1e6 : ([1, 2, 5].find((part) => part * size >= wanted) ?? 10) * size;
  const found = [];
  for (let at = Math.ceil(scale.from / step) * step; at < scale.to; at += step) found.push(at);
  return found;
}
