// The Map page: one service between its callers and callees, or all services and their calls. Also available as a table.

import { setParams, getParam, pageUrl, onUrlChange } from '../shared/address.js';
import { setChildren, make } from '../shared/dom.js';
import { count, pluralize } from '../shared/format.js';
import { hintIfRangeEmpty } from '../shared/latest.js';
import { SERVICE, allOf, fieldEquals } from '../shared/logsql.js';
import { hasWords, nameFinder } from '../shared/name_finder.js';
import { button, emptyNotice } from '../shared/notice.js';
import { AsyncPanel } from '../shared/panel.js';
import { bindRowKeys } from '../shared/rows.js';
import { currentRange, rangeSeconds } from '../shared/time.js';
import { currentFilter, filterBar } from '../filter/bar.js';
import { joinTerms } from '../filter/parse.js';
import { copyQueryButton } from '../shared/copy_query.js';
import { callsRequest, fetchCalls } from './calls.js';
import { isTableView, paramChip, mapControls, depthOf } from './controls.js';
import { drawMap } from './draw.js';
import { MAX_BOXES, buildGraph } from './graph.js';
import { groupByName, groupByNamespace } from './groups.js';
import { callHealth } from './state.js';
import { callTable, uninstrumentedServices } from './table.js';
import { refreshCount } from '../shared/refresh.js';

/** @typedef {import('../shared/types.js').PageContext} PageContext */
/** @typedef {import('./types.js').Call} Call */
/** @typedef {import('./groups.js').ServiceGroups} ServiceGroups */
/**
 * @typedef {{ calls: Call[], namespaces: ServiceGroups, emptyState: HTMLElement[] }} MapResult `emptyState`: shown if the time range
 *   has no spans at all
 */

const NOTE_AND_LEGEND_HEIGHT = 92;

/** @param {HTMLElement} root @param {PageContext} page */
export function open(root, { signal }) {
  const [serviceChip, buttons, copyControl] = [make('span', {}), make('div', { class: 'contents' }), make('div', { class: 'contents' })];
  const panel = new AsyncPanel(make('div', { class: 'map-part' }), signal);
  const scope = () => ({ query: currentQuery(), range: currentRange() });
  setChildren(
    root,
    make('h1', { class: 'unseen' }, 'Map'),
    make('div', { class: 'line filter-line' }, serviceChip, filterBar({ within: scope, hint: 'Filter calls' }, signal)),
    make('div', { class: 'tab-line map-controls' }, nameFinder('Find a service', signal).element, buttons, copyControl),
    panel.element,
  );
  bindRowKeys(panel.element, 'a.whole, a.numbers', signal);
  /** @type {MapResult | null} The latest result. Null while loading or after a failure, which must not look like a map without calls */
  let found = null;
  let requestKey = '';
  const show = () => {
    setChildren(buttons, mapControls(groupingOf(found?.calls ?? [])));
    if (found) setChildren(panel.body, content(found, availableSize(panel.body)));
  };
  const draw = () => {
    const request = currentRequest();
    document.title = request.service ? `${request.service} · Map` : 'Map';
    setChildren(serviceChip, paramChip('service', 'service', 'Show all services'));
    const key = [
      request.query,
      request.range.from,
      request.range.to,
      request.service,
      request.depth,
      request.hasNamespaces,
      refreshCount(),
    ].join('\n');
    if (key !== requestKey) {
      [requestKey, found] = [key, null];
      const getQuery = async () => ({ query: request.query, scope: { filter: request.query, typed: request.query, range: request.range } });
      setChildren(copyControl, copyQueryButton(getQuery, callsRequest(request)));
      void panel.show(
        (requestSignal) => fetchMap(request, requestSignal),
        (response) => {
          found = response;
          show();
        },
      );
    }
    show();
  };
  draw();
  onUrlChange(draw, signal);
  window.addEventListener('resize', show, { signal });
}

/** The space for the map in the window. @param {HTMLElement} body */
const availableSize = (body) => ({
  width: body.clientWidth - 32,
  targetHeight: window.innerHeight - (body.getBoundingClientRect().top + window.scrollY) - NOTE_AND_LEGEND_HEIGHT,
});

const currentQuery = () => joinTerms(currentFilter().parts) || '*';

const currentRequest = () => ({
  query: currentQuery(),
  range: currentRange(),
  service: getParam('service'),
  depth: Math.max(depthOf('callers'), depthOf('callees')),
  hasNamespaces: getParam('group') === 'namespace',
});

/** @param {ReturnType<typeof currentRequest>} request @param {AbortSignal} signal */
async function fetchMap(request, signal) {
  const [found, namespaces] = await Promise.all([
    fetchCalls(request, signal),
    request.hasNamespaces ? groupByNamespace(request.range, signal) : new Map(),
  ]);
  const spans = allOf(request.query, request.service && fieldEquals(SERVICE, request.service));
  return { ...found, namespaces, emptyState: found.calls.length ? [] : await hintIfRangeEmpty(spans, request.range, signal) };
}

