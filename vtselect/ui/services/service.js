// One service: its time series, versions, operations, errors, callers and callees.

import { pageUrl } from '../shared/address.js';
import { queryTraffic } from '../shared/api.js';
import { colorIndex } from '../shared/color.js';
import { setChildren, make } from '../shared/dom.js';
import { count, duration } from '../shared/format.js';
import { hintIfRangeEmpty } from '../shared/latest.js';
import { FAILED_FILTER, ERROR_PATTERN_PIPES, SERVICE, fieldEquals, fieldMissing } from '../shared/logsql.js';
import { nameLabel } from '../shared/names.js';
import { fetchMarks } from '../shared/marks.js';
import { emptyNotice } from '../shared/notice.js';
import { AsyncPanel } from '../shared/panel.js';
import { formatMinute, parseTime, currentRange, rangeParams, formatDateTime } from '../shared/time.js';
import { copyQueryButton } from '../shared/copy_query.js';
import { table } from '../shared/table.js';
import { callsRequest, fetchCalls } from '../map/calls.js';
import { waitsLonger } from '../map/state.js';
import { callTable } from '../map/table.js';
import { detectChanges } from './changes.js';
import { serviceCharts } from './charts.js';
import { REQUEST_FILTER, fetchSeries, alignRange, fetchGroupStats, statsQuery } from './measures.js';
import { statsTable } from './table.js';
import { fetchVersionRegressions } from './versions.js';

/** @typedef {import('./measures.js').GroupStats} GroupStats */
/** @typedef {import('../shared/marks.js').Mark} Mark */
/** @typedef {import('./changes.js').Change} Change */
/**
 * @typedef {(all: GroupStats[], range: import('../shared/time.js').TimeRange, signal: AbortSignal) => Promise<Map<string, Change[]>>}
 *   RegressionFetcher
 */
/**
 * @typedef {{ service: string, only: string, requests: string, marks: Promise<Mark[]> }} ServiceContext
 *   `only` and `requests` are LogsQL filters for its spans and its requests
 */

const VERSION = 'resource_attr:service.version';
const CHART_STEPS = 60;
const MAX_ERRORS = 10;

/** @param {HTMLElement} root @param {string} service @param {AbortSignal} signal */
export function showService(root, service, signal) {
  const only = fieldEquals(SERVICE, service);
  const requests = `${only} ${REQUEST_FILTER}`;
  const context = { service, only, requests, marks: fetchMarks(requests, currentRange(), signal) };
  /** @param {(part: AsyncPanel, shown: ServiceContext) => void} show */
  const createPanel = (show) => {
    const panel = new AsyncPanel(make('div', {}), signal);
    show(panel, context);
    return panel.element;
  };
  /** @param {string} title @param {(part: AsyncPanel, shown: ServiceContext) => void} show @param {string} query @param {import('../shared/copy_query.js').ApiRequest} [call] */
  const section = (title, show, query, call) => {
    const getQuery = async () => ({ query, scope: { filter: requests, typed: only, range: currentRange() } });
    return make('section', {}, make('div', { class: 'title' }, make('h2', {}, title), copyQueryButton(getQuery, call)), createPanel(show));
  };
  const queues = make('div', { class: 'queues' });
  setChildren(
    root,
    make(
      'div',
      { class: 'line head' },
      make('h1', {}, make('span', { class: `mark s${colorIndex(service)}` }), service),
      make('a', { class: 'act', href: pageUrl('', { q: only }) }, 'Explore'),
      make('a', { class: 'act', href: pageUrl('map', { service }) }, 'Map'),
      make('a', { class: 'act', href: pageUrl('live', { q: only }) }, 'Live'),
      make('a', { class: 'second', href: pageUrl('services') }, 'All services'),
    ),
    queues,
    createPanel(showCharts),
    section('Versions', showVersions, statsQuery(requests, VERSION)),
    section('Operations', showOperations, statsQuery(requests, 'name')),
    section('Errors', showErrors, errorQuery(only)),
    section('Callers and callees', (panel) => showNeighbors(panel, service, queues), '*', callsRequest({ service, depth: 1 })),
  );
}

/** @param {AsyncPanel} panel @param {ServiceContext} shown */
function showCharts(panel, { service, only, requests, marks }) {
  const timeRange = currentRange();
  void panel.show(
    async (requestSignal) => {
      const { courses, ...found } = await fetchSeries(requests, [], timeRange, CHART_STEPS, { signal: requestSignal });
      const [steps] = courses.values();
      return { ...found, steps, marks: await marks, emptyState: steps ? [] : await hintIfRangeEmpty(only, timeRange, requestSignal) };
    },
    ({ steps, step, marks: markers, emptyState }, body) =>
      setChildren(
        body,
        steps && serviceCharts(steps, { step, time: alignRange(timeRange, step), marks: markers, service }),
        emptyState.length > 0 && emptyNotice('This service sent no spans in this time range', emptyState),
      ),
  );
}

