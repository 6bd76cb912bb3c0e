// Shares the width of the window among names, numbers, and the room where lines go up or down.

import { make } from '../shared/dom.js';

/** @typedef {import('./types.js').Node} Node */
/** @typedef {{ lefts: number[], widths: number[], numbers: number, rows: 1 | 2, wrapped: Set<string>, width: number }} Columns `numbers`: their width; `rows`: how many they take; `wrapped`: boxes whose names take two */

/** Longer names take two lines. */
const WIDEST = 200;
/** Borders and padding of a box. */
const AROUND = 16;
const NUMBERS = { 1: 150, 2: 92 };
const LEAST_BEND = 20;
/** More would only pull a small map apart. */
const MOST_BEND = 240;

/** @param {Node} node */
const textOf = ({ kind, name, members, isRepeated }) =>
  `${isRepeated ? '↩ ' : ''}${{ service: name || 'unnamed', group: `${name} (${members.length})`, more: `${members.length} more` }[kind]}`;

/** The pieces of a name between which a line may end. @param {Node} node */
export const piecesOf = (node) => textOf(node).split(/(?<=[-_./: ])/);

/** Where the map would not fit otherwise, numbers take two rows, and then names, too. @param {import('./types.js').Graph} graph @param {number} room @returns {Columns} */
export function columnsOf({ nodes, isDense }, room) {
  const pen = make('canvas').getContext('2d');
  if (pen) pen.font = `600 13px ${getComputedStyle(document.body).fontFamily}`;
  const measure = (/** @type {string[]} */ pieces) => Math.ceil(pen?.measureText(pieces.join('')).width ?? WIDEST) + AROUND;
  const inOne = (/** @type {Node} */ node) => measure(piecesOf(node));
  const inTwo = (/** @type {Node} */ node) =>
    Math.min(...piecesOf(node).map((_, at, pieces) => Math.max(measure(pieces.slice(0, at)), measure(pieces.slice(at)))));
  const all = [...nodes.values()];
  const levels = [...new Set(all.map(({ level }) => level))].sort((a, b) => a - b);
  const widthsBy = (/** @type {(node: Node) => number} */ needed) =>
    levels.map((level) => Math.min(WIDEST, Math.max(...all.filter((node) => node.level === level).map(needed))));
  const stepOf = (/** @type {number[]} */ names) => (room - names.reduce((sum, width) => sum + width, 0)) / Math.max(1, levels.length - 1);
  // Many lines need more room to be told apart.
  const least = isDense ? 3 * LEAST_BEND : LEAST_BEND;
  const whole = widthsBy(inOne);
  const rows = stepOf(whole) >= NUMBERS[1] + least ? 1 : 2;
  const widths = stepOf(whole) >= NUMBERS[2] + least ? whole : widthsBy(inTwo);
  const gap =
    NUMBERS[rows] + Math.min(MOST_BEND, Math.max(isDense ? 2 * LEAST_BEND : LEAST_BEND, Math.floor(stepOf(widths)) - NUMBERS[rows]));
  const lefts = widths.map((_, at) => widths.slice(0, at).reduce((sum, width) => sum + width + gap, 0));
  const wrapped = new Set(all.filter((node) => inOne(node) > (widths[levels.indexOf(node.level)] ?? 0)).map(({ id }) => id));
  return { lefts, widths, numbers: NUMBERS[rows], rows, wrapped, width: (lefts.at(-1) ?? 0) + (widths.at(-1) ?? 0) };
}
