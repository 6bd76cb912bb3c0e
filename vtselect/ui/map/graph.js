// Puts services into levels: callers on the left, callees on the right, each call one or more levels onwards. Pure.

import { stateOf, worstFirst } from './state.js';

/** @typedef {import('./types.js').Call} Call */
/** @typedef {import('./types.js').Node} Node */
/** @typedef {import('./types.js').Edge} Edge */
/** @typedef {import('./types.js').Graph} Graph */

export const MOST_BOXES = 100;
/** About what a wide window has room for. */
const MOST_LEVELS = 7;
/** More edges than this are not read one by one. */
const DENSE = 40;

/**
 * @param {Call[]} calls
 * @param {string} centre The service in the middle; '' puts all in the order of their calls
 * @param {{ callers: number, callees: number }} steps How far from the middle
 * @param {import('./groups.js').Groups} [groups]
 * @returns {Graph}
 */
export function graph(calls, centre, steps, groups = new Map()) {
  const { known, edges } = grouped(calls, groups, centre);
  const after = centre ? within(edges, centre, steps.callees) : edges;
  // A service that calls and is called has a place on both sides.
  const before = centre ? within(edges.filter(({ from, to }) => from !== to).map(reversed), centre, steps.callers) : [];
  const isDense = after.length + before.length > DENSE;
  const [right, left] = [side(after, centre, known, isDense), side(before, centre, known, isDense)];
  const mirrored = (/** @type {string} */ id) => (id === centre ? id : `< ${id}`);
  const nodes = [...left.nodes.map((node) => ({ ...node, id: mirrored(node.id), level: -node.level })), ...right.nodes];
  return capped({
    nodes: new Map(nodes.map((node) => [node.id, node])),
    edges: [...right.edges, ...left.edges.map((edge) => ({ ...edge, from: mirrored(edge.to), to: mirrored(edge.from) }))],
    isDense,
    leftOut: right.leftOut + left.leftOut,
  });
}

/** @param {Edge} edge */
const reversed = (edge) => ({ ...edge, from: edge.to, to: edge.from });

/** @param {string} id @param {string} name @param {Node['kind']} kind @returns {Node} */
const node = (id, name, kind) => ({ id, name, kind, members: [], isRepeated: false, level: 0 });

/** A box for each group and each service without one, and the edges between them. @param {Call[]} calls @param {Map<string, string>} groups @param {string} centre */
function grouped(calls, groups, centre) {
  /** @type {Map<string, Node>} */
  const known = new Map();
  const idOf = (/** @type {string} */ service) => {
    const group = service === centre ? undefined : groups.get(service);
    const id = group === undefined ? service : `group\n${group}`;
    const one = known.get(id) ?? node(id, group ?? service, group === undefined ? 'service' : 'group');
    if (group !== undefined && !one.members.includes(service)) one.members.push(service);
    known.set(id, one);
    return id;
  };
  const edges = calls.map((call) => ({
    call,
    pairs: 1,
    calls: call.calls,
    failed: call.failed,
    from: idOf(call.caller),
    to: idOf(call.callee),
  }));
  return { known, edges: merged(edges, (id) => known.get(id)?.kind !== 'service') };
}

/** One edge for all between the same two boxes, if one of these stands for several services. @param {Edge[]} edges @param {(id: string) => boolean} isOfSeveral */
function merged(edges, isOfSeveral) {
  /** @type {Map<string, Edge>} */
  const found = new Map();
  for (const edge of edges.toSorted((a, b) => worstFirst(a.call, b.call))) {
    const key = JSON.stringify([edge.from, edge.to, isOfSeveral(edge.from) || isOfSeveral(edge.to) || edge.call.connection]);
    const worse = found.get(key);
    found.set(
      key,
      worse ? { ...worse, pairs: worse.pairs + edge.pairs, calls: worse.calls + edge.calls, failed: worse.failed + edge.failed } : edge,
    );
  }
  return [...found.values()];
}

/** Edges at most so many steps onwards. @param {Edge[]} edges @param {string} centre @param {number} steps */
function within(edges, centre, steps) {
  const near = new Set([centre]);
  for (let step = 1; step < steps; step++) for (const { to } of edges.filter(({ from }) => near.has(from))) near.add(to);
  return edges.filter(({ from }) => near.has(from));
}

