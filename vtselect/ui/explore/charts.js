// Explore's two charts on a shared time axis: requests with failures, and a duration heatmap. Dragging on the first sets the time range,
// dragging on the second selects an area, and a click lists the traces of a cell.

import { getParam, setParams } from '../shared/address.js';
import { timeTicks, axisMax } from '../shared/chart.js';
import { setChildren, icon, make, svg } from '../shared/dom.js';
import { count, pluralize, duration, formatPercent } from '../shared/format.js';
import { formatRange, formatClock, fromMs, toIso, formatMinute, toMs } from '../shared/time.js';
import { PER_DECADE, bucketStart, durationTicks } from './series.js';
import { percentileLines, stepLine } from './percentile_lines.js';
import { percent, attachPointer } from './pointer.js';
import { SPAN_TYPES, slowThreshold, writeSelection } from './query.js';

/** @typedef {import('./series.js').TimeSeries} TimeSeries */
/** @typedef {import('./series.js').SeriesStep} SeriesStep */
/** @typedef {import('./query.js').ExploreQuery} ExploreQuery */
/** @typedef {import('./query.js').Selection} Selection */
/**
 * @typedef {{ query: ExploreQuery, series: TimeSeries, from: number, length: number, low: number, high: number, size: number }} ChartView
 *   Times in milliseconds, durations as bucket indexes
 */
/**
 * @typedef {{ upper: HTMLElement, lower: HTMLElement, tools: HTMLElement }} ChartOverlays Marker overlays for both charts, and the
 *   toolbar between them
 */

const SHADES = 9;
/** The axis of the error rate reaches at least this far, so that a single failure does not look like an outage. */
const MIN_RATE_AXIS = 0.01;

/** True if the upper chart shows the share of failures instead of counts. */
export const showsErrorRate = () => getParam('chart') === 'errors';

/** @param {ExploreQuery} query @param {TimeSeries} series @returns {ChartView} */
const createView = (query, series) => ({
  query,
  series,
  from: toMs(query.range.from),
  length: toMs(query.range.to) - toMs(query.range.from),
  low: series.low,
  high: series.high,
  size: series.size,
});

/**
 * Draws only the upper chart, while the durations are loading.
 * @param {HTMLElement} body
 * @param {ExploreQuery} query
 * @param {TimeSeries} series
 */
export function drawRequests(body, query, series) {
  setChildren(body, requestChart(createView(query, series)));
}

/** @param {HTMLElement} body @param {ExploreQuery} query @param {TimeSeries} series @param {ChartOverlays} beside */
export function drawCharts(body, query, series, { upper, lower, tools }) {
  const view = createView(query, series);
  const [requestsElement, durations] = [requestChart(view), heatmap(view)];
  requestsElement.append(upper);
  durations.append(lower);
  setChildren(body, requestsElement, tools, durations);
  if (query.select?.kind === 'slowest') {
    slowThreshold(query).then(
      (min) =>
        setChildren(durations.cells, cells(view, { kind: 'area', from: query.range.from, to: query.range.to, least: min, most: Infinity })),
      () => {},
    );
  }
}

/** Position of a time on the x axis, from 0 to 1. @param {ChartView} view @param {number} time */
const x = (view, time) => (time - view.from) / view.length;
/** Position of a duration on the y axis, from 0 at the top to 1. @param {ChartView} view @param {number} nanos */
const y = (view, nanos) => 1 - Math.min(1, Math.max(0, (Math.log10(Math.max(nanos, 1)) * PER_DECADE - view.low) / (view.high - view.low)));

