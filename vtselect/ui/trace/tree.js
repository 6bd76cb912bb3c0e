// Who is below whom, as lists of places.

import { FAILED } from './outline.js';

/** @typedef {import('./types.js').Trace} Trace */
/** @typedef {import('./types.js').Tree} Tree */

/** @param {Trace} trace @returns {Tree} */
export function treeOf(trace) {
  const { count, parent } = trace;
  const first = new Int32Array(count + 1);
  const roots = [];
  for (let span = 0; span < count; span++) {
    const up = parent[span] ?? -1;
    if (up >= 0) first[up + 1] = (first[up + 1] ?? 0) + 1;
    else roots.push(span);
  }
  for (let span = 0; span < count; span++) first[span + 1] = (first[span + 1] ?? 0) + (first[span] ?? 0);
  const next = first.slice();
  const children = new Int32Array(count - roots.length);
  for (let span = 0; span < count; span++) {
    const up = parent[span] ?? -1;
    if (up < 0) continue;
    const place = next[up] ?? 0;
    children[place] = span;
    next[up] = place + 1;
  }
  const tree = {
    first,
    children,
    roots: Int32Array.from(roots),
    ...walk(count, first, children, roots),
    below: new Int32Array(count),
    failedBelow: new Int32Array(count),
  };
  addUp(trace, tree);
  return tree;
}

/** @param {number} count @param {Int32Array} first @param {Int32Array} children @param {number[]} roots */
function walk(count, first, children, roots) {
  const order = new Int32Array(count);
  const depth = new Int32Array(count);
  const open = new Int32Array(count);
  let left = 0;
  for (let at = roots.length - 1; at >= 0; at--) open[left++] = roots[at] ?? 0;
  for (let place = 0; left > 0; place++) {
    const span = open[--left] ?? 0;
    order[place] = span;
    for (let at = (first[span + 1] ?? 0) - 1; at >= (first[span] ?? 0); at--) {
      const child = children[at] ?? 0;
      depth[child] = (depth[span] ?? 0) + 1;
      open[left++] = child;
    }
  }
  return { order, depth };
}

/** Counts what is below each span, from the leaves upwards. @param {Trace} trace @param {Tree} tree */
function addUp(trace, tree) {
  const { below, failedBelow, order } = tree;
  for (let place = order.length - 1; place >= 0; place--) {
    const span = order[place] ?? 0;
    const up = trace.parent[span] ?? -1;
    if (up < 0) continue;
    below[up] = (below[up] ?? 0) + 1 + (below[span] ?? 0);
    failedBelow[up] = (failedBelow[up] ?? 0) + (trace.status[span] === FAILED ? 1 : 0) + (failedBelow[span] ?? 0);
  }
}

/** @param {Tree} tree @param {number} span */
export const childrenOf = (tree, span) => tree.children.subarray(tree.first[span], tree.first[span + 1]);

/** The span itself, then its parent, up to the root. @param {Trace} trace @param {number} span */
export function wayUp(trace, span) {
  const way = [];
  for (let at = span; at >= 0; at = trace.parent[at] ?? -1) way.push(at);
  return way;
}
