// Map: a service between its callers and callees, or all services and their calls. The same as a table, one switch away.

import { change, get, link, watch } from '../shared/address.js';
import { fill, make } from '../shared/dom.js';
import { count, counted } from '../shared/format.js';
import { latestUnlessHere } from '../shared/latest.js';
import { SERVICE, all, is } from '../shared/logsql.js';
import { hasWords, nameFinder } from '../shared/name_finder.js';
import { button, notice } from '../shared/notice.js';
import { Part } from '../shared/part.js';
import { walkRows } from '../shared/rows.js';
import { range, seconds } from '../shared/time.js';
import { filter, filterBar } from '../filter/bar.js';
import { join } from '../filter/parse.js';
import { copyQuery } from '../shared/copy_query.js';
import { callOf, callsOf } from './calls.js';
import { asTable, chipOf, controls, steps } from './controls.js';
import { drawMap } from './draw.js';
import { MOST_BOXES, graph } from './graph.js';
import { byName, byNamespace } from './groups.js';
import { stateOf } from './state.js';
import { callTable, silentOf } from './table.js';

/** @typedef {import('../shared/types.js').Page} Page */
/** @typedef {import('./types.js').Call} Call */
/** @typedef {import('./groups.js').Groups} Groups */
/** @typedef {{ calls: Call[], namespaces: Groups, instead: HTMLElement[] }} Found `instead`: what to do where there is nothing at all at this time */

/** @param {HTMLElement} root @param {Page} page */
export function open(root, { signal }) {
  const [middle, buttons, copying] = [make('span', {}), make('div', { class: 'contents' }), make('div', { class: 'contents' })];
  const part = new Part(make('div', { class: 'map-part' }), signal);
  const within = () => ({ query: query(), range: range() });
  fill(
    root,
    make('div', { class: 'line filter-line' }, middle, filterBar({ within, hint: 'Filter calls' }, signal)),
    make('div', { class: 'tab-line map-controls' }, nameFinder('Find a service', signal).element, buttons, copying),
    part.element,
  );
  walkRows(part.element, 'a.whole, a.numbers', signal);
  /** @type {Found | null} What was asked for last: an answer that is to come, or that failed, is no map without calls */
  let found = null;
  let asked = '';
  const show = () => {
    fill(buttons, controls(groupingOf(found?.calls ?? [])));
    if (found) fill(part.body, content(found, part.body.clientWidth - 32));
  };
  const draw = () => {
    const now = question();
    document.title = now.service ? `${now.service} · Map` : 'Map';
    fill(middle, chipOf('service', 'service', 'Show all services'));
    const key = [now.query, now.range.from, now.range.to, now.service, now.depth, now.hasNamespaces].join('\n');
    if (key !== asked) {
      [asked, found] = [key, null];
      const taken = async () => ({ query: now.query, asked: { filter: now.query, typed: now.query, range: now.range } });
      fill(copying, copyQuery(taken, callOf(now)));
      void part.show(
        (stop) => ask(now, stop),
        (answer) => {
          found = answer;
          show();
        },
      );
    }
    show();
  };
  draw();
  watch(draw, signal);
  window.addEventListener('resize', show, { signal });
}

const query = () => join(filter().parts) || '*';

const question = () => ({
  query: query(),
  range: range(),
  service: get('service'),
  depth: Math.max(steps('callers'), steps('callees')),
  hasNamespaces: get('group') === 'namespace',
});

/** @param {ReturnType<typeof question>} now @param {AbortSignal} signal */
async function ask(now, signal) {
  const [found, namespaces] = await Promise.all([callsOf(now, signal), now.hasNamespaces ? byNamespace(now.range, signal) : new Map()]);
  const spans = all(now.query, now.service && is(SERVICE, now.service));
  return { ...found, namespaces, instead: found.calls.length ? [] : await latestUnlessHere(spans, now.range, signal) };
}

