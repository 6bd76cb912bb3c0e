// The course over time of each group of spans, out of rows that are grouped by time and by some fields.

import { moment, toMs } from './time.js';

/** @typedef {Record<string, string>} Row */
/** @typedef {{ all: number, failed: number, p50: number, p95: number }} Step Durations are nanoseconds, and 0 where they are not known */

/** What `stats` has to give for a course. */
export const OF_STEPS = 'count() total, count() if (status_code:=2) failed, quantile(0.5, duration) p50, quantile(0.95, duration) p95';

/** What tells groups apart. @param {Row} row @param {string[]} fields */
export const keyOf = (row, fields) => JSON.stringify(fields.map((field) => row[field] ?? ''));

/**
 * @param {Row[]} rows With `_time`, and what `OF_STEPS` gives
 * @param {string[]} fields
 * @param {number} step Milliseconds
 * @param {{ from: bigint, to: bigint }} range
 * @returns {Map<string, Step[]>} All steps of the range, by `keyOf`
 */
export function coursesOf(rows, fields, step, range) {
  const first = Math.floor(toMs(range.from) / step);
  const size = Math.ceil(toMs(range.to) / step) - first;
  /** @type {Map<string, Step[]>} */
  const courses = new Map();
  for (const row of rows) {
    const key = keyOf(row, fields);
    const steps = courses.get(key) ?? Array.from({ length: size }, () => ({ all: 0, failed: 0, p50: 0, p95: 0 }));
    const at = Math.floor(toMs(moment(row._time ?? '') ?? 0n) / step) - first;
    if (steps[at]) steps[at] = { all: Number(row.total), failed: Number(row.failed), p50: Number(row.p50) || 0, p95: Number(row.p95) || 0 };
    courses.set(key, steps);
  }
  return courses;
}
