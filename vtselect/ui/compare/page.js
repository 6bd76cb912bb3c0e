// Two traces side by side, or one against what is usual: which step made the difference.

import { change, get, go, link, watch } from '../shared/address.js';
import { json } from '../shared/api.js';
import { places } from '../shared/colour.js';
import { fill, make } from '../shared/dom.js';
import { counted, duration } from '../shared/format.js';
import { notice } from '../shared/notice.js';
import { Part } from '../shared/part.js';
import { walkRows } from '../shared/rows.js';
import { onClock } from '../shared/settings.js';
import { when } from '../shared/time.js';
import { stepTable } from './table.js';
import { firstValues, valueTable } from './values.js';

/** @typedef {import('../shared/types.js').Page} Page */
/** @typedef {import('./types.js').Comparison} Comparison */
/** @typedef {import('./types.js').Head} Head */

const USUAL = 'usual';
const VIEWS = [
  ['', 'Largest difference'],
  ['tree', 'Tree'],
  ['attributes', 'Attributes'],
];

/** @param {HTMLElement} root @param {Page} page */
export function open(root, page) {
  document.title = 'Compare · vt';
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
      return fill(part.body, notice('Choose two traces to compare', form('', '')));
    }
    void part.show(
      (signal) => json('ui/compare', { a, b }, { signal }),
      ({ value }, body) => {
        if (value.missing) fill(body, missing(value.missing, a, b));
        else order = draw(body, a, b, value);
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

/** @param {'a' | 'b' | 'usual'} what @param {string} a @param {string} b */
function missing(what, a, b) {
  if (what === USUAL)
    return notice(
      'Nothing to compare with',
      make('p', {}, 'No other request of this operation was found in the hour before this trace.'),
      form(a, ''),
    );
  return notice('Trace not found', make('p', { class: 'server' }, what === 'a' ? a : b), what === 'a' ? form('', b) : form(a, ''));
}

/**
 * @param {HTMLElement} body @param {string} a @param {string} b @param {Comparison} found
 * @returns {() => void} Shows the view that the address names
 */
function draw(body, a, b, found) {
  const usual = b === USUAL;
  const how = {
    usual,
    names: { a: 'This trace', b: usual ? 'Baseline' : 'Other trace' },
    colours: places(found.steps.map((step) => step.service)),
  };
  const list = make('div', { class: 'scroll' });
  const more = found.a.duration - found.b.duration;
  const views = make(
    'nav',
    { class: 'tabs', 'aria-label': 'Comparison views' },
    VIEWS.map(([view = '', title]) => make('button', { type: 'button', 'data-view': view, onclick: () => change({ view }) }, title)),
  );
  const show = () => {
    for (const tab of views.children) {
      if (tab.getAttribute('data-view') === get('view')) tab.setAttribute('aria-current', 'true');
      else tab.removeAttribute('aria-current');
    }
    fill(list, get('view') === 'attributes' ? valueTable(found, how) : stepTable(found, { ...how, tree: get('view') === 'tree' }));
  };
  fill(
    body,
    make(
      'header',
      { class: 'sides' },
      side(how.names.a, found.a),
      usual ? usualSide(found) : side(how.names.b, found.b),
      make(
        'p',
        { class: 'compared-sum' },
        make('b', { class: more > found.b.duration / 2 ? 'warning' : null }, duration(Math.abs(more))),
        more >= 0 ? ' slower' : ' faster',
        !usual && make('button', { type: 'button', class: 'act', onclick: () => go(link('compare', { a: b, b: a })) }, 'Swap'),
      ),
    ),
    firstValues(found, how),
    make(
      'div',
      { class: 'line' },
      views,
      make('span', { class: 'push second small' }, usual ? 'Baseline calls and durations are medians.' : ''),
    ),
    list,
  );
  show();
  return show;
}

/** @param {string} title @param {Head} trace */
function side(title, trace) {
  return make(
    'a',
    { class: 'compared', href: link(`trace/${trace.trace_id}`) },
    make('span', { class: 'second small' }, title),
    make('span', { class: 'cut' }, trace.service, ' ', make('b', {}, trace.name)),
    numbers(trace, `  ·  ${when(BigInt(trace.start))}`),
  );
}

/** @param {Comparison} found */
function usualSide({ b, others }) {
  return make(
    'div',
    { class: 'compared' },
    make('span', { class: 'second small' }, 'Baseline'),
    make('span', { class: 'cut' }, `Median of ${counted(others, 'trace')} from the preceding hour`),
    numbers(b),
  );
}

/** @param {Head} trace @param {string} [more] */
const numbers = (trace, more = '') =>
  make(
    'span',
    {},
    make('b', {}, duration(trace.duration)),
    make('span', { class: 'second' }, `  ·  ${counted(trace.spans, 'span')}${more}`),
  );

/** @param {string} a @param {string} b */
function form(a, b) {
  const field = (/** @type {string} */ name, /** @type {string} */ label, /** @type {string} */ value) =>
    make(
      'label',
      { class: 'field' },
      label,
      make('input', { name, value, 'aria-label': `ID of ${label}`, spellcheck: 'false', autocomplete: 'off' }),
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
    field('b', 'another trace, or “usual”', b || USUAL),
    make('button', { class: 'button' }, 'Compare'),
  );
}
