// The result of a TraceQL metrics query: a line chart, and a table of the series that is also its legend.

import { fetchJson } from '../shared/api.js';
import { axisMax, timeStep, timeTicks } from '../shared/chart.js';
import { colorIndex } from '../shared/color.js';
import { make, setChildren, svg } from '../shared/dom.js';
import { count, duration, formatPercent, pluralize, serializeDuration } from '../shared/format.js';
import { emptyNotice, unreadableNotice } from '../shared/notice.js';
import { numericColumns, table } from '../shared/table.js';
import { fromMs, rangeParams, toIso, toMs } from '../shared/time.js';
import { announce } from '../shared/toast.js';
import { withoutStrings } from '../filter/language.js';
import { attributeText, describeAttributes } from './traceql_values.js';
import { downloadButton } from '../shared/download.js';

/** @typedef {import('../shared/time.js').TimeRange} TimeRange */
/** @typedef {{ labels: import('./types.js').TempoAttribute[], points: { at: number, value: number }[] }} Series `at` in milliseconds */
/** @typedef {{ series: Series[], step: number, range: TimeRange, partial: boolean }} MetricsResult */
/** @typedef {{ columns: string[], rows: (Series & { cells: string[] })[] }} Legend */
/** @typedef {(value: number) => string} Format */

const STEPS = 120;
/** The number of colors. Further series are gray. */
const COLORED_SERIES = 12;
const MAX_SERIES = 200;

