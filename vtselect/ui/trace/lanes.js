// Assigns flame graph lanes: a span goes below its parent, in the same lane as its siblings unless they overlap.

import { endOf } from './outline.js';

/** @typedef {import('./model.js').TraceModel} TraceModel */

/** Number of lower lanes to try. Beyond them, spans overlap. */
const MAX_LANE_ATTEMPTS = 64;

/** The lane of each span. @param {TraceModel} model */
export function assignLanes({ trace, tree }) {
  const lane = new Int32Array(trace.count);
  /** End time of the last span in each lane. @type {number[]} */
  const laneEnds = [];
  // Sorted by start, so that the end of the last span shows whether a lane is free.
  const order = [...tree.order].sort(
    (a, b) => (trace.start[a] ?? 0) - (trace.start[b] ?? 0) || (tree.depth[a] ?? 0) - (tree.depth[b] ?? 0),
  );
  let lines = 0;
  for (const span of order) {
    const parent = trace.parent[span] ?? -1;
    const first = parent >= 0 ? (lane[parent] ?? 0) + 1 : 0;
    let candidate = first;
    while ((laneEnds[candidate] ?? 0) > (trace.start[span] ?? 0) && candidate < first + MAX_LANE_ATTEMPTS) candidate += 1;
    lane[span] = candidate;
    laneEnds[candidate] = Math.max(laneEnds[candidate] ?? 0, endOf(trace, span));
    lines = Math.max(lines, candidate + 1);
  }
  return { lane, lines };
}
