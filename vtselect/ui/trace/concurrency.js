// How the calls of a group overlap, and which service they reach. Pure.

import { count } from '../shared/format.js';
import { endOf, serviceOf } from './outline.js';
import { childrenOf } from './tree.js';

/** @typedef {import('./types.js').Trace} Trace */
/** @typedef {import('./bars.js').Interval} Interval */

/** A worker may start its next call just before the span of its last one ends. This share of a call does not count as overlap. */
const OVERLAP_TOLERANCE = 0.05;

/** @param {Interval} interval */
const releaseTime = ([from, to]) => to - (to - from) * OVERLAP_TOLERANCE;

/** @param {Trace} trace @param {number[]} spans @returns {Interval[]} */
export const intervalsOf = (trace, spans) => spans.map((span) => [trace.start[span] ?? 0, endOf(trace, span)]);

/** The most calls that ran at once. @param {Interval[]} calls Sorted by start */
export function peakConcurrency(calls) {
  const ends = Float64Array.from(calls, releaseTime).sort();
  let ended = 0;
  let peak = 1;
  calls.forEach(([start], index) => {
    while ((ends[ended] ?? Infinity) <= start) ended += 1;
    peak = Math.max(peak, index + 1 - ended);
  });
  return peak;
}

/** @param {import('./types.js').CallGroup} group */
export function describeConcurrency({ concurrency, members }) {
  if (concurrency === 1) return 'sequential';
  return concurrency === members.length ? 'all at once' : `${count(concurrency)} at a time`;
}

/** Puts each call into the lane that becomes free first. @param {Interval[]} calls Sorted by start @param {number} laneCount */
export function splitIntoLanes(calls, laneCount) {
  const lanes = Array.from({ length: laneCount }, () => ({ freeAt: -Infinity, calls: /** @type {Interval[]} */ ([]) }));
  for (const call of calls) {
    const lane = lanes.reduce((first, other) => (other.freeAt < first.freeAt ? other : first));
    lane.calls.push(call);
    lane.freeAt = Math.max(lane.freeAt, releaseTime(call));
  }
  return lanes.map((lane) => lane.calls);
}

/** A call may be wrapped in a few spans of the caller, such as a retry and an HTTP request. */
const MAX_CALLEE_DEPTH = 3;

/** The first other services below the calls. @param {Trace} trace @param {import('./types.js').Tree} tree @param {number[]} calls */
export function calleesOf(trace, tree, calls) {
  /** @type {Set<string>} */
  const callees = new Set();
  /** @param {number} span @param {number} depth */
  const visit = (span, depth) => {
    if (!tree.below[span] || depth > MAX_CALLEE_DEPTH) return;
    for (const child of childrenOf(tree, span)) {
      if (trace.service[child] === trace.service[span]) visit(child, depth + 1);
      else callees.add(serviceOf(trace, child));
    }
  };
  for (const call of calls) visit(call, 1);
  return [...callees];
}
