// Requests and durations of a service over time, with marks where they jump and where a version is first seen.

import { course, durationCourse, timeTicks, top } from '../shared/chart.js';
import { make } from '../shared/dom.js';
import { count, duration } from '../shared/format.js';
import { markLines } from '../shared/marks.js';

/**
 * @param {import('../shared/courses.js').Step[]} steps
 * @param {{ step: number, time: { from: bigint, to: bigint }, marks: import('../shared/marks.js').Mark[], service: string }} about `step`: milliseconds
 */
export function charts(steps, { step, time, marks, service }) {
  const most = top(Math.max(1, ...steps.map(({ all }) => all)));
  const longest = top(Math.max(1, ...steps.map(({ p95 }) => p95)));
  const round = (/** @type {number} */ nanos) =>
    duration(nanos)
      .replace(/\.0+ /, ' ')
      .replace(/ 00 \w+$/, '');
  /** @param {string} title @param {Element} drawn @param {string} greatest */
  const chart = (title, drawn, greatest) =>
    make(
      'figure',
      {},
      make('figcaption', { class: 'second small' }, title),
      make(
        'div',
        { class: 'plot marked' },
        drawn,
        make('span', { class: 'greatest' }, greatest),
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
    chart(`Requests per ${round(step * 1e6)}, failures on top`, course(steps, `${count(total)} requests over time`, most), count(most)),
    chart('Duration: p95 and p50', durationCourse(steps, longest), round(longest)),
  );
}
