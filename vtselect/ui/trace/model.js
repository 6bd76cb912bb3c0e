// A trace as views need it: what the server says of it, with its tree and its colours.

import { places } from '../shared/colour.js';
import { FAILED, LOST, endOf, lengthOf, serviceOf } from './outline.js';
import { childrenOf, treeOf } from './tree.js';

/** @typedef {import('./types.js').Trace} Trace */
/** @typedef {import('./types.js').Tree} Tree */
/** @typedef {import('./types.js').Group} Group */

/** Behind a request there is room for the beginning of the wait that follows it. */
const BEYOND_REQUEST = 1.15;

export class Model {
  /** @param {Trace} trace */
  constructor(trace) {
    this.trace = trace;
    this.tree = treeOf(trace);
    this.root = trace.root;
    this.on = trace.on;
    this.repeated = { groups: groupsOf(trace, this.tree), of: trace.group };
    this.length = Math.max(lengthOf(trace), 1);
    /** The end of the time that is shown at first. */
    this.home = trace.requestEnd ? trace.requestEnd * BEYOND_REQUEST : this.length;
    /** The place of each span in the tree, from the top. */
    this.rank = new Int32Array(trace.count);
    this.tree.order.forEach((span, at) => (this.rank[span] = at));
    const colours = places(trace.services);
    /** The class of each service's colour, by its code. */
    this.colours = trace.services.map((service) => `s${colours.get(service) ?? 0}`);
    /** Numbers of the page's own trace, without those that were laid into its timeline. */
    this.spans = 0;
    this.failed = 0;
    this.lost = 0;
    for (let span = 0; span < trace.count; span++) {
      if (trace.of[span] !== 0) continue;
      this.spans += 1;
      if (trace.status[span] === FAILED) this.failed += 1;
      if (trace.parent[span] === LOST) this.lost += 1;
    }
    this.within = withinAncestors(trace, this.tree);
  }

  /** @param {number} span @param {Group} [group] That it stands for: one of several services is grey */
  colour(span, group) {
    if (group && group.service !== serviceOf(this.trace, span)) return 'several';
    return this.colours[this.trace.service[span] ?? 0] ?? 's0';
  }

  /**
   * Tells where the line of the critical path lies in a span: between its children on the path or, with `whole`, below these too.
   * @param {number} span @param {boolean} whole @param {(from: number, to: number) => void} tell
   */
  criticalParts(span, whole, tell) {
    if (!this.on[span]) return;
    const { from, to } = this.within;
    let at = from[span] ?? 0;
    for (const child of whole ? [] : childrenOf(this.tree, span)) {
      if (!this.on[child]) continue;
      if (at < (from[child] ?? 0)) tell(at, from[child] ?? 0);
      at = to[child] ?? 0;
    }
    if (at < (to[span] ?? 0)) tell(at, to[span] ?? 0);
  }

  /**
   * Finds spans as the server names them. Both ends of a call may have the same id.
   * @template {{ span: import('./types.js').Named }} T
   * @param {T[]} list @returns {(Omit<T, 'span'> & { span: number })[]} Without those that are not here
   */
  placed(list) {
    const { id, kind, count } = this.trace;
    const wanted = new Set(list.map((one) => one.span.id));
    /** @type {Map<string, number>} */
    const found = new Map();
    for (let span = wanted.size > 0 ? count - 1 : -1; span >= 0; span--) {
      if (wanted.has(id[span] ?? '')) found.set(`${id[span]} ${kind[span]}`, span);
    }
    return list.map((one) => ({ ...one, span: found.get(`${one.span.id} ${one.span.kind}`) ?? -1 })).filter((one) => one.span >= 0);
  }
}

/** The time of each span on the path, cut to that of all above it. @param {Trace} trace @param {Tree} tree */
function withinAncestors(trace, tree) {
  const [from, to] = [new Float64Array(trace.count), new Float64Array(trace.count)];
  for (const span of tree.order) {
    if (!trace.on[span]) continue;
    const up = trace.parent[span] ?? -1;
    from[span] = Math.max(trace.start[span] ?? 0, up < 0 ? 0 : (from[up] ?? 0));
    to[span] = Math.min(endOf(trace, span), up < 0 ? Infinity : (to[up] ?? 0));
  }
  return { from, to };
}

/** The server's groups with their members, and what is below these. @param {Trace} trace @param {Tree} tree @returns {Group[]} */
function groupsOf(trace, tree) {
  /** @type {Group[]} */
  const groups = trace.groups.map((group) => ({ ...group, parent: -1, members: [], below: 0, failedBelow: 0, end: 0 }));
  for (let span = 0; span < trace.count; span++) {
    const number = trace.group[span] ?? -1;
    const group = number < 0 ? undefined : groups[number];
    if (!group) continue;
    group.parent = trace.parent[span] ?? -1;
    group.members.push(span);
    group.below += tree.below[span] ?? 0;
    group.failedBelow += tree.failedBelow[span] ?? 0;
    group.end = Math.max(group.end, endOf(trace, span));
  }
  return groups;
}
