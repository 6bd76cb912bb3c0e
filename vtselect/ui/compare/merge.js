// One tree of several traces. Children match by operation and kind under the same parent; repeated ones count together.

import { nameOf, serviceOf } from '../trace/outline.js';

/** @typedef {import('../trace/types.js').Trace} Trace */
/** @typedef {import('../trace/types.js').Tree} Tree */
/** @typedef {{ trace: Trace, tree: Tree, self: Float64Array }} Read */
/**
 * @typedef {object} Side What one side of a comparison knows of a step
 * @property {number} calls
 * @property {number} time Nanoseconds of all calls
 * @property {number} own The same without the time that children cover
 * @property {number} longest
 * @property {string} trace @property {string} span An example: the longest call
 */
/** @typedef {{ service: string, name: string, kind: number, a: Side, b: Side, parent: Step | null, depth: number, children: Step[] }} Step */
/** @typedef {{ service: string, name: string, kind: number, sides: Side[], parent: Merged | null, children: Map<string, Merged> }} Merged */

/** @returns {Side} */
const nothing = () => ({ calls: 0, time: 0, own: 0, longest: 0, trace: '', span: '' });

/**
 * @param {Read[]} a @param {Read[]} b Of several traces a side has the median
 * @returns {Step[]} The steps without a parent
 */
export function merge(a, b) {
  const reads = [...a, ...b];
  /** @type {Merged} */
  const top = { service: '', name: '', kind: 0, sides: [], parent: null, children: new Map() };
  reads.forEach((read, number) => add(top, read, number, reads.length));
  const side = (/** @type {Merged} */ merged, /** @type {number} */ from, /** @type {number} */ to) => middle(merged.sides.slice(from, to));
  /** @type {Step[]} */
  const roots = [];
  /** @type {{ merged: Merged, parent: Step | null }[]} */
  const next = [...top.children.values()].map((merged) => ({ merged, parent: null }));
  for (let one = next.pop(); one; one = next.pop()) {
    const { merged, parent } = one;
    const { service, name, kind } = merged;
    /** @type {Step} */
    const step = {
      service,
      name,
      kind,
      a: side(merged, 0, a.length),
      b: side(merged, a.length, reads.length),
      parent,
      depth: parent ? parent.depth + 1 : 0,
      children: [],
    };
    // What less than half of the traces do is not in their median.
    if (step.a.calls === 0 && step.b.calls === 0) continue;
    (parent ? parent.children : roots).unshift(step);
    for (const child of merged.children.values()) next.push({ merged: child, parent: step });
  }
  return roots;
}

/** @param {Merged} top @param {Read} read @param {number} number Which trace this is @param {number} total */
function add(top, { trace, tree, self }, number, total) {
  /** @type {Merged[]} */
  const places = new Array(trace.count);
  for (const span of tree.order) {
    const parent = places[trace.parent[span] ?? -1] ?? top;
    const key = `${trace.kind[span]}\n${serviceOf(trace, span)}\n${nameOf(trace, span)}`;
    let merged = parent.children.get(key);
    if (!merged) {
      const sides = Array.from({ length: total }, nothing);
      merged = {
        service: serviceOf(trace, span),
        name: nameOf(trace, span),
        kind: trace.kind[span] ?? 0,
        sides,
        parent,
        children: new Map(),
      };
      parent.children.set(key, merged);
    }
    places[span] = merged;
    const side = merged.sides[number] ?? nothing();
    const took = trace.duration[span] ?? 0;
    if (side.calls === 0 || took > side.longest) [side.trace, side.span, side.longest] = [trace.traceId, trace.id[span] ?? '', took];
    side.calls += 1;
    side.time += took;
    side.own += self[span] ?? 0;
  }
}

/** The median of each number, with the trace in the middle as the example. @param {Side[]} sides @returns {Side} */
function middle(sides) {
  if (sides.length === 1) return sides[0] ?? nothing();
  const median = (/** @type {'calls' | 'time' | 'own'} */ what) =>
    sides.map((side) => side[what]).sort((a, b) => a - b)[sides.length >> 1] ?? 0;
  const time = median('time');
  const example = sides.find((side) => side.time === time && side.calls > 0) ?? nothing();
  return { calls: median('calls'), time, own: median('own'), longest: example.longest, trace: example.trace, span: example.span };
}

/** All steps, each before its children. @param {Step[]} steps @returns {Step[]} */
export function flat(steps) {
  const found = [];
  const next = [...steps].reverse();
  for (let step = next.pop(); step; step = next.pop()) {
    found.push(step);
    for (let at = step.children.length - 1; at >= 0; at--) next.push(/** @type {Step} */ (step.children[at]));
  }
  return found;
}

/** Steps by how much their own time differs. @param {Step[]} steps @returns {Step[]} */
export const byDifference = (steps) => flat(steps).sort((x, y) => Math.abs(y.a.own - y.b.own) - Math.abs(x.a.own - x.b.own));
