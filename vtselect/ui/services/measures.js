// Rate, failures and durations of requests by field, for the time range and the preceding period of the same length.

import { fetchCoverage } from '../shared/coverage.js';
import { queryTraffic } from '../shared/api.js';
import { timeStep } from '../shared/chart.js';
import { SERIES_STATS, seriesByGroup, groupKey } from '../shared/series.js';
import { serializeDuration } from '../shared/format.js';
import { allOf, quote } from '../shared/logsql.js';
import { fromMs, previousPeriod, rangeSeconds, rangeParams, toMs } from '../shared/time.js';
import { MIN_SAMPLE_SIZE } from '../shared/significance.js';
import { findSilence, isUsualPause } from './silence.js';

/** @typedef {import('../shared/time.js').TimeRange} TimeRange */
/**
 * @typedef {{ count: number, rate: number, failed: number, p50: number, p95: number }} RequestStats
 *   `failed` is a fraction and durations are nanoseconds; NaN without requests
 */
/**
 * @typedef {object} GroupStats
 * @property {string} value
 * @property {RequestStats} now
 * @property {RequestStats | null} before Null if the previous period has no requests
 * @property {boolean} areCountsComparable False unless both periods are fully stored. Error rates and durations need only a part
 * @property {import('../shared/series.js').SeriesStep[]} steps
 * @property {bigint | null} [silentSince] Set if the requests have stopped within the range
 */

export const REQUEST_FILTER = 'kind:in(2,5)';
const SPARKLINE_STEPS = 30;
/** In a much longer range, one step could hide a recent outage. */
const RECENT_MS = 3_600_000;
/** The range may be too short, or its steps too long, to show the usual pauses. They are taken from a day in steps of five minutes. */
const HISTORY = { ms: 86_400_000, steps: 288 };

/** @param {string} filter @param {string} field */
export const statsQuery = (filter, field) => `${filter} | stats by (${quote(field)}) ${SERIES_STATS}`;

/**
 * @param {string} filter LogsQL
 * @param {string} field
 * @param {TimeRange} range
 * @param {import('../shared/api.js').RequestOptions} options
 * @returns {Promise<{ measured: GroupStats[], step: number, partial: boolean, previousCoverage: import('../shared/coverage.js').Coverage }>}
 *   Includes values that had many requests before and have none now
 */
export async function fetchGroupStats(filter, field, range, options) {
  const earlier = previousPeriod(range);
  const end = Math.min(toMs(range.to), Date.now());
  const isLong = end - toMs(range.from) > 2 * RECENT_MS;
  const [now, before, steps, recentSteps, coverage, previousCoverage] = await Promise.all([
    queryTraffic(statsQuery(filter, field), rangeParams(range), options),
    queryTraffic(statsQuery(filter, field), rangeParams(earlier), options),
    fetchSeries(filter, [field], range, SPARKLINE_STEPS, options),
    isLong ? fetchSeries(filter, [field], { from: fromMs(end - RECENT_MS), to: fromMs(end) }, SPARKLINE_STEPS, options) : null,
    fetchCoverage(range, options.signal),
    fetchCoverage(earlier, options.signal),
  ]);
  const byValue = (/** @type {Record<string, string>[]} */ found) =>
    new Map(found.map((row) => [row[field] ?? '', parseStats(row, range)]));
  const [current, previous] = [byValue(now.rows), byValue(before.rows)];
  for (const [value, { count }] of previous)
    if (count >= MIN_SAMPLE_SIZE && !current.has(value)) current.set(value, parseStats({ total: '0' }, range));
  const all = [...current].map(([value, numbers]) => ({
    value,
    now: numbers,
    before: previous.get(value) ?? null,
    areCountsComparable: coverage === 'full' && previousCoverage === 'full',
    steps: steps.courses.get(groupKey({ [field]: value }, [field])) ?? [],
    silentSince: silenceIn(steps, field, value, end) ?? (recentSteps && silenceIn(recentSteps, field, value, end)),
  }));
  const silent = all.filter((one) => one.silentSince || one.now.count === 0).map(({ value }) => value);
  const pausing = await fetchPausing(filter, field, silent, end, options);
  const measured = all.flatMap((one) => {
    if (!pausing.has(one.value)) return [one];
    return one.now.count > 0 ? [{ ...one, silentSince: null }] : [];
  });
  return { measured, step: steps.step, partial: now.partial || before.partial || steps.partial, previousCoverage };
}

/**
 * Those of the silent values that are often as quiet.
 * @param {string} filter @param {string} field @param {string[]} silent @param {number} end Milliseconds
 * @param {import('../shared/api.js').RequestOptions} options
 */
async function fetchPausing(filter, field, silent, end, options) {
  if (silent.length === 0) return new Set();
  const ofSilent = allOf(filter, `${quote(field)}:in(${silent.map((value) => JSON.stringify(value))})`);
  const series = await fetchSeries(ofSilent, [field], { from: fromMs(end - HISTORY.ms), to: fromMs(end) }, HISTORY.steps, options);
  return new Set(silent.filter((value) => isUsualPause(countsOf(series, field, value), { ...series, end })));
}

/** @param {Awaited<ReturnType<typeof fetchSeries>>} series @param {string} field @param {string} value */
const countsOf = ({ courses }, field, value) => (courses.get(groupKey({ [field]: value }, [field])) ?? []).map(({ all }) => all);

/** @param {Awaited<ReturnType<typeof fetchSeries>>} series @param {string} field @param {string} value @param {number} end Milliseconds */
function silenceIn(series, field, value, end) {
  const since = findSilence(countsOf(series, field, value), { ...series, end });
  return since === null ? null : fromMs(since);
}

/**
 * @param {string} filter
 * @param {string[]} fields
 * @param {{ from: bigint, to: bigint }} range
 * @param {number} count Approximate number of steps
 * @param {import('../shared/api.js').RequestOptions} options
 */
export async function fetchSeries(filter, fields, range, count, options) {
  const step = timeStep(toMs(range.to) - toMs(range.from), count);
  const by = [`_time:${serializeDuration(step * 1e6)}`, ...fields.map(quote)].join(', ');
  const found = await queryTraffic(`${filter} | stats by (${by}) ${SERIES_STATS}`, rangeParams(range), options);
  return {
    courses: seriesByGroup(found.rows, fields, step, range),
    start: toMs(alignRange(range, step).from),
    step,
    partial: found.partial,
  };
}

/**
 * The range covered by the steps of a series, which are aligned to round times.
 * @param {{ from: bigint, to: bigint }} range
 * @param {number} step Milliseconds
 */
export function alignRange({ from, to }, step) {
  const size = BigInt(step) * 1_000_000n;
  return { from: (from / size) * size, to: ((to + size - 1n) / size) * size };
}

/** @param {Record<string, string>} row @param {TimeRange} range @returns {RequestStats} */
function parseStats(row, range) {
  const count = Number(row.total);
  return { count, rate: count / rangeSeconds(range), failed: Number(row.failed) / count, p50: Number(row.p50), p95: Number(row.p95) };
}
