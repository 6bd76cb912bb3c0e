// Draws the map: services as boxes, calls as lines as wide as their rate, with their numbers above them in columns.

import { get, link } from '../shared/address.js';
import { place } from '../shared/colour.js';
import { make, svg } from '../shared/dom.js';
import { duration, isolated, rate, share } from '../shared/format.js';
import { SERVICE, lacks } from '../shared/logsql.js';
import { hasWords } from '../shared/name_finder.js';
import { OTHER_ADDRESSES } from './calls.js';
import { columnsOf, piecesOf } from './columns.js';
import { layout } from './layout.js';
import { callsLink } from './link.js';
import { isSlow, stateOf, waitsLonger } from './state.js';

/** @typedef {import('./types.js').Line} Line */
/** @typedef {import('./types.js').Box} Box */
/** @typedef {import('./columns.js').Columns} Columns */

/**
 * @param {import('./types.js').Graph} graph
 * @param {{ width: number, seconds: number, centre: string, silent: Set<string> }} about `silent` record no spans, and have no colour
 */
export function drawMap(graph, { width, seconds, centre, silent }) {
  const columns = columnsOf(graph, width);
  const { boxes, lines, height } = layout(graph, columns.rows, columns.wrapped);
  const most = Math.max(1, ...lines.map((line) => line.edge.calls));
  const thick = (/** @type {Line} */ line) => 1 + (graph.isDense ? 3 : 7) * Math.sqrt(line.edge.calls / most);
  // What is worst lies on top.
  const paths = new Map(lines.toReversed().map((line) => [line, pathOf(line, columns, thick(line))]));
  const drawing = svg('svg', { width: columns.width, height, 'aria-hidden': 'true' }, [...paths.values()]);
  /** Lets the lines of a box stand out. @param {Box | null} box */
  const light = (box) => {
    drawing.classList.toggle('dim', box !== null);
    for (const [line, path] of paths) path.classList.toggle('lit', line.from === box || line.to === box);
  };
  const numbered = lines.filter((line) => line.numbers).sort((a, b) => a.to.column - b.to.column || a.toY - b.toY);
  const titles = [...new Set(numbered.map((line) => leftOfNumbers(line, columns)))].map((left) =>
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
    numbered.flatMap((line) => numbersOf(line, leftOfNumbers(line, columns), thick(line), seconds)),
    boxes.map((box) => boxOf(box, columns, { centre, isSilent: silent.has(box.name), light })),
  );
  const inner = make('div', { class: `map-inner rows-${columns.rows}`, style: { width: `${columns.width}px` } }, titles, body);
  return make('div', { class: 'map scroll' }, inner);
}

/** @param {number} column @param {Columns} columns */
const sidesOf = (column, { lefts, widths }) => ({ left: lefts[column] ?? 0, right: (lefts[column] ?? 0) + (widths[column] ?? 0) });

/** @param {Line} line @param {Columns} columns */
const leftOfNumbers = ({ from, to, numbers }, columns) =>
  numbers === 'from' ? sidesOf(from.column, columns).right : sidesOf(to.column, columns).left - columns.numbers;

/** It is level beside names and numbers, and goes up or down in the room between them. @param {Line} line @param {Columns} columns @param {number} thick */
function pathOf({ edge, from, to, via, fromY, toY }, columns, thick) {
  const isLeft = from.level < 0;
  const ys = [fromY, ...via.map(({ y }) => y), toY].map((y) => y.toFixed(1));
  const bends = ys.slice(1).map((y, at) => {
    const begin = sidesOf(from.column + at, columns).right + (isLeft ? columns.numbers : 0);
    const end = sidesOf(from.column + at + 1, columns).left - (isLeft ? 0 : columns.numbers);
    return `H${begin}C${(begin + end) / 2} ${ys[at]} ${(begin + end) / 2} ${y} ${end} ${y}`;
  });
  // It begins and ends below the names, which cover it.
  const [first, last] = [sidesOf(from.column, columns), sidesOf(to.column, columns)];
  return svg('path', {
    class: `${stateOf(edge.call)} ${edge.call.connection}`,
    'stroke-width': thick.toFixed(1),
    d: `M${isLeft ? first.right : first.left + 8} ${ys[0]}${bends.join('')}H${to.level < 0 ? last.right - 8 : last.left}`,
  });
}

