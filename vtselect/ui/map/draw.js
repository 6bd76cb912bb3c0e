// Draws the map: services as boxes, calls as lines as wide as their rate, with their numbers above them in columns.

import { link } from '../shared/address.js';
import { places } from '../shared/colour.js';
import { make, svg } from '../shared/dom.js';
import { duration, isolated, rate, share } from '../shared/format.js';
import { SERVICE, lacks } from '../shared/logsql.js';
import { callsLink } from './link.js';
import { isSlow, stateOf } from './state.js';

/** @typedef {import('./types.js').Layout} Layout */
/** @typedef {import('./types.js').Line} Line */
/** @typedef {import('./types.js').Box} Box */

const NUMBERS = 156;
const HEAD = 28;
/** The least room for a line to go up or down. */
const BEND = 40;

/**
 * @param {Layout} layout
 * @param {{ width: number, seconds: number, centre: string }} about
 */
export function drawMap(layout, { width, seconds, centre }) {
  const steps = Math.max(1, layout.levels - 1);
  const box = Math.round(Math.min(152, Math.max(96, (width - steps * (NUMBERS + BEND)) / layout.levels)));
  // Where there are many levels the map is wider than the window.
  const step = Math.max(box + NUMBERS + BEND, (width - box) / steps);
  const whole = layout.levels > 1 ? step * (layout.levels - 1) + box : width;
  const left = (/** @type {Box} */ one) => one.x * step;
  const most = Math.max(1, ...layout.lines.map((line) => line.call.calls));
  const thick = (/** @type {Line} */ line) => 1 + 9 * Math.sqrt(line.call.calls / most);
  // What records no spans has no colour.
  const silent = new Set(
    layout.lines.flatMap(({ call }) =>
      call.connection === 'from_outside'
        ? [call.caller]
        : call.connection === 'database' || call.connection === 'to_outside'
          ? [call.callee]
          : [],
    ),
  );
  const colours = places(layout.boxes.map((one) => one.service).filter((service) => !silent.has(service)));
  const paths = layout.lines.map((line) => {
    // It begins where the name ends, which covers it.
    const [x1, x2] = [left(line.from) + (line.from.level < 0 || line.from.service === centre ? box : 8), left(line.to)];
    // It is level where its numbers stand.
    const [flat1, flat2] = line.to.level <= 0 && centre ? [x1 + NUMBERS, x2] : [left(line.from) + box, x2 - NUMBERS];
    const bend = (flat1 + flat2) / 2;
    return svg('path', {
      class: stateOf(line.call),
      'stroke-width': thick(line).toFixed(1),
      d: `M${x1} ${line.fromY}H${flat1}C${bend} ${line.fromY} ${bend} ${line.toY} ${flat2} ${line.toY}H${x2}`,
    });
  });
  const numbers = layout.lines.map((line) => {
    const before = line.to.level <= 0 && centre !== '';
    return numbersOf(
      line,
      before ? left(line.from) + box + 4 : left(line.to) - NUMBERS,
      (before ? line.fromY : line.toY) - thick(line) / 2,
      seconds,
    );
  });
  const drawing = make(
    'div',
    { class: 'map-inner', style: { width: `${whole}px`, height: `${layout.height + HEAD}px` } },
    heads(layout, centre).map(({ at, before }) =>
      make(
        'span',
        { class: 'numbers titles', style: { left: `${before ? at * step + box + 4 : at * step - NUMBERS}px` } },
        ['per s', 'failed', '95 % in'].map((text) => make('span', {}, text)),
      ),
    ),
    make(
      'div',
      { class: 'map-body' },
      svg('svg', { width: whole, height: layout.height, 'aria-hidden': 'true' }, paths),
      numbers,
      layout.boxes.map((one) => boxOf(one, left(one), box, centre, colours.get(one.service))),
    ),
  );
  return make('div', { class: 'map scroll' }, drawing);
}

/** Titles stand once above each column of numbers. @param {Layout} layout @param {string} centre */
function heads(layout, centre) {
  const at = new Map();
  for (const { from, to } of layout.lines) {
    const before = centre !== '' && to.level <= 0;
    at.set(before ? `< ${from.x}` : `> ${to.x}`, { at: before ? from.x : to.x, before });
  }
  return [...at.values()];
}

/** @param {Line} line @param {number} x @param {number} y @param {number} seconds */
function numbersOf({ call, from, to }, x, y, seconds) {
  const state = stateOf(call);
  const part = call.calls ? call.failed / call.calls : 0;
  const isJoined = from.joined.length + to.joined.length > 0;
  const unseen = (/** @type {string} */ text) => make('span', { class: 'unseen' }, text);
  const cells = [
    make('span', {}, unseen(`${call.caller} calls ${call.callee}: `), rate(call.calls / seconds), unseen(' per second, ')),
    make(state === 'bad' ? 'b' : 'span', { class: state === 'bad' ? 'failed' : 'second' }, share(part), unseen(' failed, 95 % under ')),
    make(isSlow(call) ? 'b' : 'span', { class: isSlow(call) ? 'warning' : '' }, duration(call.p95)),
  ];
  const props = {
    class: 'numbers',
    style: { left: `${x}px`, top: `${y}px` },
    title: `${isolated(call.caller)} → ${isolated(call.callee)}`,
  };
  if (isJoined) return make('span', props, cells);
  return make('a', { ...props, href: callsLink(call) }, cells);
}

/** @param {Box} one @param {number} x @param {number} width @param {string} centre @param {number | undefined} colour */
function boxOf(one, x, width, centre, colour) {
  const style = {
    left: `${x}px`,
    top: `${one.y}px`,
    height: `${one.height}px`,
    [one.level < 0 || one.service === centre ? 'width' : 'max-width']: `${width}px`,
  };
  const side = one.level < 0 ? 'left' : '';
  if (one.joined.length) return make('span', { class: `node ${side}`, style, title: one.joined.join(', ') }, `${one.joined.length} more`);
  return make(
    'a',
    {
      class: `node ${colour === undefined ? '' : `s${colour}`} ${side} ${one.service === centre ? 'centre' : ''}`,
      style,
      href: one.service ? link('map', { service: one.service }) : link('', { q: lacks(SERVICE) }),
      title: one.service,
    },
    make('b', {}, one.service || 'without a name'),
  );
}
