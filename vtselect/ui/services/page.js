// Services: how each does against the time before. One of them opens with its versions, operations, errors and neighbours.

import { get, link, watch } from '../shared/address.js';
import { rows } from '../shared/api.js';
import { place } from '../shared/colour.js';
import { fill, make } from '../shared/dom.js';
import { bind } from '../shared/keys.js';
import { latest } from '../shared/latest.js';
import { SERVICE, lacks } from '../shared/logsql.js';
import { marksOf } from '../shared/marks.js';
import { hasWords, nameFinder } from '../shared/name_finder.js';
import { notice } from '../shared/notice.js';
import { Part } from '../shared/part.js';
import { walkRows } from '../shared/rows.js';
import { changed } from '../shared/settings.js';
import { range, seconds, times } from '../shared/time.js';
import { copyQuery } from '../shared/copy_query.js';
import { changesOf } from './changes.js';
import { REQUESTS, covered, measure, measureQuery } from './measures.js';
import { oneService } from './service.js';
import { measuredTable } from './table.js';

/** @typedef {import('../shared/types.js').Page} Page */

/** @param {HTMLElement} root @param {Page} page */
export function open(root, { signal }) {
  let shown = '';
  let life = new AbortController();
  signal.addEventListener('abort', () => life.abort());
  walkRows(root, 'a.whole', signal);
  /** Shows the services in the order that the address names. */
  let order = () => {};
  const draw = () => {
    const now = range();
    const key = [get('service'), now.from, now.to].join('\n');
    if (key === shown) return order();
    shown = key;
    order = () => {};
    life.abort();
    life = new AbortController();
    document.title = get('service') ? `${get('service')} · Services` : 'Services';
    if (get('service')) oneService(root, get('service'), life.signal);
    else order = allServices(root, life.signal);
  };
  draw();
  watch(draw, signal);
  changed.addEventListener(
    'change',
    () => {
      shown = '';
      draw();
    },
    { signal },
  );
}

/** @param {HTMLElement} root @param {AbortSignal} signal @returns {() => void} Shows those that the address names, in its order */
function allServices(root, signal) {
  const part = new Part(make('div', {}), signal);
  const finder = nameFinder('Find a service', signal);
  bind('Services', [{ keys: '/', does: 'Find a service', run: () => finder.input.focus() }], signal);
  finder.input.addEventListener('keydown', (event) => {
    const first = part.element.querySelector('a');
    if (event.key === 'Enter' && finder.input.value) first?.click();
  });
  let order = () => {};
  fill(
    root,
    make(
      'div',
      { class: 'line head' },
      make('h1', {}, 'Services'),
      finder.element,
      make('span', { class: 'second' }, `Compared with ${timeBefore()}`),
      make('span', { class: 'push' }),
      copyQuery(async () => ({ query: measureQuery(REQUESTS, SERVICE), asked: { filter: REQUESTS, typed: '*', range: range() } })),
    ),
    part.element,
  );
  void part.show(ask, (found, body) => {
    order = () => fill(body, listed(found));
    order();
  });
  return () => order();
}

/** `the hour before`. */
function timeBefore() {
  const named = /** @type {Record<number, string>} */ ({ 3600: 'hour', 86_400: 'day', 604_800: 'week' })[seconds(range())];
  return `the previous ${named ?? (range().last || 'period')}`;
}

/** `others` took no requests; `instead` says what to do where there is none at all. @param {AbortSignal} signal */
async function ask(signal) {
  const now = range();
  const [{ measured, step, partial }, marks, every] = await Promise.all([
    measure(REQUESTS, SERVICE, now, signal),
    marksOf(REQUESTS, now, signal),
    rows(`* | stats by ("${SERVICE}") count() spans`, times(now), { signal }),
  ]);
  const services = measured.map((one) => {
    const own = marks.filter(({ service }) => service === one.value);
    return { ...one, marks: own, changes: changesOf(one, own) };
  });
  const serving = new Set(measured.map(({ value }) => value));
  const others = every.rows.map((row) => row[SERVICE] ?? '').filter((name) => name && !serving.has(name));
  const instead = every.rows.length === 0 ? [await latest('*', signal)].flat() : [];
  return { services, time: covered(now, step), others: others.sort(), instead, partial };
}

/** @param {Awaited<ReturnType<typeof ask>>} found */
function listed({ services, time, others, instead }) {
  if (instead.length > 0) return notice('No service sent spans in this time range', instead);
  const fits = (/** @type {string} */ name) => hasWords(name, get('find'));
  const [shown, idle] = [services.filter(({ value }) => fits(value)), others.filter(fits)];
  if (get('find') && shown.length + idle.length === 0) return notice(`No service in this time range has “${get('find')}” in its name`);
  return [
    measuredTable(shown, { title: 'Service', name: nameOf, time, sorted: true }),
    idle.length > 0 &&
      make(
        'p',
        { class: 'others' },
        make('span', { class: 'second' }, 'Without requests: '),
        idle.flatMap((name, at) => [at > 0 && ', ', make('a', { class: 'act', href: link('services', { service: name }) }, name)]),
      ),
  ];
}

/** Spans that name no service have no page of their own. @param {string} name */
const nameOf = (name) =>
  make(
    'a',
    { class: 'whole', href: name ? link('services', { service: name }) : link('', { q: lacks(SERVICE) }) },
    make('span', { class: `mark s${place(name)}` }),
    make('b', {}, name || 'unnamed'),
  );