/** @param {ChartView} view */
function requestChart(view) {
  const { steps, step, earlier } = view.series;
  const isRate = showsErrorRate();
  const height = (/** @type {SeriesStep} */ item) => (isRate ? item.failed / Math.max(item.all, 1) : item.all);
  const successHeight = (/** @type {SeriesStep} */ item) => (isRate ? 0 : item.all - item.failed);
  const max = axisMax(Math.max(...[...steps, ...(earlier?.steps ?? [])].map(height), isRate ? MIN_RATE_AXIS : 1));
  const earlierLine =
    earlier &&
    stepLine(
      earlier.steps,
      step,
      (time) => x(view, time),
      (item) => 1 - height(item) / max,
    );
  /** @param {(item: SeriesStep) => [number, number]} bounds */
  const bars = (bounds) =>
    steps
      .map((item) => {
        const [low, high] = bounds(item);
        const [left, right] = [Math.max(0, x(view, item.at)), Math.min(1, x(view, item.at + step * 0.86))];
        return high > low && right > left
          ? `M${left * 1000} ${(1 - high / max) * 1000}H${right * 1000}V${(1 - low / max) * 1000}H${left * 1000}z`
          : '';
      })
      .join('');
  const noun = SPAN_TYPES[view.query.of].name.toLowerCase();
  const intervalLabel =
    step >= 60_000
      ? `per ${step / 60_000 === 1 ? 'min' : duration(step * 1e6).replace(/ 00 s$/, '')}`
      : `per ${duration(step * 1e6).replace(/\.0+ /, ' ')}`;
  const total = steps.reduce((sum, step) => sum + step.all, 0);
  const chart = make(
    'div',
    {
      class: 'chart bars',
      role: 'img',
      'aria-label': isRate ? 'Error rate over time' : `${count(total)} ${noun} over time, failures on top`,
    },
    gridLine(0),
    gridLine(1),
    svg(
      'svg',
      { viewBox: '0 0 1000 1000', preserveAspectRatio: 'none', 'aria-hidden': 'true' },
      svg('path', { class: 'all', d: bars((step) => [0, successHeight(step)]) }),
      svg('path', { class: 'bad', d: bars((step) => [successHeight(step), height(step)]) }),
      earlierLine && svg('path', { class: 'earlier', transform: 'scale(1000)', d: earlierLine }),
    ),
    axisLabel(0, isRate ? formatPercent(max) : count(max)),
    axisLabel(0.5, isRate ? 'failed' : intervalLabel),
    axisLabel(1, '0'),
  );
  attachPointer(chart, {
    tooltip: (position) => countTooltip(view, position.x),
    click: (position) => {
      const item = stepAt(view, position.x);
      if (item) applySelection({ kind: 'area', from: fromMs(item.at), to: fromMs(item.at + step), least: 0, most: Infinity }, 'traces');
    },
    drag: (from, to) => setParams({ range: null, select: null, from: toIso(timeAt(view, from.x)), to: toIso(timeAt(view, to.x)) }),
    selectsArea: false,
  });
  return chart;
}

/** @param {ChartView} view @param {number} fraction */
function countTooltip(view, fraction) {
  const step = stepAt(view, fraction);
  if (!step) return '';
  const describe = (/** @type {SeriesStep} */ { all, failed }) =>
    pluralize(all, SPAN_TYPES[view.query.of].one) + (failed ? `, ${count(failed)} failed (${formatPercent(failed / all)})` : '');
  const { earlier } = view.series;
  const before = earlier?.steps.findLast((item) => item.at <= step.at);
  return `${formatStepTime(view, step.at)}   ${describe(step)}${before ? `   ${earlier?.label} ${describe(before)}` : ''}`;
}

/** @param {ChartView} view */
function heatmap(view) {
  const cellLayer = svg(
    'svg',
    { viewBox: `0 0 1000 ${view.high - view.low}`, preserveAspectRatio: 'none', 'aria-hidden': 'true' },
    cells(view, view.query.select),
  );
  const ticks = durationTicks(view);
  const tickCount = window.innerWidth < 760 ? 4 : 9;
  const chart = make(
    'div',
    // An image cannot contain the button of the selection.
    { class: 'chart durations', role: 'group', 'aria-label': 'Duration heatmap with lines for p50, p95 and p99: darker means more spans' },
    ticks.map((nanos) => gridLine(y(view, nanos))),
    cellLayer,
    percentileLines(
      view.series,
      (time) => x(view, time),
      (nanos) => y(view, nanos),
    ),
    ticks.map((nanos) => axisLabel(y(view, nanos), duration(nanos).replace(/\.0+ /, ' '))),
    timeTicks(view.query.range, tickCount).map((tick) => make('span', { class: 'x', style: { left: percent(tick.at) } }, tick.text)),
    selectionOutline(view),
  );
  attachPointer(chart, {
    tooltip: (position) => cellTooltip(view, position),
    click: (position) => {
      const step = stepAt(view, position.x);
      const row = rowAt(view, position.y);
      if (step)
        applySelection(
          {
            kind: 'area',
            from: fromMs(step.at),
            to: fromMs(step.at + view.series.step),
            least: rowLowerBound(view, row),
            most: roundedBound(row + view.size),
          },
          'traces',
        );
    },
    drag: (from, to) =>
      applySelection(
        {
          kind: 'area',
          from: timeAt(view, from.x),
          to: timeAt(view, to.x),
          least: rowLowerBound(view, rowAt(view, to.y)),
          most: roundedBound(rowAt(view, from.y) + view.size),
        },
        'differs',
      ),
    selectsArea: true,
  });
  return Object.assign(chart, { cells: cellLayer });
}

/** The lower bound of a bucket, rounded to three significant digits. @param {number} bucket */
const roundedBound = (bucket) => Number(bucketStart(bucket).toPrecision(3));

/** Lower bound of a row. The lowest row also holds all shorter durations. @param {ChartView} view @param {number} row */
const rowLowerBound = (view, row) => (row <= view.low ? 0 : roundedBound(row));