/** Levels from the centre onwards. A call that goes back ends at another box of its callee. @param {Edge[]} edges @param {string} centre @param {Map<string, Node>} known @param {boolean} isDense */
function side(edges, centre, known, isDense) {
  const levels = levelsOf(edges, centre);
  const at = (/** @type {string} */ id) => ({ ...(known.get(id) ?? node(id, id, 'service')), level: levels.get(id) ?? 0 });
  const nodes = new Map([...levels.keys()].map((id) => [id, at(id)]));
  const drawn = edges.flatMap((edge) => {
    const level = at(edge.from).level + 1;
    if (at(edge.to).level >= level) return [edge];
    if (isDense && !stateOf(edge.call)) return [];
    const id = `${level}\n${edge.to}`;
    nodes.set(id, { ...at(edge.to), id, level, isRepeated: true });
    return [{ ...edge, to: id }];
  });
  return { nodes: [...nodes.values()], edges: drawn, leftOut: edges.length - drawn.length };
}

/** By the longest way to each box, so that only circles go back; by the shortest where that takes too many levels. @param {Edge[]} edges @param {string} centre */
function levelsOf(edges, centre) {
  /** @type {Map<string, string[]>} */
  const next = new Map();
  for (const { from, to } of edges.toSorted((a, b) => b.calls - a.calls)) next.set(from, [...(next.get(from) ?? []), to]);
  const called = new Set(edges.flatMap(({ from, to }) => (from === to ? [] : [to])));
  const first = centre ? [centre] : [...next.keys()].filter((id) => !called.has(id));
  const longest = longestWays(next, first);
  return Math.max(0, ...longest.values()) < MOST_LEVELS ? longest : shortestWays(next, first);
}

/** @param {Map<string, string[]>} next @param {string[]} first */
function longestWays(next, first) {
  /** @type {string[]} Callers before callees, but in circles */
  const order = [];
  const seen = new Set();
  const visit = (/** @type {string} */ id) => {
    if (seen.has(id)) return;
    seen.add(id);
    next.get(id)?.forEach(visit);
    order.unshift(id);
  };
  [...first, ...next.keys()].forEach(visit);
  const levels = new Map(order.map((id) => [id, 0]));
  const done = new Set();
  for (const id of order) {
    done.add(id);
    for (const to of next.get(id) ?? []) if (!done.has(to)) levels.set(to, Math.max(levels.get(to) ?? 0, (levels.get(id) ?? 0) + 1));
  }
  return levels;
}

/** @param {Map<string, string[]>} next @param {string[]} first */
function shortestWays(next, first) {
  /** @type {Map<string, number>} */
  const levels = new Map();
  const spread = (/** @type {string[]} */ from) => {
    let reached = from.filter((id) => !levels.has(id));
    for (let level = 0; reached.length > 0; level++) {
      for (const id of reached) levels.set(id, level);
      reached = [...new Set(reached.flatMap((id) => next.get(id) ?? []))].filter((id) => !levels.has(id));
    }
  };
  spread(first);
  // Circles that nobody calls.
  for (const id of next.keys()) spread([id]);
  return levels;
}

/** Where there are too many boxes, joins those of a level that do best and are used least. @param {Graph} whole @returns {Graph} */
function capped(whole) {
  const { nodes, edges } = whole;
  if (nodes.size <= MOST_BOXES) return whole;
  const levels = new Set([...nodes.values()].map(({ level }) => level));
  const ranked = new Set(edges.toSorted((a, b) => worstFirst(a.call, b.call)).flatMap(({ from, to }) => [from, to]));
  const keep = new Set([...ranked].slice(0, Math.max(0, MOST_BOXES - levels.size)));
  const into = (/** @type {string} */ id) => (keep.has(id) ? id : `more\n${nodes.get(id)?.level}`);
  /** @type {Map<string, Node>} */
  const kept = new Map();
  for (const one of nodes.values()) {
    const id = into(one.id);
    const there = kept.get(id) ?? (id === one.id ? one : { ...node(id, '', 'more'), level: one.level });
    if (there !== one) there.members.push(one.name);
    kept.set(id, there);
  }
  const moved = edges.map((edge) => ({ ...edge, from: into(edge.from), to: into(edge.to) }));
  return { ...whole, nodes: kept, edges: merged(moved, (id) => kept.get(id)?.kind !== 'service') };
}
