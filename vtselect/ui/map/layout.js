// Gives boxes and lines their places, so that few lines cross, and none crosses a name or a number. Pure.

import { stateOf } from './state.js';

/** @typedef {import('./types.js').Box} Box */
/** @typedef {import('./types.js').Line} Line */
/** @typedef {import('./types.js').Place} Place */

const ROW = 16;

/**
 * @param {import('./types.js').Graph} graph
 * @param {number} rows How many the numbers of a line take: the first is above it
 * @param {Set<string>} [wrapped] Boxes whose names take two rows
 * @returns {import('./types.js').Layout}
 */
export function layout({ nodes, edges, isDense }, rows, wrapped = new Set()) {
  const first = Math.min(0, ...[...nodes.values()].map((node) => node.level));
  /** @type {Map<string, Box>} */
  const boxes = new Map([...nodes.values()].map((node) => [node.id, { ...node, column: node.level - first, y: 0, height: 0 }]));
  /** @type {Map<string, Place>} */
  const lanes = new Map();
  /** @type {Line[]} */
  const lines = edges.flatMap((edge, number) => {
    const [from, to] = [boxes.get(edge.from), boxes.get(edge.to)];
    if (!from || !to) return [];
    // The end that is further from the middle.
    const outer = from.level < 0 ? 'from' : 'to';
    const numbers = isDense && !stateOf(edge.call) ? null : outer;
    // One has to see where numbers belong. Other lines share their way to a box.
    const way = numbers ? `line ${number}` : `box ${edge[outer]}`;
    const via = Array.from({ length: to.column - from.column - 1 }, (_, at) => lane(lanes, way, from.column + 1 + at));
    return [{ edge, from, to, via, fromY: 0, toY: 0, numbers }];
  });
  const room = roomOf(rows, isDense);
  const ends = [...boxes.values()].flatMap((box) => ENDS.map((end) => ({ box, end, own: lines.filter((line) => line[end] === box) })));
  for (const { box, end, own } of ends)
    box.height = Math.max(box.height, isDense && !wrapped.has(box.id) ? 20 : 36, extent(own, end, room));
  const height = arrange([...boxes.values(), ...lanes.values()], lines, isDense ? 6 : 20);
  for (const { box, end, own } of ends) slots(box, end, own, room);
  return { boxes: [...boxes.values()], lines, height };
}

const ENDS = /** @type {const} */ (['from', 'to']);

/** @param {number[]} numbers */
const sum = (numbers) => numbers.reduce((all, one) => all + one, 0);

/** Where a way passes a column. @param {Map<string, Place>} lanes @param {string} way @param {number} column */
function lane(lanes, way, column) {
  const key = `${column}\n${way}`;
  const found = lanes.get(key) ?? { column, y: 0, height: 2 };
  lanes.set(key, found);
  return found;
}

/** What a line needs above and below itself at one of its ends. @param {number} rows @param {boolean} isDense @returns {(line: Line, end: 'from' | 'to') => [number, number]} */
function roomOf(rows, isDense) {
  const bare = isDense ? 2 : 6;
  return (line, end) =>
    line.numbers === end ? [ROW + 6, 6 + ROW * (rows - (line.edge.call.wait_p95 === undefined ? 1 : 0))] : [bare, bare];
}

/** Puts each near those that it is connected with. @param {Place[]} places @param {Line[]} lines @param {number} gap @returns {number} The height that they take */
function arrange(places, lines, gap) {
  /** @type {Map<Place, Place[]>} */
  const near = new Map(places.map((place) => [place, []]));
  for (const { from, via, to } of lines) {
    [...via, to].reduce((/** @type {Place} */ left, right) => {
      near.get(left)?.push(right);
      near.get(right)?.push(left);
      return right;
    }, from);
  }
  const columns = [...new Set(places.map(({ column }) => column))].sort((a, b) => a - b);
  const stacks = columns.map((column) => places.filter((place) => place.column === column));
  for (const stack of stacks) pile(stack, () => 0, gap);
  // A few rounds are enough.
  for (let round = 0; round < 9; round++) {
    for (const stack of round % 2 ? stacks.toReversed() : stacks) {
      const wished = new Map(stack.map((place) => [place, mean(near.get(place) ?? []) ?? place.y]));
      const wish = (/** @type {Place} */ place) => wished.get(place) ?? 0;
      stack.sort((a, b) => wish(a) - wish(b));
      pile(stack, wish, gap);
    }
  }
  const top = Math.min(...places.map((place) => place.y - place.height / 2)) - ROW;
  for (const place of places) place.y -= top;
  return Math.max(0, ...places.map((place) => place.y + place.height / 2)) + ROW;
}

/** @param {Place[]} places */
const mean = (places) => (places.length ? sum(places.map(({ y }) => y)) / places.length : undefined);

/** Below each other, and as near to their wishes as that allows: midway between giving way downwards and upwards. @param {Place[]} stack @param {(place: Place) => number} wish @param {number} gap */
function pile(stack, wish, gap) {
  /** @param {Place[]} order @param {1 | -1} down */
  const pushed = (order, down) => {
    let free = -Infinity;
    return order.map((place) => {
      const y = Math.max(down * wish(place), free + place.height / 2);
      free = y + place.height / 2 + gap;
      return down * y;
    });
  };
  const [lower, upper] = [pushed(stack, 1), pushed(stack.toReversed(), -1).reverse()];
  stack.forEach((place, at) => (place.y = ((lower[at] ?? 0) + (upper[at] ?? 0)) / 2));
}

/** The height that lines take at a box. A single one points at its name. @param {Line[]} lines @param {'from' | 'to'} end @param {ReturnType<typeof roomOf>} room */
function extent(lines, end, room) {
  const rooms = lines.flatMap((line) => room(line, end));
  return lines.length === 1 ? 2 * Math.max(...rooms) : sum(rooms);
}

/** Lines leave and reach a box below each other, in the order in which they go on. @param {Box} box @param {'from' | 'to'} end @param {Line[]} lines @param {ReturnType<typeof roomOf>} room */
function slots(box, end, lines, room) {
  const onwards = (/** @type {Line} */ line) => (end === 'from' ? (line.via[0] ?? line.to) : (line.via.at(-1) ?? line.from)).y;
  const sorted = lines.toSorted((a, b) => onwards(a) - onwards(b));
  let y = box.y - extent(sorted, end, room) / 2;
  for (const line of sorted) {
    const [above, below] = room(line, end);
    line[`${end}Y`] = lines.length === 1 ? box.y : y + above;
    y += above + below;
  }
}
