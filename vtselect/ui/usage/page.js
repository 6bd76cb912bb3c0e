// Usage: who fills the disks, by service, attribute or tenant, and what that costs. A row leads to the next question about it.

import { get, go, path, watch } from '../shared/address.js';
import { place } from '../shared/colour.js';
import { fill, icon, make } from '../shared/dom.js';
import { counted } from '../shared/format.js';
import { notice } from '../shared/notice.js';
import { Part } from '../shared/part.js';
import { walkRows } from '../shared/rows.js';
import { onClock } from '../shared/settings.js';
import { chart } from './chart.js';
import { course, linkTo, question, sums } from './question.js';
import { diskTable, usageTable } from './tables.js';
import { idOf, money, size } from './words.js';

/** @typedef {import('./types.js').Report} Report */
/** @typedef {import('./question.js').Question} Question */

const TABS = /** @type {const} */ ([
  ['service', 'Services'],
  ['key', 'Attributes'],
  ['operation', 'Operations'],
  ['tenant', 'Tenants'],
]);

const PERIODS = /** @type {const} */ ([
  [0, 'All stored'],
  [1, 'Today'],
  [7, '7 days'],
  [30, '30 days'],
]);

/** So many of the largest rows have a colour in the chart. */
const COLOURED = 6;

/** @param {HTMLElement} root @param {import('../shared/types.js').Page} page */
export function open(root, { signal }) {
  document.title = 'Usage';
  const [head, choices, conditions] = [
    make('div', { class: 'line usage-head' }),
    make('div', { class: 'line usage-by' }),
    make('div', { class: 'tab-line' }),
  ];
  const part = new Part(make('div', {}), signal);
  fill(root, head, choices, conditions, part.element);
  walkRows(root, 'a.whole', signal);
  const tenant = get('tenant');
  const show = () => {
    // The frame loads all anew for another tenant.
    if (path() !== 'usage' || get('tenant') !== tenant) return;
    const asked = question();
    fill(head, make('h1', {}, 'Usage'), make('span', { class: 'push' }), periods(asked));
    fill(choices, tabs(asked), attributeField(asked));
    fill(
      conditions,
      asked.where.map((condition) => chip(condition, asked)),
    );
    const ask = async (/** @type {AbortSignal} */ stop) => {
      const [report, overTime] = await Promise.all([sums(asked, stop), course(asked, stop)]);
      return { report, overTime, partial: report.partial };
    };
    void part.show(ask, ({ report, overTime }, body) => fill(body, answer(report, overTime, asked)));
  };
  show();
  watch(show, signal);
  onClock(show, signal);
}

/** @param {Question} asked */
function periods(asked) {
  const links = PERIODS.map(([days, text]) =>
    make('a', { href: linkTo({ days }), 'aria-current': days === asked.days ? 'true' : null }, text),
  );
  return make('nav', { class: 'tabs', 'aria-label': 'Days, in UTC' }, links);
}

/** @param {Question} asked */
function tabs(asked) {
  const links = TABS.map(([by, text]) => make('a', { href: linkTo({ by }), 'aria-current': by === asked.by ? 'true' : null }, text));
  return make('nav', { class: 'tabs', 'aria-label': 'Usage by' }, links);
}

/** @param {Question} asked */
function attributeField(asked) {
  const value = TABS.some(([by]) => by === asked.by) ? '' : asked.by;
  const input = make('input', { 'aria-label': 'Group by attribute value', placeholder: 'By an attribute, such as team', value });
  const onsubmit = (/** @type {Event} */ event) => {
    event.preventDefault();
    const name = input.value.trim();
    // An attribute may be called as a tab is.
    go(linkTo({ by: name === 'tenant' || name === 'key' ? `.${name}` : name || 'service' }));
  };
  return make('form', { class: 'field', onsubmit }, input);
}

/** @param {string} condition `NAME=VALUE` @param {Question} asked */
function chip(condition, { where }) {
  const [name = '', ...rest] = condition.split('=');
  const href = linkTo({ where: where.filter((other) => other !== condition) });
  return make(
    'span',
    { class: 'chip' },
    make(
      'span',
      {},
      make('span', { class: 'second' }, name === 'key' ? 'attribute' : name),
      make('b', { class: 'cut' }, rest.join('=') || 'no value'),
    ),
    make('a', { href, 'aria-label': `Remove ${condition}` }, icon('close')),
  );
}

/** @param {Report} report @param {import('./types.js').Course | null} overTime @param {Question} asked */
function answer(report, overTime, asked) {
  const { total, disk, price } = report;
  const coloured = report.rows.filter(({ bytes }) => bytes > 0).slice(0, COLOURED);
  const colours = new Map(coloured.map((row, at) => [idOf(row), `s${asked.by === 'service' ? place(row.value) : at}`]));
  const ofDisk = disk && [
    make('h2', { class: 'usage-title' }, 'Total disk usage'),
    make('div', { class: 'scroll' }, diskTable(disk, price)),
  ];
  if (total.bytes === 0 && !total.spans) {
    const why = 'The size of new spans appears here once they are written to a block, which takes a few minutes.';
    return [notice('No matching data is stored', make('p', {}, why)), ...(ofDisk ?? [])];
  }
  return [
    summary(report),
    overTime && make('div', { class: 'usage-chart' }, chart(overTime, colours)),
    make('div', { class: 'scroll' }, usageTable(report, asked, colours)),
    make('p', { class: 'usage-foot second small' }, footnote(report)),
    ...(ofDisk ?? []),
  ];
}

/** @param {Report} report */
function summary({ total, price }) {
  const inLog = total.spans_in_log ?? 0;
  return make(
    'p',
    { class: 'usage-sum' },
    make('b', {}, size(total.bytes)),
    total.spans !== null && make('span', {}, counted(total.spans, 'span')),
    price && total.monthly_cost !== null && make('span', {}, `${money(total.monthly_cost)} ${price.currency} per month`),
    inLog > 0 && make('span', { class: 'second' }, `${counted(inLog, 'span')} only in the WAL, not yet counted in bytes`),
  );
}

/** @param {Report} report */
function footnote({ by, total, price }) {
  const cpu = by !== 'tenant' && 'The CPU time of a query is attributed to the value in its filter, if there is one.';
  return [
    'In a cluster, sizes include all replicas.',
    total.spans !== null && cpu,
    price && `A gigabyte costs ${price.gigabyte_month} ${price.currency} per month.`,
  ]
    .filter(Boolean)
    .join(' ');
}
