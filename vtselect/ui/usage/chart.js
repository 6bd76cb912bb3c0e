// Bytes over time as stacked bars: the rows that have a colour, and all others in grey on top of them.

import { timeTicks, top } from '../shared/chart.js';
import { make, svg } from '../shared/dom.js';
import { day, fromMs, minute } from '../shared/time.js';
import { HOUR } from './question.js';
import { idOf, nameOf, size } from './words.js';

/** There is room for so many bars at least: a single one does not fill the chart. */
const LEAST_BARS = 7;

/** @param {import('./types.js').Course} course @param {Map<string, string>} colours Classes by the ids of rows */
export function chart({ start, step, total, rows }, colours) {
  const bars = Math.max(total.length, LEAST_BARS);
  const empty = bars - total.length;
  const most = top(Math.max(...total));
  const coloured = rows.filter(({ row }) => colours.has(idOf(row)));
  const drawn = total.flatMap((all, at) => {
    const begin = (start + at * step) * 1000;
    const when = step === HOUR ? `${day(fromMs(begin))} ${minute(fromMs(begin))}` : `${utcDay(begin / 1000)} UTC`;
    const parts = coloured.map(({ row, bytes }) => ({ name: nameOf(row), kind: colours.get(idOf(row)), bytes: bytes[at] ?? 0 }));
    parts.push({ name: 'others', kind: undefined, bytes: all - parts.reduce((sum, part) => sum + part.bytes, 0) });
    let below = 0;
    return parts
      .filter(({ bytes }) => bytes > 0)
      .map(({ name, kind, bytes }) => {
        below += bytes;
        const place = { x: empty + at + 0.1, width: 0.8, y: (1 - below / most) * 100, height: (bytes / most) * 100 };
        return svg('rect', { class: kind, ...place }, svg('title', {}, `${when}, ${name}: ${size(bytes)} of ${size(all)}`));
      });
  });
  const title = `Stored bytes by the ${step === HOUR ? 'hour' : 'day (UTC)'} in which their spans started`;
  const label = `${title}: at most ${size(Math.max(...total))}`;
  return make(
    'figure',
    {},
    make('figcaption', { class: 'second small' }, title),
    make(
      'div',
      { class: 'usage-plot' },
      svg('svg', { viewBox: `0 0 ${bars} 100`, preserveAspectRatio: 'none', role: 'img', 'aria-label': label }, drawn),
      make('span', { class: 'greatest' }, size(most).replace(/\.0+ /, ' ')),
      make('span', { class: 'least' }, '0'),
      ticks(start - empty * step, step, bars).map(({ at, text }) => make('span', { class: 'time', style: { left: `${at * 100}%` } }, text)),
    ),
  );
}

/** Hours as the chosen clock has them. Days are those of UTC, each below its bar. @param {number} start @param {number} step @param {number} bars */
function ticks(start, step, bars) {
  const most = window.innerWidth < 760 ? 4 : 10;
  if (step === HOUR) return timeTicks({ from: fromMs(start * 1000), to: fromMs((start + bars * step) * 1000) }, Math.min(most, bars));
  const days = Array.from({ length: bars }, (_, at) => ({ at: (at + 0.5) / bars, text: utcDay(start + at * step).slice(5) }));
  return days.filter((_, at) => at % Math.ceil(bars / most) === 0);
}

/** @param {number} seconds */
const utcDay = (seconds) => new Date(seconds * 1000).toISOString().slice(0, 10);
