// Bytes over time as stacked bars: the colored rows, and all others in gray on top.

import { timeTicks, axisMax } from '../shared/chart.js';
import { make, svg } from '../shared/dom.js';
import { formatDate, fromMs, formatMinute } from '../shared/time.js';
import { HOUR } from './query.js';
import { rowId, rowName, formatSize } from './format.js';

/** Minimum number of bar slots, so that a single bar does not fill the chart. */
const MIN_BARS = 7;

/** @param {import('./types.js').UsageSeries} series @param {Map<string, string>} colors CSS classes by row ID */
export function usageChart({ start, step, total, rows }, colors) {
  const bars = Math.max(total.length, MIN_BARS);
  const empty = bars - total.length;
  const max = axisMax(Math.max(...total));
  const colored = rows.filter(({ row }) => colors.has(rowId(row)));
  const rects = total.flatMap((all, index) => {
    const startMs = (start + index * step) * 1000;
    const when = step === HOUR ? `${formatDate(fromMs(startMs))} ${formatMinute(fromMs(startMs))}` : `${utcDay(startMs / 1000)} UTC`;
    const parts = colored.map(({ row, bytes }) => ({ name: rowName(row), kind: colors.get(rowId(row)), bytes: bytes[index] ?? 0 }));
    parts.push({ name: 'others', kind: undefined, bytes: all - parts.reduce((sum, part) => sum + part.bytes, 0) });
    let stacked = 0;
    return parts
      .filter(({ bytes }) => bytes > 0)
      .map(({ name, kind, bytes }) => {
        stacked += bytes;
        const rect = { x: empty + index + 0.1, width: 0.8, y: (1 - stacked / max) * 100, height: (bytes / max) * 100 };
        return svg('rect', { class: kind, ...rect }, svg('title', {}, `${when}, ${name}: ${formatSize(bytes)} of ${formatSize(all)}`));
      });
  });
  const title = `Stored bytes by the ${step === HOUR ? 'hour' : 'day (UTC)'} in which their spans started`;
  const label = `${title}: at most ${formatSize(Math.max(...total))}`;
  return make(
    'figure',
    {},
    make('figcaption', { class: 'second small' }, title),
    make(
      'div',
      { class: 'usage-plot' },
      svg('svg', { viewBox: `0 0 ${bars} 100`, preserveAspectRatio: 'none', role: 'img', 'aria-label': label }, rects),
      make('span', { class: 'greatest' }, formatSize(max).replace(/\.0+ /, ' ')),
      make('span', { class: 'least' }, '0'),
      ticks(start - empty * step, step, bars).map(({ at, text }) => make('span', { class: 'time', style: { left: `${at * 100}%` } }, text)),
    ),
  );
}

/**
 * Hours use the selected time zone. Days are UTC days, each labeled below its bar.
 * @param {number} start
 * @param {number} step
 * @param {number} bars
 */
function ticks(start, step, bars) {
  const max = window.innerWidth < 760 ? 4 : 10;
  if (step === HOUR) return timeTicks({ from: fromMs(start * 1000), to: fromMs((start + bars * step) * 1000) }, Math.min(max, bars));
  const days = Array.from({ length: bars }, (_, index) => ({ at: (index + 0.5) / bars, text: utcDay(start + index * step).slice(5) }));
  return days.filter((_, index) => index % Math.ceil(bars / max) === 0);
}

/** @param {number} seconds */
const utcDay = (seconds) => new Date(seconds * 1000).toISOString().slice(0, 10);
