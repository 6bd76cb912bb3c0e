// Map: a service between its callers and callees, or the busiest services and their calls. The same as a table, one switch away.

import { change, get, link, watch } from '../shared/address.js';
import { fill, icon, make } from '../shared/dom.js';
import { counted, isolated } from '../shared/format.js';
import { latestUnlessHere } from '../shared/latest.js';
import { SERVICE, all, is } from '../shared/logsql.js';
import { button, notice } from '../shared/notice.js';
import { Part } from '../shared/part.js';
import { walkRows } from '../shared/rows.js';
import { range, seconds } from '../shared/time.js';
import { filter, filterBar } from '../filter/bar.js';
import { join } from '../filter/parse.js';
import { copyQuery } from '../shared/copy_query.js';
import { callOf, callsOf } from './calls.js';
import { drawMap } from './draw.js';
import { graph } from './graph.js';
import { layout } from './layout.js';
import { callTable } from './table.js';

/** @typedef {import('../shared/types.js').Page} Page */
/** @typedef {import('./types.js').Call} Call */

/** Without a service in the middle. */
const BUSIEST = 30;

/** @param {HTMLElement} root @param {Page} page */
export function open(root, { signal }) {
  const controls = make('div', { class: 'row map-controls' });
  const middle = make('span', {});
  const part = new Part(make('div', { class: 'map-part' }), signal);
  const within = () => ({ query: query(), range: range() });
  fill(
    root,
    make('div', { class: 'line filter-line' }, middle, filterBar({ within, hint: 'Count only calls that match' }, signal), controls),
    part.element,
  );
  walkRows(part.element, 'a.whole, a.numbers', signal);
  /** @type {Call[]} */
  let calls = [];
  /** @type {HTMLElement[]} Where there is nothing at all at this time: what to do */
  let instead = [];
  let asked = '';
  /** Whether these are the calls that were asked for last: an answer that is to come, or that failed, is no map without calls. */
  let isAnswered = false;
  const show = () => {
    if (isAnswered) drawCalls(part.body, calls, instead);
  };
  const draw = () => {
    const now = question();
    document.title = now.service ? `${now.service} · Map` : 'Map';
    fill(
      middle,
      now.service &&
        make(
          'span',
          { class: 'chip' },
          make('span', {}, make('span', { class: 'second' }, 'service'), make('b', { class: 'cut' }, now.service)),
          make(
            'button',
            { type: 'button', class: 'second', 'aria-label': 'Show all services', onclick: () => change({ service: null }) },
            icon('close'),
          ),
        ),
    );
    drawControls(controls);
    const key = [now.query, now.range.from, now.range.to, now.service, now.depth].join('\n');
    if (key === asked) return show();
    asked = key;
    isAnswered = false;
    return void part.show(
      async (stop) => {
        const found = await callsOf(now, stop);
        const spans = all(now.query, now.service && is(SERVICE, now.service));
        return { ...found, instead: found.calls.length ? [] : await latestUnlessHere(spans, now.range, stop) };
      },
      (found) => {
        ({ calls, instead } = found);
        isAnswered = true;
        show();
      },
    );
  };
  draw();
  watch(draw, signal);
  const resized = () => {
    drawControls(controls);
    show();
  };
  window.addEventListener('resize', resized, { signal });
}

const query = () => join(filter().parts) || '*';
/** @param {'callers' | 'callees'} side */
const steps = (side) => Math.min(3, Math.max(1, Number(get(side)) || (side === 'callees' ? 2 : 1)));

const question = () => ({ query: query(), range: range(), service: get('service'), depth: Math.max(steps('callers'), steps('callees')) });

/** A phone has no room for the map: it is shown where somebody asks for it. */
const asTable = () => (get('view') ? get('view') === 'table' : window.innerWidth <= 760);

/** @param {HTMLElement} controls */
function drawControls(controls) {
  /** @param {'callers' | 'callees'} side @param {string} name */
  const choice = (side, name) =>
    make(
      'span',
      { class: 'row', role: 'group', 'aria-label': `Steps of ${side}` },
      make('span', { class: 'second' }, name),
      [1, 2, 3].map((step) =>
        make(
          'button',
          { type: 'button', class: 'step', 'aria-pressed': String(steps(side) === step), onclick: () => change({ [side]: String(step) }) },
          step,
        ),
      ),
    );
  const isTable = asTable();
  fill(
    controls,
    get('service') && [choice('callers', 'Callers'), choice('callees', 'Callees'), make('span', { class: 'second' }, 'steps')],
    button(isTable ? 'As map' : 'As table', () => change({ view: isTable ? 'map' : 'table' }), 'quiet act'),
    copyQuery(async () => ({ query: query(), asked: { filter: query(), typed: query(), range: range() } }), callOf(question())),
  );
}

/** @param {HTMLElement} body @param {Call[]} calls @param {HTMLElement[]} instead */
function drawCalls(body, calls, instead) {
  const centre = get('service');
  if (calls.length === 0)
    return fill(
      body,
      notice(
        centre ? `No calls from or to ${centre} here` : 'No service called another in this time',
        instead,
        make(
          'p',
          { class: 'row' },
          get('q') && button('Without the filter', () => change({ q: null })),
          make('a', { class: 'button', href: link('services') }, 'Services'),
        ),
      ),
    );
  if (asTable()) return fill(body, make('div', { class: 'tab-line second' }, counted(calls.length, 'pair')), callTable(calls));
  const shown = centre ? calls : busiest(calls);
  const places = layout(graph(shown, centre, { callers: steps('callers'), callees: steps('callees') }), window.innerHeight - 190);
  const width = body.clientWidth - 32;
  return fill(
    body,
    drawMap(places, { width, seconds: seconds(range()), centre }),
    make(
      'p',
      { class: 'legend' },
      'Width: calls per second. ',
      make('b', { class: 'failed' }, 'Failed'),
      ': 1 % or more. ',
      make('b', { class: 'warning' }, 'Slow'),
      ': more than a fifth slower than in the same time before. A click on numbers opens these calls in Explore.',
      shown.length < calls.length && ` The ${BUSIEST} busiest services are shown.`,
      places.back.length > 0 &&
        ` Not drawn, as they go back: ${places.back.map((call) => `${isolated(call.caller)} → ${isolated(call.callee)}`).join(', ')}.`,
    ),
  );
}

/** Calls among the services with most of them. @param {Call[]} calls */
function busiest(calls) {
  /** @type {Map<string, number>} */
  const used = new Map();
  for (const call of calls) for (const service of [call.caller, call.callee]) used.set(service, (used.get(service) ?? 0) + call.calls);
  const most = new Set(
    [...used]
      .sort((a, b) => b[1] - a[1])
      .slice(0, BUSIEST)
      .map(([service]) => service),
  );
  return calls.filter((call) => most.has(call.caller) && most.has(call.callee));
}
