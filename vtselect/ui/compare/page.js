// Compares two traces, or one trace with its baseline, to show which step caused the difference.

import { setParams, getParam, navigate, pageUrl, onUrlChange } from '../shared/address.js';
import { fetchJson } from '../shared/api.js';
import { colorIndexes } from '../shared/color.js';
import { setChildren, make } from '../shared/dom.js';
import { pluralize, duration } from '../shared/format.js';
import { operationLabel } from '../shared/names.js';
import { notice, unreadableNotice } from '../shared/notice.js';
import { AsyncPanel } from '../shared/panel.js';
import { bindRowKeys } from '../shared/rows.js';
import { onTimeZoneChange } from '../shared/settings.js';
import { formatDateTime } from '../shared/time.js';
import { stepTable } from './table.js';
import { topDifferenceCards, valueTable } from './values.js';

/** @typedef {import('../shared/types.js').PageContext} PageContext */
/** @typedef {import('./types.js').Comparison} Comparison */
/** @typedef {import('./types.js').TraceSummary} TraceSummary */

const BASELINE = 'usual';
const VIEWS = [
  ['', 'Largest difference'],
  ['tree', 'Tree'],
  ['attributes', 'Attributes'],
];

/** @param {HTMLElement} root @param {PageContext} page */
export function open(root, page) {
  document.title = 'Compare · vt';
  const element = make('div', { class: 'compare' });
  setChildren(root, element);
  const panel = new AsyncPanel(element, page.signal);
  // Keyboard navigation goes to the first linked duration of each step. A step that only the other trace has shows a dash for this one.
  bindRowKeys(element, '.steps td:nth-child(2) > a, .steps td:nth-child(2):not(:has(a)) + td > a', page.signal);
  let shownKey = '';
  /** Renders the view selected in the URL. */
  let renderView = () => {};
  const load = () => {
    const [a, b] = [getParam('a').toLowerCase(), getParam('b').toLowerCase() || BASELINE];
    if (`${a} ${b}` === shownKey) return renderView();
    shownKey = `${a} ${b}`;
    renderView = () => {};
    // The previous traces must not stay under this address, even if the request fails.
    panel.clear();
    if (!a) return setChildren(panel.body, notice('Choose two traces to compare', idForm('', '')));
    void panel.show(
      (signal) => fetchJson('ui/compare', { a, b }, { signal }),
      ({ value, partial }, body) => {
        if (value.missing) setChildren(body, partial ? unreadableNotice() : missingNotice(value.missing, a, b));
        else renderView = draw(body, a, b, value);
      },
    );
  };
  load();
  onUrlChange(load, page.signal);
  onTimeZoneChange(() => {
    shownKey = '';
    load();
  }, page.signal);
}

/** @param {'a' | 'b' | 'usual'} missingSide @param {string} a @param {string} b */
function missingNotice(missingSide, a, b) {
  if (missingSide === BASELINE)
    return notice(
      'Nothing to compare with',
      make('p', {}, 'No other request of this operation was found in the hour before this trace.'),
      idForm(a, ''),
    );
  return notice(
    'Trace not found',
    make('p', { class: 'server' }, missingSide === 'a' ? a : b),
    missingSide === 'a' ? idForm('', b) : idForm(a, ''),
  );
}

/**
 * @param {HTMLElement} body
 * @param {string} a
 * @param {string} b
 * @param {Comparison} comparison
 * @returns {() => void} Renders the view selected in the URL
 */
function draw(body, a, b, comparison) {
  const isBaseline = b === BASELINE;
  const options = {
    usual: isBaseline,
    names: { a: 'This trace', b: isBaseline ? 'Baseline' : 'Other trace' },
    colors: colorIndexes(comparison.steps.map((step) => step.service)),
  };
  const list = make('div', { class: 'scroll' });
  const difference = comparison.a.duration - comparison.b.duration;
  const views = make(
    'nav',
    { class: 'tabs', 'aria-label': 'Comparison views' },
    VIEWS.map(([view = '', title]) => make('button', { type: 'button', 'data-view': view, onclick: () => setParams({ view }) }, title)),
  );
  const show = () => {
    for (const tab of views.children) {
      if (tab.getAttribute('data-view') === getParam('view')) tab.setAttribute('aria-current', 'true');
      else tab.removeAttribute('aria-current');
    }
    setChildren(
      list,
      getParam('view') === 'attributes'
        ? valueTable(comparison, options)
        : stepTable(comparison, { ...options, tree: getParam('view') === 'tree' }),
    );
  };
  setChildren(
    body,
    make(
      'header',
      { class: 'sides' },
      traceSummary(options.names.a, comparison.a),
      isBaseline ? baselineSummary(comparison) : traceSummary(options.names.b, comparison.b),
      make(
        'p',
        { class: 'compared-sum' },
        make('b', { class: difference > comparison.b.duration / 2 ? 'warning' : null }, duration(Math.abs(difference))),
        difference >= 0 ? ' slower' : ' faster',
        !isBaseline &&
          make('button', { type: 'button', class: 'act', onclick: () => navigate(pageUrl('compare', { a: b, b: a })) }, 'Swap'),
      ),
    ),
    topDifferenceCards(comparison, options),
    make(
      'div',
      { class: 'line' },
      views,
      make('span', { class: 'push second small' }, isBaseline ? 'Baseline calls and durations are medians.' : ''),
    ),
    list,
  );
  show();
  return show;
}

/** @param {string} title @param {TraceSummary} trace */
function traceSummary(title, trace) {
  return make(
    'a',
    { class: 'compared', href: pageUrl(`trace/${trace.trace_id}`) },
    make('span', { class: 'second small' }, title),
    operationLabel(trace.service, trace.name, { bold: true }),
    traceStats(trace, `  ·  ${formatDateTime(BigInt(trace.start))}`),
  );
}

/** @param {Comparison} found */
function baselineSummary({ b, others }) {
  return make(
    'div',
    { class: 'compared' },
    make('span', { class: 'second small' }, 'Baseline'),
    make('span', { class: 'cut' }, `Median of ${pluralize(others, 'trace')} from the preceding hour`),
    traceStats(b),
  );
}

/** @param {TraceSummary} trace @param {string} [suffix] */
const traceStats = (trace, suffix = '') =>
  make(
    'span',
    {},
    make('b', {}, duration(trace.duration)),
    make('span', { class: 'second' }, `  ·  ${pluralize(trace.spans, 'span')}${suffix}`),
  );

/** @param {string} a @param {string} b */
function idForm(a, b) {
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
        const formData = new FormData(/** @type {HTMLFormElement} */ (event.target));
        const id = (/** @type {string} */ name) => String(formData.get(name)).trim().toLowerCase().replaceAll('-', '');
        setParams({ a: id('a'), b: id('b') || BASELINE });
      },
    },
    field('a', 'this trace', a),
    field('b', 'another trace, or “usual”', b || BASELINE),
    make('button', { class: 'button' }, 'Compare'),
  );
}
