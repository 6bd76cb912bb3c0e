// Computes the visible timeline rows: spans and groups of repeated calls whose ancestors are expanded.

import { childrenOf, pathToRoot } from './tree.js';

/** @typedef {import('./types.js').Trace} Trace */
/** @typedef {import('./types.js').Tree} Tree */
/** @typedef {import('./types.js').CallGroup} CallGroup */

/**
 * A row ID is a span index, or the span count plus a group index. `depth`, `place` (position among siblings) and `siblings` are indexed by
 * row ID, not by list position.
 * @typedef {{ id: Int32Array, depth: Int32Array, place: Int32Array, siblings: Int32Array, count: number, deepest: number }} Rows
 */
/**
 * @typedef {object} RowVisibility The user's choice of what is visible
 * @property {Uint8Array} open By row: whether it is expanded
 * @property {Map<number, number>} pinned By group: the one call that stays visible while the group is collapsed
 * @property {Uint8Array | null} keep By span: whether it passes the filter
 * @property {Uint8Array} hidden By service code; the children of hidden spans move up
 * @property {number} root Show only the subtree of this span; -1 for all
 */

/** A trace with at most this many spans starts fully expanded. Larger ones start with about a screenful of rows. */
const MAX_FULLY_EXPANDED_SPANS = 60;
const SCREENFUL_ROWS = 28;

/** @param {Trace} trace @param {Tree} tree @param {{ groups: CallGroup[], of: Int32Array }} repeated @param {RowVisibility} visibility @returns {Rows} */
export function computeRows(trace, tree, repeated, visibility) {
  // Allocate for the maximum number of rows, because growing arrays would be copied repeatedly.
  const capacity = trace.count + repeated.groups.length;
  const [id, depth, place, siblings] = [
    new Int32Array(capacity),
    new Int32Array(capacity),
    new Int32Array(capacity),
    new Int32Array(capacity),
  ];
  const stack = new Int32Array(capacity);
  const childRows = new ChildRows(trace, tree, repeated, visibility);
  let [count, stackSize, deepest] = [0, 0, 0];
  /** Pushes rows on the stack, so that they are visited next. @param {readonly number[]} rows @param {number} level */
  const push = (rows, level) => {
    for (let index = rows.length - 1; index >= 0; index--) {
      const row = rows[index] ?? 0;
      stack[stackSize++] = row;
      [depth[row], place[row], siblings[row]] = [level, index + 1, rows.length];
    }
  };
  push(visibility.root >= 0 ? [visibility.root] : childRows.spans(tree.roots), 0);
  while (stackSize > 0) {
    const row = stack[--stackSize] ?? 0;
    id[count++] = row;
    const level = depth[row] ?? 0;
    if (level > deepest) deepest = level;
    if (row >= trace.count) push(childRows.calls(row - trace.count, visibility.open[row] === 1), level + 1);
    else if (visibility.open[row]) push(childRows.spans(childrenOf(tree, row)), level + 1);
  }
  return { id: id.subarray(0, count), depth, place, siblings, count, deepest };
}

/** Lists the child rows of a row. The returned array is reused by the next call. */
class ChildRows {
  /** @type {number[]} */
  #rows = [];

  /** @param {Trace} trace @param {Tree} tree @param {{ groups: CallGroup[], of: Int32Array }} repeated @param {RowVisibility} visibility */
  constructor(trace, tree, repeated, visibility) {
    this.trace = trace;
    this.tree = tree;
    this.repeated = repeated;
    this.visibility = visibility;
    this.grouped = new Uint8Array(repeated.groups.length);
  }

  /** @param {number} group @param {boolean} open */
  calls(group, open) {
    const { keep, hidden, pinned } = this.visibility;
    const pinnedCall = pinned.get(group);
    const calls = open ? (this.repeated.groups[group]?.members ?? []) : pinnedCall === undefined ? [] : [pinnedCall];
    return calls.filter((member) => (!keep || keep[member]) && !hidden[this.trace.service[member] ?? 0]);
  }

  /** @param {Int32Array} spans */
  spans(spans) {
    this.#rows.length = 0;
    // Hidden spans may be nested deeply, so use a stack instead of recursion.
    const stack = [];
    for (const sibling of spans) {
      let span = sibling;
      for (;;) {
        if (this.#add(span)) {
          const children = childrenOf(this.tree, span);
          for (let index = children.length - 1; index >= 0; index--) stack.push(children[index] ?? 0);
        }
        if (stack.length === 0) break;
        span = stack.pop() ?? 0;
      }
    }
    return this.#rows;
  }

