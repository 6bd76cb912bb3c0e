// What has changed of a service, an operation or a version, in a few words, and how much that weighs. Pure.

import { count } from '../shared/format.js';
import { minute } from '../shared/time.js';
import { LEAST, failsMore, isLonger } from '../shared/worse.js';

/** @typedef {import('./measures.js').Measured} Measured */
/** @typedef {import('./measures.js').Numbers} Numbers */
/** @typedef {import('../shared/marks.js').Mark} Mark */
/** @typedef {{ text: string, kind: 'failed' | 'warning' | 'second', weight: number }} Change What is worse weighs 1 or more, anything else less */

/** @param {number} ratio */
const timesAs = (ratio) => `${ratio < 10 ? ratio.toFixed(1) : count(ratio)}×`;

/** @param {Numbers} now @param {Numbers} usual @param {'p50' | 'p95'} which */
export const isSlower = (now, usual, which) => isLonger(now[which], usual[which], Math.min(now.count, usual.count));

/** Up or down by a fifth, and by more than counts differ by chance. @param {Numbers} now @param {Numbers} before */
export const hasOtherRate = (now, before) =>
  Math.abs(now.count - before.count) > Math.max(before.count / 5, 4 * Math.sqrt(now.count + before.count));

/** @param {Numbers} now @param {Numbers} usual @param {string} tail What each text ends with @returns {Change[]} */
function worse(now, usual, tail) {
  const slower = Math.max(
    .../** @type {const} */ (['p50', 'p95']).map((which) => (isSlower(now, usual, which) ? now[which] / usual[which] : 0)),
  );
  /** @type {Change[]} */
  const found = [];
  // All failing weighs as much as a thousand times slower.
  if (failsMore(now, usual)) found.push({ text: `more errors${tail}`, kind: 'failed', weight: 2 + 9 * (now.failed - usual.failed) });
  if (slower) found.push({ text: `${timesAs(slower)} slower${tail}`, kind: 'warning', weight: 1 + Math.min(10, Math.log2(slower)) });
  return found;
}

const JUMPS = /** @type {const} */ ([
  { mark: 'failing', text: 'more errors', kind: 'failed', weight: 2 },
  { mark: 'slower', text: 'slower', kind: 'warning', weight: 1.5 },
]);

/** Jumps after which an operation has not recovered. @param {Mark[]} marks By time */
const lasting = (marks) =>
  marks.filter((mark, at) => !marks.slice(at).some(({ kind, name }) => kind === 'recovered' && name === mark.name));

/**
 * Against the time before. A jump counts also where it is too young to move the numbers of the whole range.
 * @param {Measured} one @param {Mark[]} marks Its own @returns {Change[]} The heaviest first
 */
export function changesOf({ now, before }, marks) {
  if (now.count === 0) return [{ text: 'requests stopped', kind: 'warning', weight: 1 }];
  const found = before ? worse(now, before, '') : [];
  for (const { mark, ...jump } of JUMPS) {
    const first = lasting(marks).find(({ kind }) => kind === mark);
    if (!first) continue;
    // How many times slower the whole range is says nothing of the time since the jump.
    const text = `${jump.text} since ${minute(first.at)}`;
    const known = found.find(({ kind }) => kind === jump.kind);
    if (known) known.text = text;
    else found.push({ ...jump, text });
  }
  const version = marks.findLast(({ kind }) => kind === 'version');
  if (version) found.push({ text: `${version.version} since ${minute(version.at)}`, kind: 'second', weight: 0.6 });
  if (before && before.count >= LEAST && hasOtherRate(now, before))
    found.push({ text: `${now.count > before.count ? 'more' : 'fewer'} requests`, kind: 'second', weight: 0.3 });
  return found.sort((a, b) => b.weight - a.weight);
}

/**
 * How a version does against the most used of those that were there before it. Of two that were there at the begin, the name says which is older.
 * @param {Measured} one @param {Measured[]} versions @returns {Change[]}
 */
export function againstOlder(one, versions) {
  const firstSeen = (/** @type {Measured} */ of) => (of.before ? -1 : of.steps.findIndex((step) => step.all > 0));
  const isOlder = (/** @type {Measured} */ other) =>
    (firstSeen(other) - firstSeen(one) || other.value.localeCompare(one.value, 'en', { numeric: true })) < 0;
  // One that was replaced has most of its requests in the time before.
  const numbers = (/** @type {Measured} */ of) => (of.before && of.before.count > 2 * of.now.count ? of.before : of.now);
  const [older] = versions.filter((other) => other.value && isOlder(other)).sort((a, b) => numbers(b).count - numbers(a).count);
  return older && one.value && one.now.count > 0 ? worse(one.now, numbers(older), ` than ${older.value}`) : [];
}
