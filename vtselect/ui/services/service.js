// One service: its course over time, versions side by side, operations, errors, and who calls whom.

import { link } from '../shared/address.js';
import { rows } from '../shared/api.js';
import { place } from '../shared/colour.js';
import { fill, make } from '../shared/dom.js';
import { count, duration } from '../shared/format.js';
import { latestUnlessHere } from '../shared/latest.js';
import { SERVICE, is, lacks } from '../shared/logsql.js';
import { marksOf } from '../shared/marks.js';
import { notice } from '../shared/notice.js';
import { Part } from '../shared/part.js';
import { minute, moment, range, times, when } from '../shared/time.js';
import { copyQuery } from '../shared/copy_query.js';
import { table } from '../shared/table.js';
import { callOf, callsOf } from '../map/calls.js';
import { waitsLonger } from '../map/state.js';
import { callTable } from '../map/table.js';
import { againstOlder, changesOf } from './changes.js';
import { charts } from './charts.js';
import { REQUESTS, coursesBy, covered, measure, measureQuery } from './measures.js';
import { measuredTable } from './table.js';

/** @typedef {import('./measures.js').Measured} Measured */
/** @typedef {import('../shared/marks.js').Mark} Mark */
/** @typedef {{ service: string, only: string, requests: string, marks: Promise<Mark[]> }} Shown `only` and `requests` are LogsQL for its spans */

const VERSION = 'resource_attr:service.version';
const CHART_STEPS = 60;

/** @param {HTMLElement} root @param {string} service @param {AbortSignal} signal */
export function oneService(root, service, signal) {
  const only = is(SERVICE, service);
  const requests = `${only} ${REQUESTS}`;
  const shown = { service, only, requests, marks: marksOf(requests, range(), signal) };
  /** @param {(part: Part, shown: Shown) => void} show */
  const part = (show) => {
    const made = new Part(make('div', {}), signal);
    show(made, shown);
    return made.element;
  };
  /** @param {string} title @param {(part: Part, shown: Shown) => void} show @param {string} query @param {import('../shared/copy_query.js').Call} [call] */
  const section = (title, show, query, call) => {
    const taken = async () => ({ query, asked: { filter: requests, typed: only, range: range() } });
    return make('section', {}, make('div', { class: 'title' }, make('h2', {}, title), copyQuery(taken, call)), part(show));
  };
  const queues = make('div', { class: 'queues' });
  fill(
    root,
    make(
      'div',
      { class: 'line head' },
      make('h1', {}, make('span', { class: `mark s${place(service)}` }), service),
      make('a', { class: 'act', href: link('', { q: only }) }, 'Explore'),
      make('a', { class: 'act', href: link('map', { service }) }, 'Map'),
      make('a', { class: 'act', href: link('live', { q: only }) }, 'Live'),
      make('a', { class: 'second', href: link('services') }, 'All services'),
    ),
    queues,
    part(overTime),
    section('Versions', versions, measureQuery(requests, VERSION)),
    section('Operations', operations, measureQuery(requests, 'name')),
    section('Errors', errors, errorQuery(only)),
    section('Callers and callees', (into) => neighbours(into, service, queues), '*', callOf({ service, depth: 1 })),
  );
}

/** @param {Part} part @param {Shown} shown */
function overTime(part, { service, only, requests, marks }) {
  const now = range();
  void part.show(
    async (stop) => {
      const { courses, ...found } = await coursesBy(requests, [], now, CHART_STEPS, stop);
      const [steps] = courses.values();
      return { ...found, steps, marks: await marks, instead: steps ? [] : await latestUnlessHere(only, now, stop) };
    },
    ({ steps, step, marks: known, instead }, body) =>
      fill(
        body,
        steps && charts(steps, { step, time: covered(now, step), marks: known, service }),
        instead.length > 0 && notice('This service sent no spans in this time range', instead),
      ),
  );
}

/** @param {Part} part @param {Shown} shown */
function versions(part, shown) {
  measured(part, shown, { field: VERSION, title: 'Version' }, (one, all, marks) => {
    const first = marks.filter(({ version }) => version && version === one.value);
    const worse = againstOlder(one, all);
    // That a version comes or goes says all about its number of requests.
    const own = one.now.count === 0 ? [] : changesOf(one, first).filter(({ kind }) => kind !== 'second' && worse.length === 0);
    const news = first.map(({ at }) => ({ text: `new at ${minute(at)}`, kind: /** @type {const} */ ('second'), weight: 0.5 }));
    return { marks: first, changes: [...worse, ...own, ...news] };
  });
}