/** @param {MapResult} found @param {{ width: number, targetHeight: number }} size */
function content({ calls, namespaces, emptyState }, size) {
  if (calls.length === 0) return noCallsNotice(emptyState);
  const silent = uninstrumentedServices(calls);
  const grouping = groupingOf(calls);
  const groups = grouping === 'name' ? groupByName(namesIn(calls).filter((name) => !silent.has(name))) : namespaces;
  const shown = filterCalls(calls, groups);
  if (shown.length === 0) return noMatchNotice();
  const pairs = `${shown.length < calls.length ? `${count(shown.length)} of ` : ''}${pluralize(calls.length, 'pair')}`;
  if (isTableView()) return [make('div', { class: 'tab-line second' }, pairs), callTable(shown)];
  // The filtered calls may not be connected to the center service.
  const center = shown.length < calls.length ? '' : getParam('service');
  const collapsed = new Map(
    [...groups].filter(([service, group]) => group !== getParam('open') && !(hasSearch() && hasWords(service, getParam('find')))),
  );
  const serviceGraph = buildGraph(shown, center, { callers: depthOf('callers'), callees: depthOf('callees') }, collapsed);
  const notes = [
    shown.length < calls.length && `${pairs} are shown.`,
    grouping !== 'none' &&
      groups.size === 0 &&
      `No two services have ${grouping === 'name' ? 'the first word of their names' : 'a namespace'} in common.`,
    serviceGraph.isDense && 'Only slow or failing calls show a number: their p95 or error rate. Hover over a service or a line for more.',
    serviceGraph.leftOut > 0 &&
      `${pluralize(serviceGraph.leftOut, 'line')} that would point backwards are hidden: the table lists all calls.`,
  ].filter(Boolean);
  return [
    notes.length > 0 && make('p', { class: 'note' }, notes.join(' ')),
    drawMap(serviceGraph, { ...size, seconds: rangeSeconds(currentRange()), center, silent }),
    legend(serviceGraph),
  ];
}

/** @param {Call[]} calls */
const namesIn = (calls) => [...new Set(calls.flatMap((call) => [call.caller, call.callee]))];

/** @param {Call[]} calls */
const groupingOf = (calls) => getParam('group') || (namesIn(calls).length > MAX_BOXES ? 'name' : 'none');

const hasSearch = () => getParam('find').trim() !== '';

/** @param {Call[]} calls @param {ServiceGroups} groups */
function filterCalls(calls, groups) {
  const [find, open, only] = [getParam('find'), getParam('open'), getParam('only')];
  const hasEnd = (/** @type {Call} */ call, /** @type {(name: string) => boolean} */ matches) =>
    matches(call.caller) || matches(call.callee);
  return calls.filter(
    (call) =>
      hasEnd(call, (name) => hasWords(name, find)) &&
      (!open || hasEnd(call, (name) => groups.get(name) === open)) &&
      (only !== 'trouble' || callHealth(call) !== ''),
  );
}

/** @param {HTMLElement[]} emptyState */
const noCallsNotice = (emptyState) =>
  emptyNotice(
    getParam('service') ? `No calls from or to ${getParam('service')} found` : 'No calls between services in this time range',
    emptyState,
    make(
      'p',
      { class: 'row' },
      getParam('q') && button('Clear the filter', () => setParams({ q: null })),
      make('a', { class: 'button', href: pageUrl('services') }, 'Services'),
    ),
  );

function noMatchNotice() {
  const qualifier = hasSearch() || getParam('open') ? ' of these services' : '';
  const title = getParam('only')
    ? `No calls${qualifier} have an error rate of 1 % or more, or are significantly slower than before`
    : 'No service matches this name';
  return emptyNotice(
    title,
    button('Show all calls', () => setParams({ find: null, only: null, open: null })),
  );
}

/** @param {import('./types.js').Graph} shown */
function legend({ nodes, edges }) {
  return make(
    'p',
    { class: 'legend' },
    'Width: calls per second. Durations: what the caller waits. ',
    make('b', { class: 'failed' }, 'Failed'),
    ': 1 % or more. ',
    make('b', { class: 'warning' }, 'Slow'),
    ': slower than in the previous period, or losing time outside the callee. Click the numbers to open these calls in Explore.',
    edges.some(({ call }) => call.connection === 'messaging') && ' Dashed: a queue, with the p95 wait time of its messages.',
    edges.some(({ pairs }) => pairs > 1) && ' A line that represents several pairs shows the colour and duration of the worst one.',
    [...nodes.values()].some((node) => node.isRepeated) && ' ↩: shown again because a call goes back to it.',
  );
}