/** @param {string} text */
const unseen = (text) => make('span', { class: 'unseen' }, text);

/** Those above a line, and below it how long messages wait. @param {Line} line @param {number} left @param {number} thick @param {number} seconds */
function numbersOf({ edge, numbers, fromY, toY }, left, thick, seconds) {
  const { call, pairs, calls, failed } = edge;
  const y = numbers === 'from' ? fromY : toY;
  const isBad = stateOf(call) === 'bad';
  const who = `${isolated(call.caller)} → ${isolated(call.callee)}`;
  const above = make(
    'a',
    {
      class: 'numbers',
      style: { left: `${left}px`, top: `${y - thick / 2}px`, '--thick': `${thick}px` },
      title: pairs > 1 ? `Of ${pairs} pairs, the worst is ${who}` : who,
      href: callsLink(call),
    },
    make(
      'span',
      {},
      unseen(`${call.caller} calls ${call.callee}${pairs > 1 ? ', among others' : ''}: `),
      rate(calls / seconds),
      unseen(' per second, '),
    ),
    make(isBad ? 'b' : 'span', { class: isBad ? 'failed' : 'second' }, share(failed / calls), unseen(' failed, p95 ')),
    make(isSlow(call) ? 'b' : 'span', { class: isSlow(call) ? 'warning' : '' }, duration(call.p95)),
  );
  if (call.wait_p95 === undefined) return [above];
  const isLong = waitsLonger(call);
  const below = make(
    'span',
    { class: 'waits second', style: { left: `${left}px`, top: `${y + thick / 2}px` } },
    make(isLong ? 'b' : 'span', { class: isLong ? 'warning' : '' }, `waits ${duration(call.wait_p95)}`),
    isLong && make('span', { class: 'usual' }, `, was ${duration(call.before?.wait_p95 ?? 0)}`),
  );
  return [above, below];
}

/** @param {Box} box @param {Columns} columns @param {{ centre: string, isSilent: boolean, light: (box: Box | null) => void }} about */
function boxOf(box, columns, { centre, isSilent, light }) {
  const { left, right } = sidesOf(box.column, columns);
  const isService = box.kind === 'service';
  const kinds = [
    isService && !isSilent && `s${place(box.name)}`,
    box.level < 0 && 'left',
    centre && box.id === centre && 'centre',
    (box.isRepeated || (isService && isSilent)) && 'faint',
  ];
  const isFound = get('find').trim() && [box.name, ...box.members].some((name) => hasWords(name, get('find')));
  const href = linkOf(box);
  const props = {
    class: ['node', box.kind, ...kinds].filter(Boolean).join(' '),
    style: { left: `${left}px`, top: `${box.y}px`, height: `${box.height}px`, '--width': `${right - left}px` },
    href,
    // Screen readers would take each place where a line may end for a space.
    'aria-label': href && piecesOf(box).join(''),
    title: isService ? box.name : box.members.join(', '),
    onmouseenter: () => light(box),
    onmouseleave: () => light(null),
    onfocus: () => light(box),
    onblur: () => light(null),
  };
  const text = piecesOf(box).flatMap((piece, at) => [at > 0 && make('wbr'), piece]);
  return make(href ? 'a' : 'span', props, make('b', {}, isFound ? make('mark', {}, text) : text));
}

/** @param {Box} box */
function linkOf({ kind, name }) {
  if (kind === 'more' || name === OTHER_ADDRESSES) return null;
  if (kind === 'group') return link('map', { ...Object.fromEntries(new URLSearchParams(location.search)), open: name });
  return name ? link('map', { service: name, q: get('q') }) : link('', { q: lacks(SERVICE) });
}
