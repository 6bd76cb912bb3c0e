// The percentile lines on the duration heatmap, and their legend.

import { make, svg } from '../shared/dom.js';

/** @typedef {import('./series.js').SeriesStep} SeriesStep */

const PERCENTILES = /** @type {const} */ (['p99', 'p95', 'p50']);

/**
 * The path of a line that is level across each step, and has gaps where there are no spans.
 * @param {SeriesStep[]} steps
 * @param {number} step Milliseconds
 * @param {(time: number) => number} x Position of a time, from 0 to 1
 * @param {(item: SeriesStep) => number} y From 0 at the top to 1
 */
export function stepLine(steps, step, x, y) {
  const segments = steps.map((item, index) => {
    if (item.all === 0) return '';
    const left = Math.max(0, x(item.at)).toFixed(4);
    const right = Math.min(1, x(item.at + step)).toFixed(4);
    const level = y(item).toFixed(4);
    return steps[index - 1]?.all ? `V${level}H${right}` : `M${left} ${level}H${right}`;
  });
  return segments.join('');
}

/**
 * @param {import('./series.js').TimeSeries} series
 * @param {(time: number) => number} x Position of a time, from 0 to 1
 * @param {(nanos: number) => number} y Position of a duration, from 0 at the top to 1
 */
export function percentileLines({ steps, step, earlier }, x, y) {
  return [
    svg(
      'svg',
      { class: 'percentiles', viewBox: '0 0 1 1', preserveAspectRatio: 'none', 'aria-hidden': 'true' },
      earlier && svg('path', { class: 'earlier', d: stepLine(earlier.steps, step, x, (item) => y(item.p95)) }),
      PERCENTILES.map((percentile) => svg('path', { class: percentile, d: stepLine(steps, step, x, (item) => y(item[percentile])) })),
    ),
    make(
      'span',
      { class: 'percentile-legend' },
      PERCENTILES.map((percentile) => make('span', { class: percentile }, percentile)),
      earlier && make('span', { class: 'earlier' }, `p95 ${earlier.label}`),
    ),
  ];
}