/** @param {string} query @param {TimeRange} range @param {AbortSignal} signal @returns {Promise<MetricsResult>} */
export async function fetchMetrics(query, range, signal) {
  const step = Math.max(1000, timeStep(toMs(range.to) - toMs(range.from), STEPS));
  const params = { q: query, ...rangeParams(range), step: serializeDuration(step * 1e6) };
  const { value, partial } = await fetchJson('tempo/api/metrics/query_range', params, { signal });
  /** @type {import('./types.js').TempoSeries[]} */
  const returned = value.series ?? [];
  // The server returns 0 as the quantile of an empty interval, which would distort the minimum and the mean.
  const isZeroEmpty = /quantile_over_time\s*\(\s*(span:)?duration\b/.test(withoutStrings(query));
  const series = returned.map(({ labels = [], samples = [] }) => ({
    labels,
    points: samples
      // JSON omits a value of 0.
      .map((sample) => ({ at: Number(sample.timestampMs), value: Number(sample.value ?? 0) }))
      // The server adds the interval before the range.
      .filter((point) => point.at > toMs(range.from) && Number.isFinite(point.value) && !(isZeroEmpty && point.value === 0)),
  }));
  return { series: series.filter(({ points }) => points.length > 0), step, range, partial };
}

/** @param {HTMLElement} body @param {string} query @param {MetricsResult} result */
export function drawMetrics(body, query, result) {
  const format = valueFormat(query);
  const isComparison = result.series.some((series) => labelValue(series, '__meta_type'));
  const { columns, rows: allRows } = isComparison ? comparisonLegend(result.series) : valueLegend(result.series, format);
  if (allRows.length === 0) {
    const hint = make('p', {}, 'Metrics queries omit the last 30 seconds, whose spans may not have arrived yet.');
    return setChildren(body, result.partial ? unreadableNotice() : emptyNotice('The TraceQL query has no series in this time range', hint));
  }
  const rows = allRows.slice(0, MAX_SERIES);
  const colors = seriesColors(rows);
  const title = `${rows.length < allRows.length ? `${rows.length} of ` : ''}${pluralize(allRows.length, 'series', 'series')}`;
  announce(title);
  const subject = isComparison ? 'Selected spans by attribute value' : 'TraceQL metrics';
  const legendRows = rows.map((row, index) =>
    make(
      'tr',
      {},
      make('td', { class: 'wrapped' }, make('span', { class: `mark ${colors[index]}` }), seriesName(row)),
      row.cells.map((text) => make('td', { class: 'n' }, text)),
    ),
  );
  return setChildren(
    body,
    make(
      'div',
      { class: 'tab-line' },
      make('h1', {}, title),
      make('span', { class: 'second' }, `${subject}, in intervals of ${duration(result.step * 1e6)}`),
      make('span', { class: 'push' }),
      downloadButton('series', () => allRows.flatMap(downloadRows)),
    ),
    lineChart(rows, colors, result, format),
    table('series', ['Series', ...numericColumns(...columns)], legendRows),
  );
}

/** @param {Series} series */
const downloadRows = (series) => series.points.map(({ at, value }) => ({ series: seriesName(series), time: toIso(fromMs(at)), value }));

/** The response has no unit. It is known only for a single function of the duration. @param {string} query @returns {Format} */
function valueFormat(query) {
  const syntax = withoutStrings(query);
  const isDuration =
    /(quantile|min|max|avg|sum)_over_time\s*\(\s*(span:)?duration\s*[,)]/.test(syntax) && !/\)\s*[*/+-]|[*/+-]\s*\(/.test(syntax);
  if (isDuration) return (seconds) => duration(seconds * 1e9);
  return (value) => (Math.abs(value) >= 1000 ? count(value) : String(Number(value.toPrecision(3))));
}

/** @param {Series} series @param {string} key */
function labelValue({ labels }, key) {
  const label = labels.find((other) => other.key === key);
  return label ? attributeText(label) : '';
}

/** @param {Series} series */
const seriesName = (series) => labelValue(series, '__name__') || describeAttributes(series.labels) || 'value';
/** @param {Series | undefined} series */
const sum = (series) => series?.points.reduce((total, { value }) => total + value, 0) ?? 0;

/** The series with the largest values come first. @param {Series[]} all @param {Format} format @returns {Legend} */
function valueLegend(all, format) {
  const rows = all
    .toSorted((a, b) => sum(b) - sum(a))
    .map((series) => {
      const values = series.points.map(({ value }) => value);
      return { ...series, cells: [Math.min(...values), sum(series) / values.length, Math.max(...values), values.at(-1) ?? 0].map(format) };
    });
  return { columns: ['Minimum', 'Mean', 'Maximum', 'Last'], rows };
}

/** For `compare()`: the values whose share in the selection most exceeds that in the baseline come first. @param {Series[]} all @returns {Legend} */
function comparisonLegend(all) {
  const selection = comparedSpans(all, 'selection');
  const baseline = comparedSpans(all, 'baseline');
  const difference = (/** @type {Series} */ series) => selection.shareOf(series) - (baseline.shareOf(series) || 0);
  const rows = selection.values
    .toSorted((a, b) => difference(b) - difference(a))
    .map((series) => ({
      ...series,
      cells: [count(sum(series)), formatPercent(selection.shareOf(series)), formatPercent(baseline.shareOf(series))],
    }));
  return { columns: ['Spans', 'Selection', 'Baseline'], rows };
}

/** One side of a comparison: a series per attribute value, and the share of its spans that have a value. @param {Series[]} all @param {string} side */
function comparedSpans(all, side) {
  const ofType = (/** @type {string} */ type) =>
    all
      .filter((series) => labelValue(series, '__meta_type') === type)
      .map((series) => ({ ...series, labels: series.labels.filter(({ key }) => key !== '__meta_type') }));
  const attributeOf = (/** @type {Series} */ series) => series.labels[0]?.key;
  const values = ofType(side);
  const counts = new Map(values.map((series) => [seriesName(series), sum(series)]));
  const totals = new Map(ofType(`${side}_total`).map((series) => [attributeOf(series), sum(series)]));
  // Some attributes, such as the name, are on every span.
  const spans = Math.max(...totals.values());
  /** Spans whose value is not among the returned ones, by attribute. */
  const unlisted = new Map(totals);
  for (const series of values) unlisted.set(attributeOf(series), (unlisted.get(attributeOf(series)) ?? 0) - sum(series));
  /** NaN if the value may be among the unlisted ones. @param {Series} series */
  const shareOf = (series) => (counts.get(seriesName(series)) ?? ((unlisted.get(attributeOf(series)) ?? 0) >= 1 ? NaN : 0)) / spans;
  return { values, shareOf };
}

/** CSS classes. If there is one series per service, it has the color of the service. @param {Series[]} all */
function seriesColors(all) {
  const services = all.map((series) => labelValue(series, 'resource.service.name'));
  const isByService = services.every(Boolean) && new Set(services).size === all.length;
  return services.map((service, index) => (index < COLORED_SERIES ? `s${isByService ? colorIndex(service) : index}` : ''));
}

/** @param {Series[]} all @param {string[]} colors @param {MetricsResult} result @param {Format} format */
function lineChart(all, colors, { range, step }, format) {
  const values = all.flatMap(({ points }) => points.map(({ value }) => value));
  const least = Math.min(...values);
  const [bottom, top] = [least < 0 ? -axisMax(-least) : 0, axisMax(Math.max(...values))];
  const [from, to] = [toMs(range.from), toMs(range.to)];
  const x = (/** @type {number} */ at) => (Math.min(1, (at - from) / (to - from)) * 100).toFixed(2);
  const y = (/** @type {number} */ value) => (((top - value) / (top - bottom)) * 100).toFixed(2);
  const lines = all.map((series, index) => {
    // A line has gaps where samples are missing. `h0` draws a single sample as a dot.
    const segments = series.points.map(({ at, value }, position) =>
      series.points[position - 1]?.at === at - step ? `L${x(at)} ${y(value)}` : `M${x(at)} ${y(value)}h0`,
    );
    return svg('path', { class: colors[index], d: segments.join('') }, svg('title', {}, seriesName(series)));
  });
  const label = `Series over time, from ${format(least)} to ${format(Math.max(...values))}`;
  return make(
    'div',
    { class: 'chart lines' },
    [bottom, (bottom + top) / 2, top].flatMap((value) => [
      make('span', { class: 'rule', style: { top: `${y(value)}%` } }),
      make('span', { class: 'y', style: { top: `${y(value)}%` } }, value ? format(value) : '0'),
    ]),
    // The first series is drawn last, on top of the others.
    svg('svg', { viewBox: '0 0 100 100', preserveAspectRatio: 'none', role: 'img', 'aria-label': label }, lines.toReversed()),
    timeTicks(range, window.innerWidth < 760 ? 4 : 10).map(({ at, text }) =>
      make('span', { class: 'x', style: { left: `${at * 100}%` } }, text),
    ),
  );
}
