// Draws the map: services as boxes, and calls as lines whose width shows the rate, with their numbers in columns above them.

import { currentParams, getParam, pageUrl } from '../shared/address.js';
import { colorIndex } from '../shared/color.js';
import { make, svg } from '../shared/dom.js';
import { duration, bidiIsolate, rate, formatPercent } from '../shared/format.js';
import { SERVICE, fieldMissing } from '../shared/logsql.js';
import { hasWords } from '../shared/name_finder.js';
import { OTHER_ADDRESSES } from './calls.js';
import { computeColumns } from './columns.js';
import { nodeText, splitWords } from './labels.js';
import { computeLayout } from './layout.js';
import { callsLink } from './link.js';
import { callDuration, callHealth, hasSecondRow, isSlow, losesMoreTime, waitsLonger } from './state.js';

/** @typedef {import('./types.js').Line} Line */
/** @typedef {import('./types.js').Box} Box */
/** @typedef {import('./columns.js').Columns} Columns */

/**
 * @param {import('./types.js').Graph} graph
 * @param {{ width: number, targetHeight: number, seconds: number, center: string, silent: Set<string> }} config `silent`: services that
 *   record no spans and have no color
 */
export function drawMap(graph, { width, targetHeight, seconds, center, silent }) {
  const columns = computeColumns(graph, width);
  const { boxes, lines, height } = computeLayout(graph, columns.rows, columns.wrapped, graph.isDense ? targetHeight : Infinity);
  const max = Math.max(1, ...lines.map((line) => line.edge.calls));
  const widthOf = (/** @type {Line} */ line) => 1 + (graph.isDense ? 3 : 7) * Math.sqrt(line.edge.calls / max);
  // The worst lines are drawn last, on top.
  const paths = new Map(lines.toReversed().map((line) => [line, linePath(line, columns, widthOf(line), seconds)]));
  const drawing = svg('svg', { width: columns.width, height, 'aria-hidden': 'true' }, [...paths.values()]);
  /** Highlights the lines of a box. @param {Box | null} box */
  const highlight = (box) => {
    drawing.classList.toggle('dim', box !== null);
    for (const [line, path] of paths) path.classList.toggle('lit', line.from === box || line.to === box);
  };
  const numbered = lines.filter((line) => line.numbers).sort((a, b) => a.to.column - b.to.column || a.toY - b.toY);
  const titles = [...new Set(graph.isDense ? [] : numbered.map((line) => leftOfNumbers(line, columns)))].map((left) =>
    make(
      'span',
      { class: 'numbers titles', style: { left: `${left}px` }, 'aria-hidden': 'true' },
      ['per s', 'failed', 'p95'].map((text) => make('span', {}, text)),
    ),
  );
  const body = make(
    'div',
    { class: 'map-body', style: { height: `${height}px` } },
    drawing,
    numbered.flatMap((line) => lineNumbers(line, leftOfNumbers(line, columns), widthOf(line), { seconds, isDense: graph.isDense })),
    boxes.map((box) => drawBox(box, columns, { center, isSilent: silent.has(box.name), highlight })),
  );
  const inner = make(
    'div',
    { class: `map-inner ${graph.isDense ? 'dense' : `rows-${columns.rows}`}`, style: { width: `${columns.width}px` } },
    titles,
    body,
  );
  return make('div', { class: 'map scroll' }, inner);
}

/** @param {number} column @param {Columns} columns */
const columnEdges = (column, { lefts, widths }) => ({ left: lefts[column] ?? 0, right: (lefts[column] ?? 0) + (widths[column] ?? 0) });

/** @param {Line} line @param {Columns} columns */
const leftOfNumbers = ({ from, to, numbers }, columns) =>
  numbers === 'from'
    ? columnEdges(from.column, columns).right
    : columnEdges(to.column, columns).left - (columns.numbers[to.column - 1] ?? 0);

/**
 * The path is horizontal along names and numbers, and bends in the gaps between them.
 * @param {Line} line
 * @param {Columns} columns
 * @param {number} lineWidth
 * @param {number} seconds
 */
function linePath({ edge, from, to, via, fromY, toY }, columns, lineWidth, seconds) {
  const isLeft = from.level < 0;
  const ys = [fromY, ...via.map(({ y }) => y), toY].map((y) => y.toFixed(1));
  const bends = ys.slice(1).map((y, index) => {
    const numbersWidth = columns.numbers[from.column + index] ?? 0;
    const start = columnEdges(from.column + index, columns).right + (isLeft ? numbersWidth : 0);
    const end = columnEdges(from.column + index + 1, columns).left - (isLeft ? 0 : numbersWidth);
    return `H${start}C${(start + end) / 2} ${ys[index]} ${(start + end) / 2} ${y} ${end} ${y}`;
  });
  // The path starts and ends underneath the names.
  const [first, last] = [columnEdges(from.column, columns), columnEdges(to.column, columns)];
  return svg(
    'path',
    {
      class: `${callHealth(edge.call)} ${edge.call.connection}`,
      'stroke-width': lineWidth.toFixed(1),
      d: `M${isLeft ? first.right : first.left + 8} ${ys[0]}${bends.join('')}H${to.level < 0 ? last.right - 8 : last.left}`,
    },
    svg('title', {}, edgeTooltip(edge, seconds)),
  );
}

