// The bars of a row as SVG paths in pixels.

import { timeStep } from '../shared/chart.js';
import { duration } from '../shared/format.js';

/** @typedef {[from: number, to: number]} Interval Nanoseconds */
/** @typedef {{ from: number, to: number, width: number }} Scale The visible time range and its width in pixels */

const MIN_BAR_WIDTH = 2;
const SECOND = 1e9;

/** @param {Scale} scale @param {number} time */
export const toPixel = (scale, time) => ((time - scale.from) / (scale.to - scale.from)) * scale.width;

/**
 * A path of boxes for intervals sorted by start. Intervals less than a pixel apart are merged.
 * @param {Scale} scale
 * @param {Iterable<Interval>} intervals
 * @param {number} top
 * @param {number} height
 * @param {number} [minWidth] Pixels
 */
export function boxPath(scale, intervals, top, height, minWidth = MIN_BAR_WIDTH) {
  let path = '';
  for (const [left, right] of mergeIntervals(scale, intervals, minWidth))
    path += `M${round(left)} ${top}h${round(right - left)}v${height}h${round(left - right)}z`;
  return path;
}

/**
 * Like `boxPath`, for repeated calls: a box that merges several calls is striped.
 * @param {Scale} scale
 * @param {Iterable<Interval>} intervals
 * @param {number} top
 * @param {number} height
 */
export function stripedPath(scale, intervals, top, height) {
  let path = '';
  for (const [left, right, count] of mergeIntervals(scale, intervals, 1)) {
    const step = count > 1 ? 4 : Infinity;
    for (let x = left; x < right; x += step) {
      const width = round(Math.max(1, Math.min(right - x, step - 1)));
      path += `M${round(x)} ${top}h${width}v${height}h${-width}z`;
    }
  }
  return path;
}

/** A path with one line of boxes per lane, and a gap after each box. @param {Scale} scale @param {Interval[][]} lanes */
export function lanesPath(scale, lanes) {
  const pitch = Math.floor(12 / lanes.length);
  const gap = (1.5 * (scale.to - scale.from)) / scale.width;
  /** @param {Interval} interval @returns {Interval} */
  const shorten = ([from, to]) => [from, to - gap];
  return lanes.map((intervals, lane) => boxPath(scale, intervals.map(shorten), 3 + lane * pitch, pitch - 1)).join('');
}

/** A bitmap of the pixels covered by intervals, which can be added in any order. */
export class PixelCoverage {
  /** @param {Scale} scale */
  constructor(scale) {
    this.scale = scale;
    this.pixels = new Uint8Array(Math.ceil(scale.width));
  }

  /** @param {number} from @param {number} to */
  add(from, to) {
    const [left, right] = [toPixel(this.scale, from), toPixel(this.scale, to)];
    if (right < 0 || left >= this.pixels.length) return;
    const first = Math.max(0, Math.floor(left));
    this.pixels.fill(1, first, Math.max(first + 1, Math.round(right)));
  }

  /**
   * @param {number} top
   * @param {number} height
   * @param {number} [maxNoise] Isolated short segments are omitted if they total at most this many pixels
   */
  path(top, height, maxNoise = 0) {
    const segments = [];
    for (let from = this.pixels.indexOf(1), to = 0; from >= 0; from = this.pixels.indexOf(1, to)) {
      to = this.pixels.indexOf(0, from);
      if (to < 0) to = this.pixels.length;
      segments.push({ from, width: to - from });
    }
    const isShort = (/** @type {{ width: number }} */ segment) => segment.width <= 2;
    const shortWidth = segments.filter(isShort).reduce((sum, segment) => sum + segment.width, 0);
    const kept = shortWidth <= maxNoise ? segments.filter((segment) => !isShort(segment)) : segments;
    return kept.map(({ from, width }) => `M${from} ${top}h${width}v${height}h${-width}z`).join('');
  }
}

/** @param {Scale} scale @param {Iterable<Interval>} intervals @param {number} minWidth @returns {[left: number, right: number, count: number][]} */
function mergeIntervals(scale, intervals, minWidth) {
  /** @type {[number, number, number][]} */
  const found = [];
  for (const [from, to] of intervals) {
    const start = toPixel(scale, from);
    const left = Math.max(start, -4);
    const right = Math.min(Math.max(toPixel(scale, to), start + minWidth), scale.width + 4);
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
  const x = round(Math.max(toPixel(scale, from), 0) - 5);
  return `M${x} 4.5v5.5M${x} 11.7v1.6`;
}

/** Ticks at round steps of the time axis. @param {Scale} scale @returns {number[]} Nanoseconds, from the first visible tick */
export function ticks(scale) {
  const minStep = ((scale.to - scale.from) * 80) / Math.max(scale.width, 80);
  const size = 10 ** Math.floor(Math.log10(Math.max(minStep, 1)));
  // Powers of ten are not round numbers of minutes or hours.
  const step =
    minStep > 5 * SECOND ? timeStep(minStep / 1e6, 1) * 1e6 : ([1, 2, 5].find((factor) => factor * size >= minStep) ?? 10) * size;
  const found = [];
  for (let time = Math.ceil(scale.from / step) * step; time < scale.to; time += step) found.push(time);
  return found;
}

/** The smallest step that the usual format of a duration shows at this time. @param {number} time */
function usualResolution(time) {
  if (time < 60 * SECOND) return 10 ** (Math.floor(Math.log10(time)) - 2);
  if (time < 3600 * SECOND) return SECOND;
  return time < 86_400 * SECOND ? 60 * SECOND : 3600 * SECOND;
}

/** The label of a tick. On a zoomed axis, it has as many digits as the ticks need to differ. @param {number} time @param {number[]} all */
export function tickLabel(time, all) {
  if (time === 0) return '0';
  const [first = 0, second = Infinity] = all;
  const [step, last] = [second - first, all.at(-1) ?? time];
  if (step >= usualResolution(last)) return duration(time);
  const [exponent, unit] = last >= SECOND ? [9, 's'] : last >= 1e6 ? [6, 'ms'] : [3, 'µs'];
  const decimals = Math.max(0, exponent - Math.floor(Math.log10(Math.round(step))));
  return `${(time / 10 ** exponent).toFixed(decimals)} ${unit}`;
}
