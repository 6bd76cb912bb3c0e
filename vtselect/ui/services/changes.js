// Describes and ranks the changes of a service, operation or version. Pure.

import { count } from '../shared/format.js';
import { formatMinute } from '../shared/time.js';
import { MIN_SAMPLE_SIZE, failsMore, isSignificantlyLonger } from '../shared/significance.js';

/** @typedef {import('./measures.js').GroupStats} GroupStats */
/** @typedef {import('./measures.js').RequestStats} RequestStats */
/** @typedef {import('../shared/marks.js').Mark} Mark */
/**
 * @typedef {{ text: string, kind: 'failed' | 'warning' | 'second', weight: number }} Change Regressions have a weight of 1 or more, other
 *   changes less
 */
/**
 * @typedef {object} VerdictResponse `/select/logsql/verdict`
 * @property {{ name: string } | null} baseline
 * @property {{ measure: string, value: number, baseline: number, is_regression: boolean }[]} comparisons
 */

/** @param {number} ratio */
const formatFactor = (ratio) => `${ratio < 10 ? ratio.toFixed(1) : count(ratio)}×`;

/** @param {RequestStats} now @param {RequestStats} baseline @param {'p50' | 'p95'} percentile */
export const isSlower = (now, baseline, percentile) =>
  isSignificantlyLonger(now[percentile], baseline[percentile], Math.min(now.count, baseline.count));

/** True if the rate changed by a fifth, and by more than random variation. @param {GroupStats} group */
export const hasRateChanged = ({ now, before, areCountsComparable }) =>
  areCountsComparable &&
  before !== null &&
  before.count >= MIN_SAMPLE_SIZE &&
  Math.abs(now.count - before.count) > Math.max(before.count / 5, 4 * Math.sqrt(now.count + before.count));

/** @param {RequestStats} now @param {RequestStats} baseline */
function regressions(now, baseline) {
  const slower = Math.max(
    .../** @type {const} */ (['p50', 'p95']).map((percentile) =>
      isSlower(now, baseline, percentile) ? now[percentile] / baseline[percentile] : 0,
    ),
  );
  return describeRegressions(failsMore(now, baseline) ? now.failed - baseline.failed : 0, slower, '');
}

/**
 * @param {number} addedErrors Increase of the failure rate, or 0
 * @param {number} slower Slowdown factor, or 0
 * @param {string} suffix Suffix for each text
 */
function describeRegressions(addedErrors, slower, suffix) {
  /** @type {Change[]} */
  const found = [];
  // A 100 % failure rate weighs as much as a 1000× slowdown.
  if (addedErrors) found.push({ text: `more errors${suffix}`, kind: 'failed', weight: 2 + 9 * addedErrors });
  if (slower) found.push({ text: `${formatFactor(slower)} slower${suffix}`, kind: 'warning', weight: 1 + Math.min(10, Math.log2(slower)) });
  return found;
}

/** It weighs more than any slowdown or failure rate. */
const OUTAGE = /** @type {const} */ ({ kind: 'failed', weight: 12 });

const CHANGE_POINT_TYPES = /** @type {const} */ ([
  { mark: 'failing', text: 'more errors', kind: 'failed', weight: 2 },
  { mark: 'slower', text: 'slower', kind: 'warning', weight: 1.5 },
]);

/** Change points from which the operation has not recovered. @param {Mark[]} marks Sorted by time */
const unrecovered = (marks) =>
  marks.filter((mark, index) => !marks.slice(index).some(({ kind, name }) => kind === 'recovered' && name === mark.name));

/**
 * Changes compared with the previous period. A change point counts even if it is too recent to affect the totals of the range.
 * @param {GroupStats} one
 * @param {Mark[]} marks The markers of this entry
 * @returns {Change[]} By descending weight
 */
export function detectChanges(one, marks) {
  const { now, before } = one;
  if (now.count === 0) return [{ ...OUTAGE, text: 'requests stopped' }];
  const found = before ? regressions(now, before) : [];
  for (const { mark, ...change } of CHANGE_POINT_TYPES) {
    const first = unrecovered(marks).find(({ kind }) => kind === mark);
    if (!first) continue;
    // The slowdown factor of the whole range does not apply to the time since the change point.
    const text = `${change.text} since ${formatMinute(first.at)}`;
    const existing = found.find(({ kind }) => kind === change.kind);
    if (existing) existing.text = text;
    else found.push({ ...change, text });
  }
  const version = marks.findLast(({ kind }) => kind === 'version');
  if (version) found.push({ text: `${version.version} since ${formatMinute(version.at)}`, kind: 'second', weight: 0.6 });
  if (one.silentSince) found.push({ ...OUTAGE, text: `no requests since ${formatMinute(one.silentSince)}` });
  else if (before && hasRateChanged(one))
    found.push({ text: `${now.count > before.count ? 'more' : 'fewer'} requests`, kind: 'second', weight: 0.3 });
  return found.sort((a, b) => b.weight - a.weight);
}

/**
 * The regressions in a verdict of the server.
 * @param {VerdictResponse} verdict
 * @returns {Change[]}
 */
export function describeVerdict({ baseline, comparisons }) {
  const proven = comparisons.filter((comparison) => comparison.is_regression);
  const errors = proven.filter(({ measure }) => measure === 'error_rate');
  const percentiles = proven.filter(({ measure }) => measure === 'p50' || measure === 'p95');
  const addedErrors = Math.max(0, ...errors.map((rate) => rate.value - rate.baseline));
  const slower = Math.max(0, ...percentiles.map((percentile) => percentile.value / Math.max(1, percentile.baseline)));
  const suffix = ` than ${baseline?.name}`;
  const found = describeRegressions(addedErrors, slower, suffix);
  if (proven.some(({ measure }) => measure === 'refusal_rate')) found.push({ text: `more refusals${suffix}`, kind: 'failed', weight: 2 });
  return found;
}
