// Which rows the timeline has: spans and groups of repeated calls, as far as what is above them is open.

import { childrenOf, wayUp } from './tree.js';

/** @typedef {import('./types.js').Trace} Trace */
/** @typedef {import('./types.js').Tree} Tree */
/** @typedef {import('./types.js').Group} Group */

/**
 * A row is a number: a span's place, or the number of spans plus that of a group.
 * Depth, place and number of siblings are found by the row, not by its place in the list.
 * @typedef {{ id: Int32Array, depth: Int32Array, place: Int32Array, siblings: Int32Array, count: number, deepest: number }} Rows
 */
/**
 * @typedef {object} Shown What a person chose to see
 * @property {Uint8Array} open By row: whether the rows below it are shown
 * @property {Map<number, number>} pinned By group: the one call that has a row although its group is shut
 * @property {Uint8Array | null} keep By span: whether it is shown at all
 * @property {Uint8Array} hidden By code of a service; the children of hidden spans move up
 * @property {number} root Only this span and what is below it; -1 for all
 */

/** Of a trace with at most so many spans all is open at first; of others, about so many rows. */
const ALL_OPEN = 60;
const SCREENFUL = 28;

/** @param {Trace} trace @param {Tree} tree @param {{ groups: Group[], of: Int32Array }} repeated @param {Shown} shown @returns {Rows} */
export function rowsOf(trace, tree, repeated, shown) {
  // All rows there can be: lists that grow would be copied again and again.
  const most = trace.count + repeated.groups.length;
  const [id, depth, place, siblings] = [new Int32Array(most), new Int32Array(most), new Int32Array(most), new Int32Array(most)];
  const next = new Int32Array(most);
  const below = new Below(trace, tree, repeated, shown);
  let [count, waiting, deepest] = [0, 0, 0];
  /** Puts rows in front of those that wait. @param {readonly number[]} rows @param {number} level */
  const push = (rows, level) => {
    for (let at = rows.length - 1; at >= 0; at--) {
      const row = rows[at] ?? 0;
      next[waiting++] = row;
      [depth[row], place[row], siblings[row]] = [level, at + 1, rows.length];
    }
  };
  push(shown.root >= 0 ? [shown.root] : below.spans(tree.roots), 0);
  while (waiting > 0) {
    const row = next[--waiting] ?? 0;
    id[count++] = row;
    const level = depth[row] ?? 0;
    if (level > deepest) deepest = level;
    if (row >= trace.count) push(below.calls(row - trace.count, shown.open[row] === 1), level + 1);
    else if (shown.open[row]) push(below.spans(childrenOf(tree, row)), level + 1);
  }
  return { id: id.subarray(0, count), depth, place, siblings, count, deepest };
}

/** Finds the rows right below another one. Its list is used again for the next. */
class Below {
  /** @type {number[]} */
  #rows = [];

  /** @param {Trace} trace @param {Tree} tree @param {{ groups: Group[], of: Int32Array }} repeated @param {Shown} shown */
  constructor(trace, tree, repeated, shown) {
    this.trace = trace;
    this.tree = tree;
    this.repeated = repeated;
    this.shown = shown;
    this.grouped = new Uint8Array(repeated.groups.length);
  }

  /** @param {number} group @param {boolean} open */
  calls(group, open) {
    const { keep, hidden, pinned } = this.shown;
    const one = pinned.get(group);
    const calls = open ? (this.repeated.groups[group]?.members ?? []) : one === undefined ? [] : [one];
    return calls.filter((member) => (!keep || keep[member]) && !hidden[this.trace.service[member] ?? 0]);
  }

  /** @param {Int32Array} spans */
  spans(spans) {
    this.#rows.length = 0;
    // Hidden spans may be deep: a list of what is to come, not a call within a call.
    const moved = [];
    for (const one of spans) {
      let span = one;
      for (;;) {
        if (this.#add(span)) {
          const below = childrenOf(this.tree, span);
          for (let at = below.length - 1; at >= 0; at--) moved.push(below[at] ?? 0);
        }
        if (moved.length === 0) break;
        span = moved.pop() ?? 0;
      }
    }
    return this.#rows;
  }

