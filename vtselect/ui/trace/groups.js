// Repeated calls: five or more siblings of one operation are one row until somebody opens it.

import { FAILED, endOf, operation } from './outline.js';
import { childrenOf } from './tree.js';

/** @typedef {import('./types.js').Trace} Trace */
/** @typedef {import('./types.js').Tree} Tree */
/** @typedef {import('./types.js').Group} Group */

const REPEATED = 5;

/** @param {Trace} trace @param {Tree} tree @returns {{ groups: Group[], of: Int32Array }} `of` has each span's group, or -1 */
export function groupsOf(trace, tree) {
  /** @type {Group[]} */
  const groups = [];
  const of = new Int32Array(trace.count).fill(-1);
  const lists = [tree.roots];
  for (let span = 0; span < trace.count; span++) {
    if ((tree.first[span + 1] ?? 0) - (tree.first[span] ?? 0) >= REPEATED) lists.push(childrenOf(tree, span));
  }
  for (const siblings of lists) {
    for (const members of repeated(trace, siblings)) {
      for (const member of members) of[member] = groups.length;
      groups.push(summary(trace, tree, members));
    }
  }
  return { groups, of };
}

/** @param {Trace} trace @param {Int32Array} siblings @returns {number[][]} */
function repeated(trace, siblings) {
  if (siblings.length < REPEATED) return [];
  /** @type {Map<number, number[]>} */
  const found = new Map();
  for (const span of siblings) {
    if (trace.of[span] !== trace.of[siblings[0] ?? 0]) continue;
    const key = operation(trace, span);
    const same = found.get(key);
    if (same) same.push(span);
    else found.set(key, [span]);
  }
  return [...found.values()].filter((members) => members.length >= REPEATED);
}

/** @param {Trace} trace @param {Tree} tree @param {number[]} members In order of start @returns {Group} */
function summary(trace, tree, members) {
  const first = members[0] ?? 0;
  const group = {
    parent: trace.parent[first] ?? -1,
    members,
    total: 0,
    shortest: Infinity,
    longest: 0,
    failed: 0,
    below: 0,
    failedBelow: 0,
    start: trace.start[first] ?? 0,
    end: 0,
    inTurn: false,
  };
  let besides = 0;
  for (const member of members) {
    const took = trace.duration[member] ?? 0;
    // Clocks and batches let a few calls overlap a little.
    if ((trace.start[member] ?? 0) < group.end - took * 0.1) besides += 1;
    group.total += took;
    group.shortest = Math.min(group.shortest, took);
    group.longest = Math.max(group.longest, took);
    group.failed += trace.status[member] === FAILED ? 1 : 0;
    group.below += tree.below[member] ?? 0;
    group.failedBelow += tree.failedBelow[member] ?? 0;
    group.end = Math.max(group.end, endOf(trace, member));
  }
  group.inTurn = besides <= members.length * 0.1;
  return group;
}
