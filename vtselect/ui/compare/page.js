// Two traces side by side, or one against what is usual: which step made the difference.

import { change, get, go, link, watch } from '../shared/address.js';
import { places } from '../shared/colour.js';
import { fill, make } from '../shared/dom.js';
import { counted, duration } from '../shared/format.js';
import { notice } from '../shared/notice.js';
import { Part } from '../shared/part.js';
import { walkRows } from '../shared/rows.js';
import { onClock } from '../shared/settings.js';
import { when } from '../shared/time.js';
import { nameOf, serviceOf } from '../trace/outline.js';
import { mainRoot } from '../trace/tree.js';
import { flat, merge } from './merge.js';
import { USUAL, traces, usualTraces } from './sides.js';
import { stepTable } from './table.js';

/** @typedef {import('../shared/types.js').Page} Page */
/** @typedef {import('./merge.js').Read} Read */

/** @param {HTMLElement} root @param {Page} page */
export function open(root, page) {
  document.title = 'Compare · Traces';
  const element = make('div', { class: 'compare' });
  fill(root, element);
  const part = new Part(element, page.signal);
  // The first time of each step: a step that only the other trace has is a dash in this one.
  walkRows(element, '.steps td:nth-child(2) > a, .steps td:nth-child(2):not(:has(a)) + td > a', page.signal);
  let shown = '';
  /** Shows the steps in the order that the address names. */
  let order = () => {};
  const ask = () => {
    const [a, b] = [get('a').toLowerCase(), get('b').toLowerCase() || USUAL];
    if (`${a} ${b}` === shown) return order();
    shown = `${a} ${b}`;
    order = () => {};
    if (!a) {
      // Back may have left traces that are still being read.
      part.cancel();
      return fill(part.body, notice('Which traces?', form('', '')));
    }
    void part.show(
      (signal) => both(a, b, signal),
      ({ one, others }, body) => {
        order = draw(body, a, b, one, others);
      },
    );
  };
  ask();
  watch(ask, page.signal);
  onClock(() => {
    shown = '';
    ask();
  }, page.signal);
}

/** @param {string} a @param {string} b @param {AbortSignal} signal */
async function both(a, b, signal) {
  const asked = await traces(b === USUAL ? [a] : [a, b], signal);
  const one = asked.found.find((read) => read.trace.traceId.endsWith(a));
  if (!one) return { one, others: [], partial: asked.partial };
  if (b !== USUAL) return { one, others: asked.found.filter((read) => read.trace.traceId.endsWith(b)), partial: asked.partial };
  const usual = await usualTraces(one, signal);
  return { one, others: usual.found.filter((read) => read.trace.traceId !== one.trace.traceId), partial: asked.partial || usual.partial };
}

/**
 * @param {HTMLElement} body @param {string} a @param {string} b @param {Read | undefined} one @param {Read[]} others
 * @returns {() => void} Shows the steps in the order that the address names
 */
function draw(body, a, b, one, others) {
  if (!one || others.length === 0) {
    const missing = !one ? a : b;
    fill(
      body,
      missing === USUAL
        ? notice(
            'Nothing to compare with',
            make('p', {}, 'In the hour before this trace there was no other request of its kind.'),
            form(a, ''),
          )
        : notice('This trace is not stored', make('p', { class: 'server' }, missing), form(one ? a : '', one ? '' : b)),
    );
    return () => {};
  }
  const steps = merge([one], others);
  const colours = places(flat(steps).map((step) => step.service));
  const usual = b === USUAL;
  const names = { a: 'This trace', b: usual ? 'Usual' : 'Other trace' };
  const list = make('div', { class: 'scroll' });
  const [took, other] = [lengthOf(one), median(others.map(lengthOf))];
  const more = took - other;
  const views = make(
    'nav',
    { class: 'tabs', 'aria-label': 'Order' },
    [
      ['', 'Largest difference'],
      ['tree', 'As a tree'],
    ].map(([view = '', title]) => make('button', { type: 'button', 'data-view': view, onclick: () => change({ view }) }, title)),
  );
  const show = () => {
    for (const tab of views.children) {
      if (tab.getAttribute('data-view') === get('view')) tab.setAttribute('aria-current', 'true');
      else tab.removeAttribute('aria-current');
    }
    fill(list, stepTable(steps, { names, colours, tree: get('view') === 'tree' }));
  };
  fill(
    body,
    make(
      'header',
      { class: 'sides' },
      side(names.a, one),
      usual ? usualSide(others, other) : side(names.b, /** @type {Read} */ (others[0])),
      make(
        'p',
        { class: 'compared-sum' },
        make('b', { class: more > other / 2 ? 'warning' : null }, duration(Math.abs(more))),
        more >= 0 ? ' slower' : ' faster',
        !usual && make('button', { type: 'button', class: 'act', onclick: () => go(link('compare', { a: b, b: a })) }, 'Swap'),
      ),
    ),
    make(
      'div',
      { class: 'line' },
      views,
      make('span', { class: 'push second small' }, usual ? 'Calls and times of the usual one are medians.' : ''),
    ),
    list,
  );
  show();
  return show;
}

/** @param {Read} read */
const lengthOf = ({ trace, tree }) => trace.duration[mainRoot(trace, tree)] ?? 0;
/** @param {number[]} values */
const median = (values) => values.sort((a, b) => a - b)[values.length >> 1] ?? 0;

/** @param {string} title @param {Read} read */
function side(title, read) {
  const { trace, tree } = read;
  const root = mainRoot(trace, tree);
  return make(
    'a',
    { class: 'compared', href: link(`trace/${trace.traceId}`) },
    make('span', { class: 'second small' }, title),
    make('span', { class: 'cut' }, serviceOf(trace, root), ' ', make('b', {}, nameOf(trace, root))),
    make(
      'span',
      {},
      make('b', {}, duration(lengthOf(read))),
      make('span', { class: 'second' }, `  ·  ${counted(trace.count, 'span')}  ·  ${when(trace.origin)}`),
    ),
  );
}

/** @param {Read[]} others @param {number} took */
function usualSide(others, took) {
  return make(
    'div',
    { class: 'compared' },
    make('span', { class: 'second small' }, 'Usual'),
    make('span', { class: 'cut' }, `The middle of ${counted(others.length, 'trace')} from the hour before`),
    make(
      'span',
      {},
      make('b', {}, duration(took)),
      make('span', { class: 'second' }, `  ·  ${counted(median(others.map(({ trace }) => trace.count)), 'span')}`),
    ),
  );
}

/** @param {string} a @param {string} b */
function form(a, b) {
  const field = (/** @type {string} */ name, /** @type {string} */ label, /** @type {string} */ value) =>
    make(
      'label',
      { class: 'field' },
      label,
      make('input', { name, value, 'aria-label': `Id of ${label}`, spellcheck: 'false', autocomplete: 'off' }),
    );
  return make(
    'form',
    {
      class: 'ids',
      onsubmit: (/** @type {SubmitEvent} */ event) => {
        event.preventDefault();
        const typed = new FormData(/** @type {HTMLFormElement} */ (event.target));
        const id = (/** @type {string} */ name) => String(typed.get(name)).trim().toLowerCase().replaceAll('-', '');
        change({ a: id('a'), b: id('b') || USUAL });
      },
    },
    field('a', 'this trace', a),
    field('b', 'another, or “usual”', b || USUAL),
    make('button', { class: 'button' }, 'Compare'),
  );
}