  /** Whether the span is hidden, and its children take its place. @param {number} span */
  #add(span) {
    const { keep, hidden } = this.shown;
    if (keep && !keep[span]) return false;
    if (hidden[this.trace.service[span] ?? 0]) return true;
    const group = this.repeated.of[span] ?? -1;
    if (group < 0) this.#rows.push(span);
    else if (!this.grouped[group]) {
      this.grouped[group] = 1;
      this.#rows.push(this.trace.count + group);
    }
    return false;
  }
}

/**
 * What is open at first: all of a small trace but its groups. Of a large one the way to the failure that began it, and then as much as
 * fills a screen: what has failures below it, the critical path, and what took longest.
 * @param {Trace} trace @param {Tree} tree @returns {Pick<Shown, 'open' | 'pinned'>}
 */
export function openAtFirst(trace, tree) {
  const shown = { open: new Uint8Array(trace.count + trace.groups.length), pinned: new Map() };
  const { open, pinned } = shown;
  if (trace.count <= ALL_OPEN) return { open: open.fill(1, 0, trace.count), pinned };
  open[trace.root] = 1;
  if (trace.firstFailure >= 0) reveal(trace, shown, trace.firstFailure);
  /** The rows that some siblings have. @param {Int32Array} spans */
  const rows = (spans) => {
    const groups = new Set(spans.map((span) => trace.group[span] ?? -1));
    const single = spans.filter((span) => trace.group[span] === -1 || pinned.get(trace.group[span] ?? -1) === span);
    return { single, count: single.length + groups.size - Number(groups.has(-1)) };
  };
  let room = SCREENFUL;
  /** Spans that have a row and are shut. @type {number[]} */
  const shut = [];
  /** Counts the rows of siblings, and those below them as far as they are open. @param {Int32Array} siblings */
  const show = (siblings) => {
    const lists = [siblings];
    for (let list = lists.pop(); list && room > 0; list = lists.pop()) {
      const { single, count } = rows(list);
      room -= count;
      for (const span of single) {
        if (open[span]) lists.push(childrenOf(tree, span));
        else if (tree.below[span]) shut.push(span);
      }
    }
  };
  const weight = (/** @type {number} */ span) => (tree.failedBelow[span] ? 2 : 0) + (trace.on[span] ?? 0);
  show(tree.roots);
  while (room > 0 && shut.length > 0) {
    shut.sort((a, b) => weight(a) - weight(b) || (trace.duration[a] ?? 0) - (trace.duration[b] ?? 0));
    const span = shut.pop() ?? 0;
    if (rows(childrenOf(tree, span)).count > room) continue;
    open[span] = 1;
    show(childrenOf(tree, span));
  }
  return shown;
}

/**
 * Opens all that is above a span, so that it has a row. Groups stay shut, and show only the call on that way: a hundred equal rows
 * would hide the tree.
 * @param {Trace} trace @param {Pick<Shown, 'open' | 'pinned'>} shown @param {number} span
 */
export function reveal(trace, { open, pinned }, span) {
  for (const up of wayUp(trace, span)) {
    if (up !== span) open[up] = 1;
    const group = trace.group[up] ?? -1;
    if (group >= 0) pinned.set(group, up);
  }
}

/** Shows one level less or more than now. @param {Trace} trace @param {Tree} tree @param {Uint8Array} open @param {Rows} rows @param {-1 | 1} change */
export function changeLevel(trace, tree, open, rows, change) {
  // The deepest level with something open, or the first one with something closed.
  let level = change < 0 ? -1 : Infinity;
  const opens = (/** @type {number} */ row) => row >= trace.count || (tree.below[row] ?? 0) > 0;
  for (let at = 0; at < rows.count; at++) {
    const row = rows.id[at] ?? 0;
    if (!opens(row) || Boolean(open[row]) !== change < 0) continue;
    level = change < 0 ? Math.max(level, rows.depth[row] ?? 0) : Math.min(level, rows.depth[row] ?? 0);
  }
  for (const row of rows.id) if (rows.depth[row] === level) open[row] = change < 0 ? 0 : 1;
}

/** Spans that are wanted, and what is above them. @param {Trace} trace @param {(span: number) => boolean} wanted */
export function withAncestors(trace, wanted) {
  const keep = new Uint8Array(trace.count);
  for (let span = 0; span < trace.count; span++) {
    if (!wanted(span)) continue;
    for (let at = span; at >= 0 && !keep[at]; at = trace.parent[at] ?? -1) keep[at] = 1;
  }
  return keep;
}
