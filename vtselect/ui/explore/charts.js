// The two charts of Explore on one time axis: requests with their failures, and durations. Dragging over the first sets the
// time, over the second it selects; a click lists the traces of a cell.

import { change } from '../shared/address.js';
import { timeTicks, top } from '../shared/chart.js';
import { fill, icon, make, svg } from '../shared/dom.js';
import { count, counted, duration } from '../shared/format.js';
import { between, clock, fromMs, iso, minute, toMs } from '../shared/time.js';
import { PER_DECADE, bucketFrom } from './course.js';
import { percent, point } from './pointer.js';
import { KINDS, slowFrom, writeSelection } from './question.js';

/** @typedef {import('./course.js').Course} Course */
/** @typedef {import('./question.js').Question} Question */
/** @typedef {import('./question.js').Selection} Selection */
/** @typedef {{ asked: Question, course: Course, from: number, length: number, low: number, high: number, size: number }} View Times in milliseconds, durations in buckets */
/** @typedef {{ upper: HTMLElement, lower: HTMLElement, tools: HTMLElement }} Beside Marks on both charts, and what stands between them */

const SHADES = 9;

/** @param {Question} asked @param {Course} course @returns {View} */
const viewOf = (asked, course) => ({
  asked,
  course,
  from: toMs(asked.range.from),
  length: toMs(asked.range.to) - toMs(asked.range.from),
  low: course.low,
  high: course.high,
  size: course.size,
});

/** The upper chart alone, until the durations are there. @param {HTMLElement} body @param {Question} asked @param {Course} found */
export function drawRequests(body, asked, found) {
  fill(body, requests(viewOf(asked, found)));
}

/** @param {HTMLElement} body @param {Question} asked @param {Course} found @param {Beside} beside */
export function drawCharts(body, asked, found, { upper, lower, tools }) {
  const view = viewOf(asked, found);
  const [numbers, durations] = [requests(view), heat(view)];
  numbers.append(upper);
  durations.append(lower);
  fill(body, numbers, tools, durations);
  if (asked.select?.kind === 'slowest') {
    slowFrom(asked).then(
      (least) => fill(durations.cells, cells(view, { kind: 'area', from: asked.range.from, to: asked.range.to, least, most: Infinity })),
      () => {},
    );
  }
}

/** Where a moment lies on the time axis, from 0 to 1. @param {View} view @param {number} at */
const x = (view, at) => (at - view.from) / view.length;
/** Where a duration lies, from 0 at the top to 1. @param {View} view @param {number} nanos */
const y = (view, nanos) => 1 - Math.min(1, Math.max(0, (Math.log10(Math.max(nanos, 1)) * PER_DECADE - view.low) / (view.high - view.low)));

/** @param {View} view */
function requests(view) {
  const { steps, step } = view.course;
  const most = top(Math.max(...steps.map((one) => one.all), 1));
  /** @param {(one: import('./course.js').Step) => [number, number]} part */
  const bars = (part) =>
    steps
      .map((one) => {
        const [low, high] = part(one);
        const [left, right] = [Math.max(0, x(view, one.at)), Math.min(1, x(view, one.at + step * 0.86))];
        return high > low && right > left
          ? `M${left * 1000} ${(1 - high / most) * 1000}H${right * 1000}V${(1 - low / most) * 1000}H${left * 1000}z`
          : '';
      })
      .join('');
  const what = KINDS[view.asked.of].name.toLowerCase();
  const per =
    step >= 60_000
      ? `per ${step / 60_000 === 1 ? 'min' : duration(step * 1e6).replace(/ 00 s$/, '')}`
      : `per ${duration(step * 1e6).replace(/\.0+ /, ' ')}`;
  const total = steps.reduce((sum, one) => sum + one.all, 0);
  const chart = make(
    'div',
    { class: 'chart bars', role: 'img', 'aria-label': `${count(total)} ${what} over time, failures on top` },
    rule(0),
    rule(1),
    svg(
      'svg',
      { viewBox: '0 0 1000 1000', preserveAspectRatio: 'none', 'aria-hidden': 'true' },
      svg('path', { class: 'all', d: bars((one) => [0, one.all - one.failed]) }),
      svg('path', { class: 'bad', d: bars((one) => [one.all - one.failed, one.all]) }),
    ),
    label(0, count(most)),
    label(0.5, per),
    label(1, '0'),
  );
  point(chart, {
    tell: (at) => {
      const one = stepAt(view, at.x);
      return one
        ? `${clockOf(view, one.at)}   ${counted(one.all, KINDS[view.asked.of].one)}${one.failed ? `, ${count(one.failed)} failed` : ''}`
        : '';
    },
    click: (at) => {
      const one = stepAt(view, at.x);
      if (one) choose({ kind: 'area', from: fromMs(one.at), to: fromMs(one.at + step), least: 0, most: Infinity }, 'traces');
    },
    drag: (from, to) => change({ range: null, select: null, from: iso(moments(view, from.x)), to: iso(moments(view, to.x)) }),
    tall: false,
  });
  return chart;
}

