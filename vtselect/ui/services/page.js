// The Services page: each service compared with the previous period, or one service with its versions, operations, errors and neighbors.

import { getParam, pageUrl, onUrlChange } from '../shared/address.js';
import { queryTraffic } from '../shared/api.js';
import { colorIndex } from '../shared/color.js';
import { setChildren, make } from '../shared/dom.js';
import { bindKeys } from '../shared/keys.js';
import { latestSpanHint } from '../shared/latest.js';
import { SERVICE, fieldMissing } from '../shared/logsql.js';
import { nameLabel } from '../shared/names.js';
import { fetchMarks } from '../shared/marks.js';
import { hasWords, nameFinder } from '../shared/name_finder.js';
import { emptyNotice } from '../shared/notice.js';
import { AsyncPanel } from '../shared/panel.js';
import { bindRowKeys } from '../shared/rows.js';
import { settingsEvents } from '../shared/settings.js';
import { currentRange, rangeSeconds, rangeParams } from '../shared/time.js';
import { copyQueryButton } from '../shared/copy_query.js';
import { fetchCalls } from '../map/calls.js';
import { detectChanges } from './changes.js';
import { lostTimeByService } from './lost_time.js';
import { REQUEST_FILTER, alignRange, fetchGroupStats, statsQuery } from './measures.js';
import { showService } from './service.js';
import { statsTable } from './table.js';
import { refreshCount } from '../shared/refresh.js';

/** @typedef {import('../shared/types.js').PageContext} PageContext */
/** @typedef {ReturnType<typeof lostTimeByService>} LostTime */

/** @param {HTMLElement} root @param {PageContext} page */
export function open(root, { signal }) {
  let shownKey = '';
  let lifetime = new AbortController();
  signal.addEventListener('abort', () => lifetime.abort());
  bindRowKeys(root, 'a.whole', signal);
  /** Renders the services in the sort order selected in the URL. */
  let renderList = () => {};
  const draw = () => {
    const timeRange = currentRange();
    const key = [getParam('service'), timeRange.from, timeRange.to, refreshCount()].join('\n');
    if (key === shownKey) return renderList();
    shownKey = key;
    renderList = () => {};
    lifetime.abort();
    lifetime = new AbortController();
    document.title = getParam('service') ? `${getParam('service')} · Services` : 'Services';
    if (getParam('service')) showService(root, getParam('service'), lifetime.signal);
    else renderList = showAllServices(root, lifetime.signal);
  };
  draw();
  onUrlChange(draw, signal);
  settingsEvents.addEventListener(
    'change',
    () => {
      shownKey = '';
      draw();
    },
    { signal },
  );
}

/**
 * @param {HTMLElement} root
 * @param {AbortSignal} signal
 * @returns {() => void} Renders the list with the search and sort order from the URL
 */
function showAllServices(root, signal) {
  const panel = new AsyncPanel(make('div', {}), signal);
  const finder = nameFinder('Find a service', signal);
  bindKeys('Services', [{ keys: '/', description: 'Find a service', run: () => finder.input.focus() }], signal);
  finder.input.addEventListener('keydown', (event) => {
    const first = panel.element.querySelector('a');
    if (event.key === 'Enter' && finder.input.value) first?.click();
  });
  let renderList = () => {};
  const comparison = make('span', { class: 'second' }, describeComparison('full'));
  setChildren(
    root,
    make(
      'div',
      { class: 'line head' },
      make('h1', {}, 'Services'),
      finder.element,
      comparison,
      make('span', { class: 'push' }),
      copyQueryButton(async () => ({
        query: statsQuery(REQUEST_FILTER, SERVICE),
        scope: { filter: REQUEST_FILTER, typed: '*', range: currentRange() },
      })),
    ),
    panel.element,
  );
  /** @type {LostTime} */
  let lostTime = new Map();
  void panel.show(fetchServices, (found, body) => {
    comparison.textContent = describeComparison(found.previousCoverage);
    renderList = () => setChildren(body, serviceList(found, lostTime));
    renderList();
    // The service graph takes longer, and the list is useful without it.
    fetchCalls({ query: '*', range: currentRange(), service: '', depth: 1 }, signal).then(
      ({ calls }) => {
        lostTime = lostTimeByService(calls);
        if (lostTime.size > 0 && !signal.aborted) renderList();
      },
      () => {},
    );
  });
  return () => renderList();
}