/** @param {AsyncPanel} panel @param {ServiceContext} context */
function showVersions(panel, context) {
  /** @type {RegressionFetcher} */
  const fetchRegressions = (versions, range, signal) => fetchVersionRegressions(context.service, versions, range, signal);
  showStatsTable(panel, context, { field: VERSION, title: 'Version', fetchRegressions }, (entry, regressions, marks) => {
    const first = marks.filter(({ version }) => version && version === entry.value);
    const isRegression = regressions.some(({ kind }) => kind !== 'second');
    // When a version is rolled out or retired, a change in its request count is expected.
    const ownChanges =
      entry.now.count === 0
        ? []
        : detectChanges({ ...entry, silentSince: null }, first).filter(({ kind }) => kind !== 'second' && !isRegression);
    const firstSeenNotes = first.map(({ at }) => ({
      text: `new at ${formatMinute(at)}`,
      kind: /** @type {const} */ ('second'),
      weight: 0.5,
    }));
    return { marks: first, changes: [...regressions, ...ownChanges, ...firstSeenNotes] };
  });
}

/** @param {AsyncPanel} panel @param {ServiceContext} context */
function showOperations(panel, context) {
  showStatsTable(panel, context, { field: 'name', title: 'Operation' }, (entry, _, marks) => {
    const ownMarks = marks.filter(({ name }) => name && name === entry.value);
    return { marks: ownMarks, changes: detectChanges(entry, ownMarks) };
  });
}

/**
 * @param {AsyncPanel} panel @param {ServiceContext} shown
 * @param {{ field: string, title: string, fetchRegressions?: RegressionFetcher }} by
 * @param {(one: GroupStats, regressions: Change[], marks: Mark[]) => Pick<import('./table.js').Row, 'marks' | 'changes'>} annotate
 */
function showStatsTable(panel, { only, requests, marks }, { field, title, fetchRegressions }, annotate) {
  const timeRange = currentRange();
  const name = (/** @type {string} */ value) =>
    make(
      'a',
      { class: 'whole', href: pageUrl('', { q: `${only} ${value ? fieldEquals(field, value) : fieldMissing(field)}` }) },
      nameLabel(value || 'none', { tag: 'b' }),
    );
  void panel.show(
    async (requestSignal) => {
      // A service without versions is no mistake. The table of operations shows the other caveats of the same spans.
      const stats = await fetchGroupStats(requests, field, timeRange, { signal: requestSignal, auxiliary: field === VERSION });
      return { ...stats, regressions: await fetchRegressions?.(stats.measured, timeRange, requestSignal), marks: await marks };
    },
    (found, body) => {
      if (found.measured.length === 0)
        return setChildren(body, make('p', { class: 'none' }, 'This service served no requests in this time range.'));
      const annotated = found.measured.map((entry) => ({
        ...entry,
        ...annotate(entry, found.regressions?.get(entry.value) ?? [], found.marks),
      }));
      return setChildren(body, statsTable(annotated, { title, name, time: alignRange(timeRange, found.step) }));
    },
  );
}

/** Groups messages that differ only in numbers, and shows the latest of each group. @param {string} only */
const errorQuery = (only) =>
  `${only} ${FAILED_FILTER} | ${ERROR_PATTERN_PIPES} | stats by (name, pattern) count() hits, max(_time) last, row_max(_time, trace_id, span_id, "derived:error") example | sort by (hits desc) limit ${MAX_ERRORS + 1}`;

/** @param {AsyncPanel} panel @param {ServiceContext} shown */
function showErrors(panel, { only }) {
  void panel.show(
    (requestSignal) => queryTraffic(errorQuery(only), rangeParams(currentRange()), { signal: requestSignal }),
    ({ rows: found }, body) => {
      if (found.length === 0) return setChildren(body, make('p', { class: 'none' }, 'No errors.'));
      const titles = [['Failed', 'n first'], 'Operation', 'Last message', 'Last seen'];
      const allErrors = make('a', { class: 'act', href: pageUrl('', { q: only, tab: 'errors' }) }, 'Show all errors');
      return setChildren(
        body,
        make('div', { class: 'scroll' }, table('errors', titles, found.slice(0, MAX_ERRORS).map(errorRow))),
        found.length > MAX_ERRORS && make('p', { class: 'none' }, `Only the ${MAX_ERRORS} most frequent are listed. `, allErrors),
      );
    },
  );
}

/** @param {Record<string, string>} row */
function errorRow(row) {
  const example = JSON.parse(row.example ?? '{}');
  const href = pageUrl(`trace/${example.trace_id}`, { span: example.span_id, from: null });
  return make(
    'tr',
    {},
    make('td', { class: 'n first' }, make('b', {}, count(row.hits ?? 0))),
    make('td', { class: 'what cut' }, make('a', { class: 'whole', href }, nameLabel(row.name ?? '', { tag: 'b' }))),
    make('td', { class: 'message cut' }, example['derived:error'] || 'no message'),
    make('td', { class: 'second' }, formatDateTime(parseTime(row.last ?? '') ?? 0n)),
  );
}

/** @param {AsyncPanel} panel @param {string} service @param {HTMLElement} queues Receives the queue wait times of the service's messages */
function showNeighbors(panel, service, queues) {
  void panel.show(
    (requestSignal) => fetchCalls({ query: '*', range: currentRange(), service, depth: 1 }, requestSignal),
    ({ calls }, body) => {
      setChildren(queues, calls.filter((call) => call.callee === service && call.wait_p95 !== undefined).map(queueWaitNote));
      setChildren(body, calls.length ? callTable(calls) : make('p', { class: 'none' }, 'This service has no callers or callees.'));
    },
  );
}

/** @param {import('../map/types.js').Call} call */
function queueWaitNote(call) {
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
