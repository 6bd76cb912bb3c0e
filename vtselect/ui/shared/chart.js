// What charts share: steps of axes, and small courses over time beside numbers.

import { svg } from './dom.js';
import { duration } from './format.js';
import { clock, day, fromMs, minute, toMs } from './time.js';

const SECOND = 1000;
const MINUTE = 60 * SECOND;
const HOUR = 60 * MINUTE;
const DAY = 24 * HOUR;
const STEPS = [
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
 * The width of about `count` steps of a time axis. @param {number} ms The axis' length @param {number} count
 * @returns {number} Milliseconds
 */
export function timeStep(ms, count) {
  return STEPS.find((step) => ms / step <= count) ?? Math.ceil(ms / count / DAY) * DAY;
}

/**
 * Round times of an axis as the chosen clock shows them.
 * @param {{ from: bigint, to: bigint }} range
 * @param {number} count At most about so many
 * @returns {{ at: number, text: string }[]} `at` between 0 and 1
 */
export function timeTicks(range, count) {
  const [from, to] = [toMs(range.from), toMs(range.to)];
  const step = timeStep(to - from, count);
  // Days and hours begin where the clock that is shown says so, which may be changed on the way.
  const shift = (/** @type {number} */ before, /** @type {number} */ at) => (step > HOUR ? ahead(before) - ahead(at) : 0);
  const read =
    step >= DAY
      ? (/** @type {bigint} */ at) => day(at).slice(5)
      : step >= MINUTE
        ? minute
        : (/** @type {bigint} */ at) => clock(at, step < SECOND ? 3 : 0);
  const ticks = [];
  let at = Math.ceil((from + ahead(from)) / step) * step - ahead(from);
  at += shift(from, at);
  while (at < to) {
    const place = (at - from) / (to - from);
    // At the very end its text would stick out.
    if (place >= 0 && place < 0.98) ticks.push({ at: place, text: read(fromMs(at)) });
    // Some clocks went on by as much as a step.
    at += Math.max(step + shift(at, at + step), Math.min(step, HOUR));
  }
  return ticks;
}

/** By how much the clock that is shown is ahead of UTC. @param {number} ms A time @returns {number} Milliseconds */
function ahead(ms) {
  const at = fromMs(ms);
  return Math.round((Date.parse(`${day(at)}T${clock(at)}Z`) - ms) / MINUTE) * MINUTE;
}

/** A round number at or above the greatest value, for the top of an axis. @param {number} most */
export function top(most) {
  if (most <= 0) return 1;
  const size = 10 ** Math.floor(Math.log10(most));
  return ([1, 1.5, 2, 3, 4, 5, 6, 8, 10].find((part) => part * size >= most) ?? 10) * size;
}

/**
 * A course over time without axes: grey bars, failures on top of them.
 * @param {readonly { all: number, failed: number }[]} steps
 * @param {string} label What it shows, for people who do not see it
 * @param {number} [most] What the whole height stands for
 */
export function course(steps, label, most = Math.max(1, ...steps.map((step) => step.all))) {
  /** @param {(step: { all: number, failed: number }) => [number, number]} part Begin and end of a bar */
  const bars = (part) =>
    steps
      .map((step, at) => {
        const [from, to] = part(step);
        return to > from ? `M${at} ${(1 - to / most) * 20}h.8v${((to - from) / most) * 20}h-.8z` : '';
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
 * Durations over time without axes: a line for what 95 % stay under, and a faint one for half.
 * @param {readonly { p50?: number, p95?: number }[]} steps
 * @param {number} [most] Nanoseconds that the whole height stands for
 */
export function durationCourse(steps, most) {
  const known = steps.flatMap((step) => step.p95 || []);
  const height = most ?? Math.max(1, ...known) * 1.1;
  /** It has gaps where nothing was measured. @param {'p50' | 'p95'} which */
  const line = (which) =>
    steps
      .map((step, at) => {
        const y = ((1 - (step[which] ?? 0) / height) * 20).toFixed(2);
        if (!step[which]) return '';
        return steps[at - 1]?.[which] ? `V${y}h1` : `M${at} ${y}h1`;
      })
      .join('');
  const label = known.length
    ? `p95 over time, from ${duration(Math.min(...known))} to ${duration(Math.max(...known))}`
    : 'No durations over time';
  return svg(
    'svg',
    { class: 'course', viewBox: `0 0 ${steps.length} 20`, preserveAspectRatio: 'none', role: 'img', 'aria-label': label },
    svg('path', { class: 'half', d: line('p50') }),
    svg('path', { class: 'most', d: line('p95') }),
  );
}