/** @param {Selection} selection @param {string} tab */
const applySelection = (selection, tab) => setParams({ select: writeSelection(selection), tab, only: null });

/** Draws one path per shade. Selected cells are blue. @param {ChartView} view @param {Selection | null} selection */
function cells(view, selection) {
  const { steps, step } = view.series;
  const paths = new Map();
  const rows = steps.map((step) => step.durations);
  const max = Math.max(1, ...rows.flatMap((row) => [...row.values()]));
  steps.forEach((item, index) => {
    const [left, right] = [Math.max(0, x(view, item.at)) * 1000, Math.min(1, x(view, item.at + step)) * 1000];
    for (const [row, hits] of rows[index] ?? []) {
      // A logarithmic scale keeps small counts visible next to large ones.
      const shade = Math.max(1, Math.round((Math.log1p(hits) / Math.log1p(max)) * SHADES));
      const key = `k${shade}${isSelected(selection, item.at, step, bucketStart(row), bucketStart(row + view.size)) ? ' in' : ''}`;
      const from = view.high - row - view.size;
      paths.set(key, `${paths.get(key) ?? ''}M${left.toFixed(2)} ${from}H${right.toFixed(2)}v${view.size}H${left.toFixed(2)}z`);
    }
  });
  return [...paths].map(([key, d]) => svg('path', { class: key, d }));
}

/** @param {Selection | null} selection @param {number} time @param {number} step @param {number} min @param {number} max */
function isSelected(selection, time, step, min, max) {
  if (selection?.kind !== 'area') return false;
  // Test the center of the cell, because selection bounds are rounded.
  const middle = fromMs(time + step / 2);
  const centerDuration = Math.sqrt(min * max);
  return middle >= selection.from && middle < selection.to && centerDuration >= selection.least && centerDuration < selection.most;
}

/** The outline of the selection, with a label of its bounds. @param {ChartView} view */
function selectionOutline(view) {
  const { select } = view.query;
  if (select?.kind !== 'area') return null;
  const [left, right] = [Math.max(0, x(view, toMs(select.from))), Math.min(1, x(view, toMs(select.to)))];
  if (right <= left) return null;
  const [high, low] = [select.most === Infinity ? 0 : y(view, select.most), select.least ? y(view, select.least) : 1];
  const durationRange =
    select.least || select.most < Infinity
      ? `, ${duration(select.least)} – ${select.most < Infinity ? duration(select.most) : 'longest'}`
      : '';
  return make(
    'div',
    {
      class: `drawn ${left > 0.6 ? 'to-left' : ''} ${high >= 0.1 ? '' : low < 0.8 ? 'label-below' : 'inside'}`,
      style: { left: percent(left), width: percent(right - left), top: percent(high), height: percent(low - high) },
    },
    make(
      'button',
      { type: 'button', onclick: () => setParams({ select: null, only: null }) },
      make('span', { class: 'unseen' }, 'Clear the selection: '),
      `${formatRange(select).replace(/ \S+$/, '')}${durationRange}`,
      icon('close'),
    ),
  );
}

/** @param {ChartView} view @param {{ x: number, y: number }} position */
function cellTooltip(view, position) {
  const step = stepAt(view, position.x);
  if (!step) return '';
  const row = rowAt(view, position.y);
  const hits = step.durations.get(row) ?? 0;
  const percentiles = step.all > 0 ? `   p50 ${duration(step.p50)}, p95 ${duration(step.p95)}, p99 ${duration(step.p99)}` : '';
  return `${formatStepTime(view, step.at)}   ${duration(rowLowerBound(view, row))} – ${duration(bucketStart(row + view.size))}   ${pluralize(hits, SPAN_TYPES[view.query.of].one)}${percentiles}`;
}

/** @param {ChartView} view @param {number} fraction */
const stepAt = (view, fraction) => view.series.steps.findLast((step) => step.at <= view.from + fraction * view.length);
/** @param {ChartView} view @param {number} fraction */
const rowAt = (view, fraction) => Math.floor((view.low + (1 - fraction) * (view.high - view.low) - 1e-6) / view.size) * view.size;
/** @param {ChartView} view @param {number} fraction */
const timeAt = (view, fraction) => fromMs(view.from + fraction * view.length);
/** @param {ChartView} view @param {number} time */
const formatStepTime = (view, time) => (view.series.step < 60_000 ? formatClock : formatMinute)(fromMs(time));

/** @param {number} fraction */
const gridLine = (fraction) => make('span', { class: 'rule', style: { top: percent(fraction) } });
/** @param {number} fraction @param {string} text */
const axisLabel = (fraction, text) => make('span', { class: 'y', style: { top: percent(fraction) } }, text);