/** @param {View} view */
function heat(view) {
  const drawn = svg(
    'svg',
    { viewBox: `0 0 1000 ${view.high - view.low}`, preserveAspectRatio: 'none', 'aria-hidden': 'true' },
    cells(view, view.asked.select),
  );
  const decades = [];
  for (let at = Math.ceil(view.low / PER_DECADE); at * PER_DECADE <= view.high; at++) decades.push(at);
  const wide = window.innerWidth < 760 ? 4 : 9;
  const chart = make(
    'div',
    { class: 'chart durations', role: 'img', 'aria-label': 'Duration heatmap: darker means more spans' },
    decades.map((at) => rule(y(view, 10 ** at))),
    drawn,
    decades.map((at) => label(y(view, 10 ** at), duration(10 ** at).replace(/\.0+ /, ' '))),
    timeTicks(view.asked.range, wide).map((tick) => make('span', { class: 'x', style: { left: percent(tick.at) } }, tick.text)),
    frameOf(view),
  );
  point(chart, {
    tell: (at) => tellCell(view, at),
    click: (at) => {
      const one = stepAt(view, at.x);
      const row = rowAt(view, at.y);
      if (one)
        choose(
          {
            kind: 'area',
            from: fromMs(one.at),
            to: fromMs(one.at + view.course.step),
            least: leastOf(view, row),
            most: roundFrom(row + view.size),
          },
          'traces',
        );
    },
    drag: (from, to) =>
      choose(
        {
          kind: 'area',
          from: moments(view, from.x),
          to: moments(view, to.x),
          least: leastOf(view, rowAt(view, to.y)),
          most: roundFrom(rowAt(view, from.y) + view.size),
        },
        'differs',
      ),
    tall: true,
  });
  return Object.assign(chart, { cells: drawn });
}

/** A duration as people would type it: the borders of rows have many digits. @param {number} bucket */
const roundFrom = (bucket) => Number(bucketFrom(bucket).toPrecision(3));

/** The lowest row has all that is shorter, too. @param {View} view @param {number} row */
const leastOf = (view, row) => (row <= view.low ? 0 : roundFrom(row));

/** @param {Selection} select @param {string} tab */
const choose = (select, tab) => change({ select: writeSelection(select), tab, only: null });

/** Cells of one shade are one path; those in the selection are blue. @param {View} view @param {Selection | null} select */
function cells(view, select) {
  const { steps, step } = view.course;
  const paths = new Map();
  const rows = steps.map((one) => one.durations);
  const most = Math.max(1, ...rows.flatMap((row) => [...row.values()]));
  steps.forEach((one, at) => {
    const [left, right] = [Math.max(0, x(view, one.at)) * 1000, Math.min(1, x(view, one.at + step)) * 1000];
    for (const [row, hits] of rows[at] ?? []) {
      // Few among many must still be seen.
      const shade = Math.max(1, Math.round((Math.log1p(hits) / Math.log1p(most)) * SHADES));
      const key = `k${shade}${isIn(select, one.at, step, bucketFrom(row), bucketFrom(row + view.size)) ? ' in' : ''}`;
      const from = view.high - row - view.size;
      paths.set(key, `${paths.get(key) ?? ''}M${left.toFixed(2)} ${from}H${right.toFixed(2)}v${view.size}H${left.toFixed(2)}z`);
    }
  });
  return [...paths].map(([key, d]) => svg('path', { class: key, d }));
}

/** @param {Selection | null} select @param {number} at @param {number} step @param {number} least @param {number} most */
function isIn(select, at, step, least, most) {
  if (select?.kind !== 'area') return false;
  // Its middle counts, as the borders of a selection are rounded.
  const middle = fromMs(at + step / 2);
  const lasts = Math.sqrt(least * most);
  return middle >= select.from && middle < select.to && lasts >= select.least && lasts < select.most;
}

/** The border of what is selected, with its numbers. @param {View} view */
function frameOf(view) {
  const { select } = view.asked;
  if (select?.kind !== 'area') return null;
  const [left, right] = [Math.max(0, x(view, toMs(select.from))), Math.min(1, x(view, toMs(select.to)))];
  if (right <= left) return null;
  const [high, low] = [select.most === Infinity ? 0 : y(view, select.most), select.least ? y(view, select.least) : 1];
  const lasting =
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
      { type: 'button', 'aria-label': 'Clear the selection', onclick: () => change({ select: null, only: null }) },
      `${between(select).replace(/ \S+$/, '')}${lasting}`,
      icon('close'),
    ),
  );
}

/** @param {View} view @param {{ x: number, y: number }} at */
function tellCell(view, at) {
  const one = stepAt(view, at.x);
  if (!one) return '';
  const row = rowAt(view, at.y);
  const hits = one.durations.get(row) ?? 0;
  return `${clockOf(view, one.at)}   ${duration(leastOf(view, row))} – ${duration(bucketFrom(row + view.size))}   ${counted(hits, KINDS[view.asked.of].one)}`;
}

/** @param {View} view @param {number} part */
const stepAt = (view, part) => view.course.steps.findLast((one) => one.at <= view.from + part * view.length);
/** @param {View} view @param {number} part */
const rowAt = (view, part) => Math.floor((view.low + (1 - part) * (view.high - view.low) - 1e-6) / view.size) * view.size;
/** @param {View} view @param {number} part */
const moments = (view, part) => fromMs(view.from + part * view.length);
/** @param {View} view @param {number} at */
const clockOf = (view, at) => (view.course.step < 60_000 ? clock : minute)(fromMs(at));

/** @param {number} at */
const rule = (at) => make('span', { class: 'rule', style: { top: percent(at) } });
/** @param {number} at @param {string} text */
const label = (at, text) => make('span', { class: 'y', style: { top: percent(at) } }, text);
