// Shared chart code: axis steps and sparklines.

import { svg } from './dom.js';
import { duration } from './format.js';
import { formatClock, formatDate, fromMs, formatMinute, toMs } from './time.js';

const SECOND = 1000;
const MINUTE = 60 * SECOND;
const HOUR = 60 * MINUTE;
const DAY = 24 * HOUR;
const TIME_STEPS = [
  1,
  2,
  5,
  10,
  20,
  50,
  100,
  200,
  500,
  SECOND,
  2 * SECOND,
  5 * SECOND,
  10 * SECOND,
  15 * SECOND,
  30 * SECOND,
  MINUTE,
  2 * MINUTE,
  5 * MINUTE,
  10 * MINUTE,
  15 * MINUTE,
  30 * MINUTE,
  HOUR,
  2 * HOUR,
  3 * HOUR,
  6 * HOUR,
  12 * HOUR,
  DAY,
  2 * DAY,
  7 * DAY,
];

/**
 * A round step that divides a time axis into about `count` steps.
 * @param {number} ms Length of the axis
 * @param {number} count
 * @returns {number} Milliseconds
 */
export function timeStep(ms, count) {
  return TIME_STEPS.find((step) => ms / step <= count) ?? Math.ceil(ms / count / DAY) * DAY;
}

/**
 * Axis ticks at round times in the selected time zone.
 * @param {{ from: bigint, to: bigint }} range
 * @param {number} count Approximate maximum number of ticks
 * @returns {{ at: number, text: string }[]} `at` between 0 and 1
 */
export function timeTicks(range, count) {
  const [from, to] = [toMs(range.from), toMs(range.to)];
  const step = timeStep(to - from, count);
  // Days and hours start according to the selected time zone, whose offset may change within the range.
  const shift = (/** @type {number} */ before, /** @type {number} */ time) => (step > HOUR ? utcOffset(before) - utcOffset(time) : 0);
  const format =
    step >= DAY
      ? (/** @type {bigint} */ time) => formatDate(time).slice(5)
      : step >= MINUTE
        ? formatMinute
        : (/** @type {bigint} */ time) => formatClock(time, step < SECOND ? 3 : 0);
  const ticks = [];
  let time = Math.ceil((from + utcOffset(from)) / step) * step - utcOffset(from);
  time += shift(from, time);
  while (time < to) {
    const fraction = (time - from) / (to - from);
    // A label at the very end would overflow.
    if (fraction >= 0 && fraction < 0.98) ticks.push({ at: fraction, text: format(fromMs(time)) });
    // A daylight saving shift can be as large as a step.
    time += Math.max(step + shift(time, time + step), Math.min(step, HOUR));
  }
  return ticks;
}

/** UTC offset of the selected time zone. @param {number} ms A time @returns {number} Milliseconds */
function utcOffset(ms) {
  const time = fromMs(ms);
  return Math.round((Date.parse(`${formatDate(time)}T${formatClock(time)}Z`) - ms) / MINUTE) * MINUTE;
}

/** A round number at or above the maximum, for the top of an axis. @param {number} max */
export function axisMax(max) {
  if (max <= 0) return 1;
  const size = 10 ** Math.floor(Math.log10(max));
  return ([1, 1.5, 2, 3, 4, 5, 6, 8, 10].find((factor) => factor * size >= max) ?? 10) * size;
}

/**
 * A sparkline of counts: gray bars with the failures on top.
 * @param {readonly { all: number, failed: number }[]} steps
 * @param {string} label Text for screen readers
 * @param {number} [max] The value at full height
 */
export function countSparkline(steps, label, max = Math.max(1, ...steps.map((step) => step.all))) {
  /** @param {(step: { all: number, failed: number }) => [number, number]} bounds Returns the bottom and top of a bar */
  const bars = (bounds) =>
    steps
      .map((step, index) => {
        const [from, to] = bounds(step);
        return to > from ? `M${index} ${(1 - to / max) * 20}h.8v${((to - from) / max) * 20}h-.8z` : '';
      })
      .join('');
  return svg(
    'svg',
    { class: 'course', viewBox: `0 0 ${steps.length} 20`, preserveAspectRatio: 'none', role: 'img', 'aria-label': label },
    svg('path', { class: 'all', d: bars((step) => [0, step.all - step.failed]) }),
    svg('path', { class: 'bad', d: bars((step) => [step.all - step.failed, step.all]) }),
  );
}

/**
 * A sparkline of durations: a line for p95 and a faint one for p50.
 * @param {readonly { p50?: number, p95?: number }[]} steps
 * @param {number} [max] Nanoseconds at full height
 */
export function durationSparkline(steps, max) {
  const values = steps.flatMap((step) => step.p95 || []);
  const height = max ?? Math.max(1, ...values) * 1.1;
  /** The line has gaps where there is no data. @param {'p50' | 'p95'} percentile */
  const line = (percentile) =>
    steps
      .map((step, index) => {
        const y = ((1 - (step[percentile] ?? 0) / height) * 20).toFixed(2);
        if (!step[percentile]) return '';
        return steps[index - 1]?.[percentile] ? `V${y}h1` : `M${index} ${y}h1`;
      })
      .join('');
  const label = values.length
    ? `p95 over time, from ${duration(Math.min(...values))} to ${duration(Math.max(...values))}`
    : 'No durations over time';
  return svg(
    'svg',
    { class: 'course', viewBox: `0 0 ${steps.length} 20`, preserveAspectRatio: 'none', role: 'img', 'aria-label': label },
    svg('path', { class: 'half', d: line('p50') }),
    svg('path', { class: 'most', d: line('p95') }),
  );
}
