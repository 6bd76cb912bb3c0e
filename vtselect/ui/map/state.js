// When a call is worth a colour.

import { isLonger } from '../shared/worse.js';

/** @typedef {import('./types.js').Call} Call */

/** Nanoseconds. Queues are there to be waited in. */
const NOTICED_WAIT = 1e8;

/** @param {Call} call @returns {'bad' | 'slow' | ''} */
export function stateOf(call) {
  if (call.calls > 0 && call.failed / call.calls >= 0.01) return 'bad';
  return isSlow(call) || waitsLonger(call) ? 'slow' : '';
}

/** @param {Call} call */
export const isSlow = ({ p95, calls, before }) => before !== null && isLonger(p95, before.p95, Math.min(calls, before.calls));

/** @param {Call} call */
export const waitsLonger = ({ wait_p95: wait = 0, calls, before }) =>
  before?.wait_p95 !== undefined && isLonger(wait, before.wait_p95, Math.min(calls, before.calls), NOTICED_WAIT);

/** For sorting: what fails most often, then what is slow, then what is called most. @param {Call} a @param {Call} b */
export function worstFirst(a, b) {
  const rank = (/** @type {Call} */ call) => ({ bad: 2 + call.failed, slow: 1, '': 0 })[stateOf(call)];
  return rank(b) - rank(a) || b.calls - a.calls;
}