/** @param {Part} part @param {Shown} shown */
function operations(part, shown) {
  measured(part, shown, { field: 'name', title: 'Operation' }, (one, _, marks) => {
    const own = marks.filter(({ name }) => name && name === one.value);
    return { marks: own, changes: changesOf(one, own) };
  });
}

/**
 * @param {Part} part @param {Shown} shown @param {{ field: string, title: string }} by
 * @param {(one: Measured, all: Measured[], marks: Mark[]) => Pick<import('./table.js').Row, 'marks' | 'changes'>} judge
 */
function measured(part, { only, requests, marks }, { field, title }, judge) {
  const now = range();
  const name = (/** @type {string} */ value) =>
    make(
      'a',
      { class: 'whole', href: link('', { q: `${only} ${value ? is(field, value) : lacks(field)}` }) },
      make('b', {}, value || 'none'),
    );
  void part.show(
    async (stop) => ({ ...(await measure(requests, field, now, stop)), marks: await marks }),
    (found, body) => {
      if (found.measured.length === 0)
        return fill(body, make('p', { class: 'none' }, 'This service served no requests in this time range.'));
      const judged = found.measured.map((one) => ({ ...one, ...judge(one, found.measured, found.marks) }));
      return fill(body, measuredTable(judged, { title, name, time: covered(now, found.step) }));
    },
  );
}

/** Messages that differ only in numbers are one error; the last of them is shown. @param {string} only */
const errorQuery = (only) =>
  `${only} status_code:=2 | copy status_message as pattern | collapse_nums at pattern | stats by (name, pattern) count() hits, max(_time) last, row_max(_time, trace_id, span_id, status_message) example | sort by (hits desc) limit 10`;

/** @param {Part} part @param {Shown} shown */
function errors(part, { only }) {
  void part.show(
    (stop) => rows(errorQuery(only), times(range()), { signal: stop }),
    ({ rows: found }, body) => {
      if (found.length === 0) return fill(body, make('p', { class: 'none' }, 'No errors.'));
      const titles = [['Failed', 'n first'], 'Operation', 'Last message', 'Last seen'];
      return fill(body, make('div', { class: 'scroll' }, table('errors', titles, found.map(errorRow))));
    },
  );
}

/** @param {Record<string, string>} row */
function errorRow(row) {
  const example = JSON.parse(row.example ?? '{}');
  const href = link(`trace/${example.trace_id}`, { span: example.span_id, from: null });
  return make(
    'tr',
    {},
    make('td', { class: 'n first' }, make('b', {}, count(row.hits ?? 0))),
    make('td', { class: 'what cut' }, make('a', { class: 'whole', href }, make('b', {}, row.name))),
    make('td', { class: 'message cut' }, example.status_message || 'no message'),
    make('td', { class: 'second' }, when(moment(row.last ?? '') ?? 0n)),
  );
}

/** @param {Part} part @param {string} service @param {HTMLElement} queues Is told how long its messages wait */
function neighbours(part, service, queues) {
  void part.show(
    (stop) => callsOf({ query: '*', range: range(), service, depth: 1 }, stop),
    ({ calls }, body) => {
      fill(queues, calls.filter((call) => call.callee === service && call.wait_p95 !== undefined).map(waiting));
      fill(body, calls.length ? callTable(calls) : make('p', { class: 'none' }, 'This service has no callers or callees.'));
    },
  );
}

/** @param {import('../map/types.js').Call} call */
function waiting(call) {
  const isLong = waitsLonger(call);
  return make(
    'p',
    {},
    'Messages from ',
    make('b', {}, call.caller),
    ` wait in the queue: p50 ${duration(call.wait_p50 ?? 0)}, p95 `,
    make('b', { class: isLong ? 'warning' : '' }, duration(call.wait_p95 ?? 0)),
    isLong && `, usually ${duration(call.before?.wait_p95 ?? 0)}`,
    '.',
  );
}
