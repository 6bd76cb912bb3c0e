// Numbers over time and durations, as the charts show them. Pure but for the question to the server.

import { rows } from '../shared/api.js';
import { timeStep } from '../shared/chart.js';
import { writeDuration } from '../shared/format.js';
import { moment, times, toMs } from '../shared/time.js';

/** @typedef {import('./question.js').Question} Question */
/** @typedef {{ at: number, all: number, failed: number, durations: Map<number, number> }} Step `at`: milliseconds; `durations`: spans by the first bucket of a row */
/** @typedef {{ low: number, high: number, size: number }} Axis The rows of the chart of durations, in buckets: from, to, and how many a row has */
/** @typedef {Axis & { step: number, steps: Step[], partial: boolean }} Course `step`: milliseconds */

const STEPS = 60;
/** Buckets in a power of ten. */
export const PER_DECADE = 18;

/** @param {number} bucket @returns {number} Where it begins, in nanoseconds */
export const bucketFrom = (bucket) => 10 ** (bucket / PER_DECADE);
/** @param {number} nanos */
const bucketOf = (nanos) => (nanos >= 1 ? Math.floor(Math.log10(nanos) * PER_DECADE) : 0);

/** Milliseconds. @param {Question} asked */
const stepOf = (asked) => Math.max(1, timeStep(toMs(asked.range.to) - toMs(asked.range.from), STEPS));

/** @param {Question} asked @param {string} more What is asked of each step besides */
const query = (asked, more) =>
  `${asked.filter} | stats by (_time:${writeDuration(stepOf(asked) * 1e6)}) count() total, count() if (status_code:=2) failed${more}`;

/** What the charts show, in one question that can be read: for those who copy it. @param {Question} asked */
export const courseQuery = (asked) => query(asked, ', histogram(duration) durations');

/** The numbers, and where the durations lie. @param {Question} asked @param {AbortSignal} signal @returns {Promise<Course>} */
export async function counts(asked, signal) {
  // What took no time at all would leave little room for the others. It is in the lowest row.
  const found = await rows(query(asked, ', min(duration) if (duration:>0) least, max(duration) most'), times(asked.range), { signal });
  const [least, most] = [found.rows.map((row) => Number(row.least) || Infinity), found.rows.map((row) => Number(row.most))];
  const none = () => new Map();
  return {
    ...read(asked, found, none),
    ...axis(
      least.reduce((a, b) => Math.min(a, b), Infinity),
      most.reduce((a, b) => Math.max(a, b), 0),
    ),
  };
}

/**
 * The same with durations. The server counts what is shorter than the border of each row several times faster than it makes histograms.
 * @param {Question} asked @param {AbortSignal} signal @param {Course} counted @returns {Promise<Course>}
 */
export async function course(asked, signal, counted) {
  const { low, high, size } = counted;
  if (counted.steps.every((one) => one.all === 0)) return counted;
  const shorter = borders(counted).map((bucket, at) => `, count() if (duration:<${Math.ceil(bucketFrom(bucket))}) d${at}`);
  const found = await rows(query(asked, shorter.join('')), times(asked.range), { signal });
  return { ...read(asked, found, (row) => durations(row, counted)), low, high, size };
}

/** Where rows begin, without the first. @param {Axis} axis */
const borders = ({ low, high, size }) => Array.from({ length: Math.ceil((high - low) / size) - 1 }, (_, at) => low + (at + 1) * size);

/** Spans in each row, out of how many are shorter than its borders: `d0`, `d1` and so on. @param {Record<string, string>} row @param {Axis} axis */
export function durations(row, axis) {
  const found = new Map();
  let before = 0;
  [...borders(axis), axis.high].forEach((border, at) => {
    const shorter = Number(row[`d${at}`] ?? row.total);
    if (shorter > before) found.set(border - axis.size, shorter - before);
    before = shorter;
  });
  return found;
}

/** @param {Question} asked @param {{ rows: Record<string, string>[], partial: boolean }} found @param {(row: Record<string, string>) => Map<number, number>} lasting */
function read(asked, { rows: found, partial }, lasting) {
  const step = stepOf(asked);
  const steps = found.map((row) => ({
    at: toMs(moment(row._time ?? '') ?? 0n),
    all: Number(row.total),
    failed: Number(row.failed),
    durations: lasting(row),
  }));
  return { step, partial, steps: fill(steps, step, asked.range) };
}

/** Steps without spans have no row: they are empty, not absent. @param {Step[]} found @param {number} step @param {{ from: bigint, to: bigint }} range */
function fill(found, step, range) {
  const byTime = new Map(found.map((one) => [one.at, one]));
  /** @type {Step[]} */
  const steps = [];
  const first = found[0]?.at ?? 0;
  const [from, to] = [toMs(range.from), toMs(range.to)];
  // Steps begin where those of the server do.
  for (let at = first + Math.floor((from - first) / step) * step; at < to; at += step) {
    steps.push(byTime.get(at) ?? { at, all: 0, failed: 0, durations: new Map() });
  }
  return steps;
}

/**
 * Rows of the chart of durations: at most about 30, each some buckets high, and whole powers of ten where few are used.
 * @param {number} least The shortest duration, in nanoseconds @param {number} most The longest @returns {Axis}
 */
export function axis(least, most) {
  const isEmpty = least > most;
  const [from, to] = isEmpty ? [6 * PER_DECADE, 9 * PER_DECADE] : [bucketOf(least), bucketOf(most) + 1];
  const size = [1, 2, 3, 6, 9].find((one) => (to - from) / one <= 30) ?? 18;
  const low = Math.floor(from / size) * size;
  return { low, high: Math.max(Math.ceil(to / size) * size, low + 12 * size), size };
}

/** About how long the given part of a step's spans took at most. @param {Step} step @param {number} part @param {Axis} axis @returns {number} Nanoseconds */
export function quantile(step, part, { size }) {
  let left = step.all * part;
  for (const [row, hits] of [...step.durations].sort((a, b) => a[0] - b[0])) {
    left -= hits;
    if (left <= 0) return bucketFrom(row + size);
  }
  return 0;
}
