// Rate, failures and durations of requests by some fields, now and in the period of the same length before.

import { rows } from '../shared/api.js';
import { timeStep } from '../shared/chart.js';
import { OF_STEPS, coursesOf, keyOf } from '../shared/courses.js';
import { writeDuration } from '../shared/format.js';
import { quote } from '../shared/logsql.js';
import { seconds, times, toMs } from '../shared/time.js';
import { LEAST } from '../shared/worse.js';

/** @typedef {import('../shared/time.js').Range} Range */
/** @typedef {{ count: number, rate: number, failed: number, p50: number, p95: number }} Numbers `failed` is a part of 1, durations are nanoseconds; NaN without requests */
/** @typedef {{ value: string, now: Numbers, before: Numbers | null, steps: import('../shared/courses.js').Step[] }} Measured `before` is missing where there was none */

export const REQUESTS = 'kind:in(2,5)';
const STEPS = 30;

/** @param {string} filter @param {string} field */
export const measureQuery = (filter, field) => `${filter} | stats by (${quote(field)}) ${OF_STEPS}`;

/**
 * @param {string} filter LogsQL
 * @param {string} field
 * @param {Range} range
 * @param {AbortSignal} signal
 * @returns {Promise<{ measured: Measured[], step: number, partial: boolean }>} Also what had many requests before, and has none now
 */
export async function measure(filter, field, range, signal) {
  const [now, before, steps] = await Promise.all([
    rows(measureQuery(filter, field), times(range), { signal }),
    rows(measureQuery(filter, field), times({ from: range.from - (range.to - range.from), to: range.from }), { signal }),
    coursesBy(filter, [field], range, STEPS, signal),
  ]);
  const byValue = (/** @type {Record<string, string>[]} */ found) => new Map(found.map((row) => [row[field] ?? '', read(row, range)]));
  const [current, old] = [byValue(now.rows), byValue(before.rows)];
  for (const [value, { count }] of old) if (count >= LEAST && !current.has(value)) current.set(value, read({ total: '0' }, range));
  const measured = [...current].map(([value, numbers]) => ({
    value,
    now: numbers,
    before: old.get(value) ?? null,
    steps: steps.courses.get(keyOf({ [field]: value }, [field])) ?? [],
  }));
  return { measured, step: steps.step, partial: now.partial || before.partial || steps.partial };
}

/** @param {string} filter @param {string[]} fields @param {Range} range @param {number} count About so many steps @param {AbortSignal} signal */
export async function coursesBy(filter, fields, range, count, signal) {
  const step = timeStep(toMs(range.to) - toMs(range.from), count);
  const by = [`_time:${writeDuration(step * 1e6)}`, ...fields.map(quote)].join(', ');
  const found = await rows(`${filter} | stats by (${by}) ${OF_STEPS}`, times(range), { signal });
  return { courses: coursesOf(found.rows, fields, step, range), step, partial: found.partial };
}

/** The time that the steps of a course cover: they begin and end at round times. @param {Range} range @param {number} step Milliseconds */
export function covered({ from, to }, step) {
  const size = BigInt(step) * 1_000_000n;
  return { from: (from / size) * size, to: ((to + size - 1n) / size) * size };
}

/** @param {Record<string, string>} row @param {Range} range @returns {Numbers} */
function read(row, range) {
  const count = Number(row.total);
  return { count, rate: count / seconds(range), failed: Number(row.failed) / count, p50: Number(row.p50), p95: Number(row.p95) };
}