/** @param {Found} found @param {number} width */
function content({ calls, namespaces, instead }, width) {
  if (calls.length === 0) return noCalls(instead);
  const silent = silentOf(calls);
  const grouping = groupingOf(calls);
  const groups = grouping === 'name' ? byName(namesIn(calls).filter((name) => !silent.has(name))) : namespaces;
  const shown = narrowed(calls, groups);
  if (shown.length === 0) return noneLeft();
  const pairs = `${shown.length < calls.length ? `${count(shown.length)} of ` : ''}${counted(calls.length, 'pair')}`;
  if (asTable()) return [make('div', { class: 'tab-line second' }, pairs), callTable(shown)];
  // What is left of the calls need not lead to the service in the middle.
  const centre = shown.length < calls.length ? '' : get('service');
  const shut = new Map([...groups].filter(([service, group]) => group !== get('open') && !(isSought() && hasWords(service, get('find')))));
  const whole = graph(shown, centre, { callers: steps('callers'), callees: steps('callees') }, shut);
  const notes = [
    shown.length < calls.length && `${pairs} are shown.`,
    grouping !== 'none' &&
      groups.size === 0 &&
      `No two services have ${grouping === 'name' ? 'the first word of their names' : 'a namespace'} in common.`,
    whole.isDense && 'Only slow or failing calls show numbers. Hover over a service to see its calls.',
    whole.leftOut > 0 && `${counted(whole.leftOut, 'line')} that would point backwards are hidden: the table lists all calls.`,
  ].filter(Boolean);
  return [
    notes.length > 0 && make('p', { class: 'note' }, notes.join(' ')),
    drawMap(whole, { width, seconds: seconds(range()), centre, silent }),
    legend(whole),
  ];
}

/** @param {Call[]} calls */
const namesIn = (calls) => [...new Set(calls.flatMap((call) => [call.caller, call.callee]))];

/** @param {Call[]} calls */
const groupingOf = (calls) => get('group') || (namesIn(calls).length > MOST_BOXES ? 'name' : 'none');

const isSought = () => get('find').trim() !== '';

/** @param {Call[]} calls @param {Groups} groups */
function narrowed(calls, groups) {
  const [find, open, only] = [get('find'), get('open'), get('only')];
  const hasEnd = (/** @type {Call} */ call, /** @type {(name: string) => boolean} */ fits) => fits(call.caller) || fits(call.callee);
  return calls.filter(
    (call) =>
      hasEnd(call, (name) => hasWords(name, find)) &&
      (!open || hasEnd(call, (name) => groups.get(name) === open)) &&
      (only !== 'trouble' || stateOf(call) !== ''),
  );
}

/** @param {HTMLElement[]} instead */
const noCalls = (instead) =>
  notice(
    get('service') ? `No calls from or to ${get('service')} found` : 'No calls between services in this time range',
    instead,
    make(
      'p',
      { class: 'row' },
      get('q') && button('Clear the filter', () => change({ q: null })),
      make('a', { class: 'button', href: link('services') }, 'Services'),
    ),
  );

function noneLeft() {
  const ofThese = isSought() || get('open') ? ' of these services' : '';
  const title = get('only')
    ? `No calls${ofThese} have an error rate of 1 % or more, or are significantly slower than before`
    : 'No service matches this name';
  return notice(
    title,
    button('Show all calls', () => change({ find: null, only: null, open: null })),
  );
}

/** @param {import('./types.js').Graph} shown */
function legend({ nodes, edges }) {
  return make(
    'p',
    { class: 'legend' },
    'Width: calls per second. ',
    make('b', { class: 'failed' }, 'Failed'),
    ': 1 % or more. ',
    make('b', { class: 'warning' }, 'Slow'),
    ': significantly slower than in the previous period. Click the numbers to open these calls in Explore.',
    edges.some(({ call }) => call.connection === 'messaging') && ' Dashed: a queue, with the p95 wait time of its messages.',
    edges.some(({ pairs }) => pairs > 1) && ' A line that represents several pairs shows the colour and duration of the worst one.',
    [...nodes.values()].some((node) => node.isRepeated) && ' ↩: shown again because a call goes back to it.',
  );
}
