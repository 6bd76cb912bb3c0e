// Assigns flame graph lanes: a span goes below its parent, in the same lane as its siblings unless they overlap.

import { endOf } from './outline.js';

/** @typedef {import('./model.js').TraceModel} TraceModel */

/** Number of lower lanes to try. Beyond them, spans overlap. */
const MAX_LANE_ATTEMPTS = 64;
/** A canvas cannot be much higher. Deeper spans share the last lane. */
export const MAX_LANES = 798;

/** The lane of each span, or -1 if it is not shown. @param {TraceModel} model @param {(span: number) => boolean} [isShown] */
export function assignLanes({ trace, tree }, isShown = () => true) {
  const lane = new Int32Array(trace.count).fill(-1);
  /** The lane of each span, or else of its nearest ancestor that is shown. */
  const laneAbove = new Int32Array(trace.count).fill(-1);
  /** End time of the last span in each lane. @type {number[]} */
  const laneEnds = [];
  // Sorted by start, so that the end of the last span shows whether a lane is free.
  const order = [...tree.order].sort(
    (a, b) => (trace.start[a] ?? 0) - (trace.start[b] ?? 0) || (tree.depth[a] ?? 0) - (tree.depth[b] ?? 0),
  );
  let lines = 0;
  for (const span of order) {
    const parent = trace.parent[span] ?? -1;
    laneAbove[span] = laneAbove[parent] ?? -1;
    if (!isShown(span)) continue;
    // A span may start before its parent, which then has no lane yet.
    const first = Math.max((laneAbove[span] ?? -1) + 1, parent >= 0 && isShown(parent) ? 1 : 0);
    let candidate = first;
    while ((laneEnds[candidate] ?? 0) > (trace.start[span] ?? 0) && candidate < first + MAX_LANE_ATTEMPTS) candidate += 1;
    candidate = Math.min(candidate, MAX_LANES - 1);
    lane[span] = laneAbove[span] = candidate;
    laneEnds[candidate] = Math.max(laneEnds[candidate] ?? 0, endOf(trace, span));
    lines = Math.max(lines, candidate + 1);
  }
  return { lane, lines };
}
