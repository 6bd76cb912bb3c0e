// Classifies calls as failing, slow or normal.

import { isSignificantlyLonger } from '../shared/significance.js';

/** @typedef {import('./types.js').Call} Call */

/** Minimum increase of the queue wait that counts, in nanoseconds. Some waiting in a queue is normal. */
const MIN_WAIT_INCREASE_NS = 1e8;

/** @param {Call} call @returns {'bad' | 'slow' | ''} */
export function callHealth(call) {
  if (call.calls > 0 && call.failed / call.calls >= 0.01) return 'bad';
  return isSlow(call) || waitsLonger(call) ? 'slow' : '';
}

/** @param {Call} call */
export const isSlow = ({ p95, calls, before }) => before !== null && isSignificantlyLonger(p95, before.p95, Math.min(calls, before.calls));

/** @param {Call} call */
export const waitsLonger = ({ wait_p95: wait = 0, calls, before }) =>
  before?.wait_p95 !== undefined && isSignificantlyLonger(wait, before.wait_p95, Math.min(calls, before.calls), MIN_WAIT_INCREASE_NS);

/** Sort order: most failures first, then slow calls, then by call count. @param {Call} a @param {Call} b */
export function worstFirst(a, b) {
  const rank = (/** @type {Call} */ call) => ({ bad: 2 + call.failed, slow: 1, '': 0 })[callHealth(call)];
  return rank(b) - rank(a) || b.calls - a.calls;
}
