// Where spans lie in the flame: below their parent, and beside siblings unless those run at the same time.

import { endOf } from './outline.js';

/** @typedef {import('./model.js').Model} Model */

/** So many lines below its own are tried; beyond them spans lie upon each other. */
const TRIES = 64;

/** The line of each span. @param {Model} model */
export function lanesOf({ trace, tree }) {
  const lane = new Int32Array(trace.count);
  /** When the last span of a line ends. @type {number[]} */
  const until = [];
  // In order of start, so that the end of the last span says whether a line is free.
  const order = [...tree.order].sort(
    (a, b) => (trace.start[a] ?? 0) - (trace.start[b] ?? 0) || (tree.depth[a] ?? 0) - (tree.depth[b] ?? 0),
  );
  let lines = 0;
  for (const span of order) {
    const up = trace.parent[span] ?? -1;
    const first = up >= 0 ? (lane[up] ?? 0) + 1 : 0;
    let at = first;
    while ((until[at] ?? 0) > (trace.start[span] ?? 0) && at < first + TRIES) at += 1;
    lane[span] = at;
    until[at] = Math.max(until[at] ?? 0, endOf(trace, span));
    lines = Math.max(lines, at + 1);
  }
  return { lane, lines };
}
