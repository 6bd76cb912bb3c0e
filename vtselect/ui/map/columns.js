// Divides the window width among names, numbers and the gaps where lines bend.

import { make } from '../shared/dom.js';

/** @typedef {import('./types.js').GraphNode} GraphNode */
/**
 * @typedef {{ lefts: number[], widths: number[], numbers: number, rows: 1 | 2, wrapped: Set<string>, width: number }} Columns
 *   `numbers`: width of the numbers; `rows`: their row count; `wrapped`: boxes whose names take two lines
 */

/** Wider names wrap to two lines. */
const MAX_NAME_WIDTH = 200;
/** Borders and padding of a box. */
const BOX_PADDING = 16;
const NUMBERS_WIDTH = { 1: 150, 2: 92 };
const MIN_BEND_WIDTH = 20;
/** A larger gap would only stretch a small map. */
const MAX_BEND_WIDTH = 240;

/** @param {GraphNode} node */
const textOf = ({ kind, name, members, isRepeated }) =>
  `${isRepeated ? '↩ ' : ''}${{ service: name || 'unnamed', group: `${name} (${members.length})`, more: `${members.length} more` }[kind]}`;

/** Splits a name at the points where it may wrap. @param {GraphNode} node */
export const nameSegments = (node) => textOf(node).split(/(?<=[-_./: ])/);

/**
 * If the map would not fit, the numbers wrap to two rows first, then the names.
 * @param {import('./types.js').Graph} graph
 * @param {number} availableWidth
 * @returns {Columns}
 */
export function computeColumns({ nodes, isDense }, availableWidth) {
  const context = make('canvas').getContext('2d');
  if (context) context.font = `600 13px ${getComputedStyle(document.body).fontFamily}`;
  const measure = (/** @type {string[]} */ pieces) =>
    Math.ceil(context?.measureText(pieces.join('')).width ?? MAX_NAME_WIDTH) + BOX_PADDING;
  const oneLineWidth = (/** @type {GraphNode} */ node) => measure(nameSegments(node));
  const twoLineWidth = (/** @type {GraphNode} */ node) =>
    Math.min(...nameSegments(node).map((_, index, pieces) => Math.max(measure(pieces.slice(0, index)), measure(pieces.slice(index)))));
  const all = [...nodes.values()];
  const levels = [...new Set(all.map(({ level }) => level))].sort((a, b) => a - b);
  const widthsBy = (/** @type {(node: GraphNode) => number} */ needed) =>
    levels.map((level) => Math.min(MAX_NAME_WIDTH, Math.max(...all.filter((node) => node.level === level).map(needed))));
  const gapFor = (/** @type {number[]} */ names) =>
    (availableWidth - names.reduce((sum, width) => sum + width, 0)) / Math.max(1, levels.length - 1);
  // Many lines need more space to be distinguishable.
  const minBend = isDense ? 3 * MIN_BEND_WIDTH : MIN_BEND_WIDTH;
  const unwrappedWidths = widthsBy(oneLineWidth);
  const rows = gapFor(unwrappedWidths) >= NUMBERS_WIDTH[1] + minBend ? 1 : 2;
  const widths = gapFor(unwrappedWidths) >= NUMBERS_WIDTH[2] + minBend ? unwrappedWidths : widthsBy(twoLineWidth);
  const gap =
    NUMBERS_WIDTH[rows] +
    Math.min(MAX_BEND_WIDTH, Math.max(isDense ? 2 * MIN_BEND_WIDTH : MIN_BEND_WIDTH, Math.floor(gapFor(widths)) - NUMBERS_WIDTH[rows]));
  const lefts = widths.map((_, index) => widths.slice(0, index).reduce((sum, width) => sum + width + gap, 0));
  const wrapped = new Set(all.filter((node) => oneLineWidth(node) > (widths[levels.indexOf(node.level)] ?? 0)).map(({ id }) => id));
  return { lefts, widths, numbers: NUMBERS_WIDTH[rows], rows, wrapped, width: (lefts.at(-1) ?? 0) + (widths.at(-1) ?? 0) };
}
