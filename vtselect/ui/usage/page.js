// The Usage page: storage usage and cost by service, attribute or tenant. Each row links to a drill-down.

import { serverInfo } from '../shared/about.js';
import { getParam, navigate, pagePath, onUrlChange, selectedTenants } from '../shared/address.js';
import { colorIndex } from '../shared/color.js';
import { setChildren, icon, make } from '../shared/dom.js';
import { pluralize } from '../shared/format.js';
import { notice } from '../shared/notice.js';
import { AsyncPanel } from '../shared/panel.js';
import { bindRowKeys } from '../shared/rows.js';
import { onTimeZoneChange } from '../shared/settings.js';
import { usageChart } from './chart.js';
import { fetchSeries, usageUrl, currentQuery, fetchTotals } from './query.js';
import { quotaSection } from './quota.js';
import { diskTable, usageTable } from './tables.js';
import { rowId, formatMoney, formatSize } from './format.js';

/** @typedef {import('./types.js').UsageReport} UsageReport */
/** @typedef {import('./query.js').UsageQuery} UsageQuery */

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

/** Number of the largest rows that get a color in the chart. */
const COLORED_ROWS = 6;

/** @param {HTMLElement} root @param {import('../shared/types.js').PageContext} page */
export function open(root, { signal }) {
  document.title = 'Usage';
  const [head, choices, conditions] = [
    make('div', { class: 'line usage-head' }),
    make('div', { class: 'line usage-by' }),
    make('div', { class: 'tab-line' }),
  ];
  const panel = new AsyncPanel(make('div', {}), signal);
  setChildren(root, scopeNote(), head, choices, conditions, panel.element);
  bindRowKeys(root, 'a.whole', signal);
  const tenant = getParam('tenant');
  const show = () => {
    // The top bar reloads the page when the tenant changes.
    if (pagePath() !== 'usage' || getParam('tenant') !== tenant) return;
    const query = currentQuery();
    setChildren(head, make('h1', {}, 'Usage'), make('span', { class: 'push' }), periods(query));
    setChildren(choices, tabs(query), attributeField(query));
    setChildren(
      conditions,
      query.where.map((condition) => chip(condition, query)),
    );
    const load = async (/** @type {AbortSignal} */ requestSignal) => {
      const [report, overTime, quota] = await Promise.all([
        fetchTotals(query, requestSignal),
        fetchSeries(query, requestSignal),
        quotaSection(requestSignal),
      ]);
      return { report, overTime, quota, partial: report.partial };
    };
    void panel.show(load, ({ report, overTime, quota }, body) => setChildren(body, quota, reportView(report, overTime, query)));
  };
  show();
  onUrlChange(show, signal);
  onTimeZoneChange(show, signal);
}

/** Says so if the top bar selects more than the report covers. */
function scopeNote() {
  const note = make('p', { class: 'note warning', hidden: true });
  const [first, ...others] = selectedTenants();
  void serverInfo().then(({ members }) => {
    setChildren(
      note,
      others.length > 0 && `Usage covers one tenant at a time. This is tenant ${first}. `,
      members.length > 0 && 'Only the storage of this deployment is counted, not that of other members.',
    );
    note.hidden = !note.textContent;
  });
  return note;
}

/** @param {UsageQuery} query */
function periods(query) {
  const links = PERIODS.map(([days, text]) =>
    make('a', { href: usageUrl({ days }), 'aria-current': days === query.days ? 'true' : null }, text),
  );
  return make('nav', { class: 'tabs', 'aria-label': 'Days, in UTC' }, links);
}

/** @param {UsageQuery} query */
function tabs(query) {
  const links = TABS.map(([by, text]) => make('a', { href: usageUrl({ by }), 'aria-current': by === query.by ? 'true' : null }, text));
  return make('nav', { class: 'tabs', 'aria-label': 'Usage by' }, links);
}

/** @param {UsageQuery} query */
function attributeField(query) {
  const value = TABS.some(([by]) => by === query.by) ? '' : query.by;
  const input = make('input', { 'aria-label': 'Group by attribute value', placeholder: 'By an attribute, such as team', value });
  const onsubmit = (/** @type {Event} */ event) => {
    event.preventDefault();
    const name = input.value.trim();
    // An attribute may have the same name as a tab.
    navigate(usageUrl({ by: name === 'tenant' || name === 'key' ? `.${name}` : name || 'service' }));
  };
  return make('form', { class: 'field', onsubmit }, input);
}

/** @param {string} condition `NAME=VALUE` @param {UsageQuery} query */
function chip(condition, { where }) {
  const [name = '', ...rest] = condition.split('=');
  const href = usageUrl({ where: where.filter((other) => other !== condition) });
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

/** @param {UsageReport} report @param {import('./types.js').UsageSeries | null} overTime @param {UsageQuery} query */
function reportView(report, overTime, query) {
  const { total, disk, price } = report;
  const colored = report.rows.filter(({ bytes }) => bytes > 0).slice(0, COLORED_ROWS);
  const colors = new Map(colored.map((row, index) => [rowId(row), `s${query.by === 'service' ? colorIndex(row.value) : index}`]));
  const diskSection = disk && [
    make('h2', { class: 'usage-title' }, 'Total disk usage'),
    make('div', { class: 'scroll' }, diskTable(disk, price)),
  ];
  if (total.bytes === 0 && !total.spans) {
    const reason = 'The size of new spans appears here once they are written to a block, which takes a few minutes.';
    return [notice('No matching data is stored', make('p', {}, reason)), ...(diskSection ?? [])];
  }
  return [
    summary(report),
    overTime && make('div', { class: 'usage-chart' }, usageChart(overTime, colors)),
    make('div', { class: 'scroll' }, usageTable(report, query, colors)),
    make('p', { class: 'usage-foot second small' }, footnote(report)),
    ...(diskSection ?? []),
  ];
}

/** @param {UsageReport} report */
function summary({ total, price }) {
  const spansInWal = total.spans_in_log ?? 0;
  return make(
    'p',
    { class: 'usage-sum' },
    make('b', {}, formatSize(total.bytes)),
    total.spans !== null && make('span', {}, pluralize(total.spans, 'span')),
    price && total.monthly_cost !== null && make('span', {}, `${formatMoney(total.monthly_cost)} ${price.currency} per month`),
    spansInWal > 0 && make('span', { class: 'second' }, `${pluralize(spansInWal, 'span')} only in the WAL, not yet counted in bytes`),
  );
}

/** @param {UsageReport} report */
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