/** @param {import('../shared/coverage.js').Coverage} coverage Of the previous period */
function describeComparison(coverage) {
  const named = /** @type {Record<number, string>} */ ({ 3600: 'hour', 86_400: 'day', 604_800: 'week' })[rangeSeconds(currentRange())];
  const period = `the previous ${named ?? (currentRange().last || 'period')}`;
  if (coverage === 'none') return `Not compared: ${period} has no stored spans`;
  return coverage === 'full' ? `Compared with ${period}` : `Compared with the stored part of ${period}`;
}

/** `others` are services without requests; `emptyState` is shown if there are no services at all. @param {AbortSignal} signal */
async function fetchServices(signal) {
  const timeRange = currentRange();
  const [{ measured, step, partial, previousCoverage }, marks, allRows] = await Promise.all([
    fetchGroupStats(REQUEST_FILTER, SERVICE, timeRange, { signal }),
    fetchMarks(REQUEST_FILTER, timeRange, signal),
    queryTraffic(`* | stats by ("${SERVICE}") count() spans`, rangeParams(timeRange), { signal }),
  ]);
  const services = measured.map((entry) => {
    const serviceMarks = marks.filter(({ service }) => service === entry.value);
    return { ...entry, marks: serviceMarks, changes: detectChanges(entry, serviceMarks) };
  });
  const serving = new Set(measured.map(({ value }) => value));
  const others = allRows.rows.map((row) => row[SERVICE] ?? '').filter((name) => name && !serving.has(name));
  const emptyState = allRows.rows.length === 0 ? [await latestSpanHint('*', signal)].flat() : [];
  return { services, time: alignRange(timeRange, step), others: others.sort(), emptyState, partial, previousCoverage };
}

/** @param {Awaited<ReturnType<typeof fetchServices>>} found @param {LostTime} lostTime */
function serviceList({ services, time, others, emptyState }, lostTime) {
  if (emptyState.length > 0) return emptyNotice('No service sent spans in this time range', emptyState);
  const matches = (/** @type {string} */ name) => hasWords(name, getParam('find'));
  const [shown, idle] = [services.filter(({ value }) => matches(value)), others.filter(matches)];
  if (getParam('find') && shown.length + idle.length === 0)
    return emptyNotice(`No service in this time range has “${getParam('find')}” in its name`);
  const rows = shown.map((row) => {
    const change = lostTime.get(row.value);
    return change ? { ...row, changes: [change, ...row.changes].sort((a, b) => b.weight - a.weight) } : row;
  });
  return [
    statsTable(rows, { title: 'Service', name: serviceLink, time, sorted: true }),
    idle.length > 0 &&
      make(
        'p',
        { class: 'others' },
        make('span', { class: 'second' }, 'Without requests: '),
        idle.flatMap((name, index) => [index > 0 && ', ', make('a', { class: 'act', href: pageUrl('services', { service: name }) }, name)]),
      ),
  ];
}

/** Spans without a service name have no service page, so they link to Explore. @param {string} name */
const serviceLink = (name) =>
  make(
    'a',
    { class: 'whole', href: name ? pageUrl('services', { service: name }) : pageUrl('', { q: fieldMissing(SERVICE) }) },
    make(
      'span',
      { class: 'operation-label' },
      make('span', { class: `mark s${colorIndex(name)}` }),
      nameLabel(name || 'unnamed', { tag: 'b' }),
    ),
  );