  /** Adds the row for a span. Returns true if the span is hidden and its children replace it. @param {number} span */
  #add(span) {
    const { keep, hidden } = this.visibility;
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
 * The initially expanded rows. A small trace is fully expanded, except for its groups. A large one shows the path to the first failure,
 * then fills a screen with subtrees that have failures, the critical path, and the longest spans.
 * @param {Trace} trace
 * @param {Tree} tree
 * @returns {Pick<RowVisibility, 'open' | 'pinned'>}
 */
export function initialExpansion(trace, tree) {
  const visibility = { open: new Uint8Array(trace.count + trace.groups.length), pinned: new Map() };
  const { open, pinned } = visibility;
  if (trace.count <= MAX_FULLY_EXPANDED_SPANS) return { open: open.fill(1, 0, trace.count), pinned };
  open[trace.root] = 1;
  if (trace.firstFailure >= 0) reveal(trace, visibility, trace.firstFailure);
  /** The rows that a list of siblings needs. @param {Int32Array} spans */
  const rows = (spans) => {
    const groups = new Set(spans.map((span) => trace.group[span] ?? -1));
    const single = spans.filter((span) => trace.group[span] === -1 || pinned.get(trace.group[span] ?? -1) === span);
    return { single, count: single.length + groups.size - Number(groups.has(-1)) };
  };
  let remainingRows = SCREENFUL_ROWS;
  /** Visible spans that are collapsed. @type {number[]} */
  const collapsed = [];
  /** Counts the rows of siblings and of their expanded descendants. @param {Int32Array} siblings */
  const show = (siblings) => {
    const lists = [siblings];
    for (let list = lists.pop(); list && remainingRows > 0; list = lists.pop()) {
      const { single, count } = rows(list);
      remainingRows -= count;
      for (const span of single) {
        if (open[span]) lists.push(childrenOf(tree, span));
        else if (tree.below[span]) collapsed.push(span);
      }
    }
  };
  const weight = (/** @type {number} */ span) => (tree.failedBelow[span] ? 2 : 0) + (trace.on[span] ?? 0);
  show(tree.roots);
  while (remainingRows > 0 && collapsed.length > 0) {
    collapsed.sort((a, b) => weight(a) - weight(b) || (trace.duration[a] ?? 0) - (trace.duration[b] ?? 0));
    const span = collapsed.pop() ?? 0;
    if (rows(childrenOf(tree, span)).count > remainingRows) continue;
    open[span] = 1;
    show(childrenOf(tree, span));
  }
  return visibility;
}

/**
 * Expands the ancestors of a span, so that it has a row. Groups stay collapsed and show only the call on that path, because a hundred
 * identical rows would hide the tree.
 * @param {Trace} trace
 * @param {Pick<RowVisibility, 'open' | 'pinned'>} shown
 * @param {number} span
 */
export function reveal(trace, { open, pinned }, span) {
  for (const ancestor of pathToRoot(trace, span)) {
    if (ancestor !== span) open[ancestor] = 1;
    const group = trace.group[ancestor] ?? -1;
    if (group >= 0) pinned.set(group, ancestor);
  }
}

/**
 * Collapses or expands one level.
 * @param {Trace} trace
 * @param {Tree} tree
 * @param {Uint8Array} open
 * @param {Rows} rows
 * @param {-1 | 1} change
 */
export function changeLevel(trace, tree, open, rows, change) {
  // The deepest level with an expanded row, or the first level with a collapsed one.
  let level = change < 0 ? -1 : Infinity;
  const isExpandable = (/** @type {number} */ row) => row >= trace.count || (tree.below[row] ?? 0) > 0;
  for (let index = 0; index < rows.count; index++) {
    const row = rows.id[index] ?? 0;
    if (!isExpandable(row) || Boolean(open[row]) !== change < 0) continue;
    level = change < 0 ? Math.max(level, rows.depth[row] ?? 0) : Math.min(level, rows.depth[row] ?? 0);
  }
  for (const row of rows.id) if (rows.depth[row] === level) open[row] = change < 0 ? 0 : 1;
}

/** Flags the matching spans and their ancestors. @param {Trace} trace @param {(span: number) => boolean} matches */
export function withAncestors(trace, matches) {
  const keep = new Uint8Array(trace.count);
  for (let span = 0; span < trace.count; span++) {
    if (!matches(span)) continue;
    for (let ancestor = span; ancestor >= 0 && !keep[ancestor]; ancestor = trace.parent[ancestor] ?? -1) keep[ancestor] = 1;
  }
  return keep;
}