/** @param {import('./types.js').Edge} edge @param {number} seconds */
function edgeTooltip({ call, pairs, calls, failed }, seconds) {
  const pairLabel = `${bidiIsolate(call.caller)} → ${bidiIsolate(call.callee)}`;
  const calleeTime = call.client_p95 === undefined ? '' : ` for the caller, ${duration(call.p95)} in the callee`;
  return [
    pairs > 1 ? `Of ${pairs} pairs, the worst is ${pairLabel}` : pairLabel,
    `${rate(calls / seconds)} per second, ${formatPercent(failed / calls)} failed`,
    `p95 ${duration(callDuration(call, 'p95'))}${calleeTime}`,
  ].join('\n');
}

/** @param {string} text */
const screenReaderText = (text) => make('span', { class: 'unseen' }, text);

/**
 * The numbers above a line, and the queue wait or the callee's duration below it. A dense map has space for only one number: the error
 * rate of a failing call, or the duration.
 * @param {Line} line
 * @param {number} left
 * @param {number} lineWidth
 * @param {{ seconds: number, isDense: boolean }} config
 */
function lineNumbers({ edge, numbers, fromY, toY }, left, lineWidth, { seconds, isDense }) {
  const { call, pairs, calls, failed } = edge;
  const y = numbers === 'from' ? fromY : toY;
  const isBad = callHealth(call) === 'bad';
  const isLong = isSlow(call) || losesMoreTime(call);
  const above = make(
    'a',
    {
      class: 'numbers',
      style: { left: `${left}px`, top: `${y - lineWidth / 2}px`, '--thick': `${lineWidth}px` },
      title: edgeTooltip(edge, seconds),
      href: callsLink(call),
    },
    make(
      'span',
      { class: isDense ? 'unseen' : null },
      screenReaderText(`${call.caller} calls ${call.callee}${pairs > 1 ? ', among others' : ''}: `),
      rate(calls / seconds),
      screenReaderText(' per second, '),
    ),
    make(
      isBad ? 'b' : 'span',
      { class: isBad ? 'failed' : isDense ? 'unseen' : 'second' },
      formatPercent(failed / calls),
      screenReaderText(' failed, p95 '),
    ),
    make(isLong ? 'b' : 'span', { class: isDense && isBad ? 'unseen' : isLong ? 'warning' : '' }, duration(callDuration(call, 'p95'))),
  );
  if (!hasSecondRow(call, isDense)) return [above];
  const style = { left: `${left}px`, top: `${y + lineWidth / 2}px` };
  return [above, make('span', { class: 'waits second', style }, secondRow(call))];
}

/** @param {import('./types.js').Call} call */
function secondRow(call) {
  if (call.wait_p95 === undefined) return make('span', {}, `${duration(call.p95)} in callee`);
  const isLong = waitsLonger(call);
  return [
    make(isLong ? 'b' : 'span', { class: isLong ? 'warning' : '' }, `waits ${duration(call.wait_p95)}`),
    isLong && make('span', { class: 'usual' }, `, was ${duration(call.before?.wait_p95 ?? 0)}`),
  ];
}

/** @param {Box} box @param {Columns} columns @param {{ center: string, isSilent: boolean, highlight: (box: Box | null) => void }} config */
function drawBox(box, columns, { center, isSilent, highlight }) {
  const { left, right } = columnEdges(box.column, columns);
  const isService = box.kind === 'service';
  const classes = [
    isService && !isSilent && `s${colorIndex(box.name)}`,
    box.level < 0 && 'left',
    center && box.id === center && 'centre',
    (box.isRepeated || (isService && isSilent)) && 'faint',
  ];
  const isFound = getParam('find').trim() && [box.name, ...box.members].some((name) => hasWords(name, getParam('find')));
  const href = boxUrl(box);
  const label = columns.labels.get(box.id) ?? '';
  const props = {
    class: ['node', box.kind, ...classes].filter(Boolean).join(' '),
    style: { left: `${left}px`, top: `${box.y}px`, height: `${box.height}px`, '--width': `${right - left}px` },
    href,
    // Screen readers would read each `<wbr>` as a space. Voice control needs the visible text, even if it is shortened.
    'aria-label': href && (label === nodeText(box) ? label : `${label} (${nodeText(box)})`),
    title: isService ? box.name : box.members.join(', '),
    onmouseenter: () => highlight(box),
    onmouseleave: () => highlight(null),
    onfocus: () => highlight(box),
    onblur: () => highlight(null),
  };
  const text = splitWords(label).flatMap((piece, index) => [index > 0 && make('wbr'), piece]);
  return make(href ? 'a' : 'span', props, make('b', {}, isFound ? make('mark', {}, text) : text));
}

/** @param {Box} box */
function boxUrl({ kind, name }) {
  if (kind === 'more' || name === OTHER_ADDRESSES) return null;
  if (kind === 'group') return pageUrl('map', { ...Object.fromEntries(currentParams()), open: name });
  return name ? pageUrl('map', { service: name, q: getParam('q') }) : pageUrl('', { q: fieldMissing(SERVICE) });
}
