// Requests and durations of a service over time, with markers for change points and new versions.

import { countSparkline, durationSparkline, timeTicks, axisMax } from '../shared/chart.js';
import { make } from '../shared/dom.js';
import { count, duration } from '../shared/format.js';
import { markLines } from '../shared/marks.js';

/**
 * @param {import('../shared/series.js').SeriesStep[]} steps
 * @param {{ step: number, time: { from: bigint, to: bigint }, marks: import('../shared/marks.js').Mark[], service: string }} config `step`: milliseconds
 */
export function serviceCharts(steps, { step, time, marks, service }) {
  const max = axisMax(Math.max(1, ...steps.map(({ all }) => all)));
  const longest = axisMax(Math.max(1, ...steps.map(({ p95 }) => p95)));
  const round = (/** @type {number} */ nanos) =>
    duration(nanos)
      .replace(/\.0+ /, ' ')
      .replace(/ 00 \w+$/, '');
  /** @param {string} title @param {Element} plot @param {string} maxLabel */
  const chart = (title, plot, maxLabel) =>
    make(
      'figure',
      {},
      make('figcaption', { class: 'second small' }, title),
      make(
        'div',
        { class: 'plot marked' },
        plot,
        make('span', { class: 'greatest' }, maxLabel),
        make('span', { class: 'least' }, '0'),
        timeTicks(time, window.innerWidth < 1200 ? 4 : 6).map(({ at, text }) =>
          make('span', { class: 'time', style: { left: `${at * 100}%` } }, text),
        ),
        markLines(marks, time, { service }),
      ),
    );
  const total = steps.reduce((sum, { all }) => sum + all, 0);
  return make(
    'div',
    { class: 'service-charts' },
    chart(
      `Requests per ${round(step * 1e6)}, failures on top`,
      countSparkline(steps, `${count(total)} requests over time`, max),
      count(max),
    ),
    chart('Duration: p95 and p50', durationSparkline(steps, longest), round(longest)),
  );
}
