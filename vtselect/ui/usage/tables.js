// The usage table with its total, and the table of disk usage by component.

import { make } from '../shared/dom.js';
import { count, duration, formatPercent } from '../shared/format.js';
import { table } from '../shared/table.js';
import { usageUrl } from './query.js';
import { DISK_PARTS, rowId, formatMoney, rowName, formatSize } from './format.js';

/** @typedef {import('./types.js').UsageReport} UsageReport */
/** @typedef {import('./types.js').Row} Row */
/** @typedef {import('./query.js').UsageQuery} UsageQuery */
/** @typedef {import('../shared/dom.js').Child} Child */
/** @typedef {import('../shared/table.js').Column} Column */

const TITLES = /** @type {Record<string, string>} */ ({ service: 'Service', key: 'Attribute', operation: 'Operation', tenant: 'Tenant' });

/** @param {UsageReport} report @param {UsageQuery} query @param {Map<string, string>} colors */
export function usageTable({ rows, others, total, price }, query, colors) {
  const hasSpans = total.spans !== null;
  const largest = rows[0]?.bytes ?? 0;
  /** @param {Child | Child[]} name @param {import('./types.js').UsageFigures} figures @param {boolean} hasBar */
  const tableRow = (name, figures, hasBar) => {
    const written = (figures.spans ?? 0) - (figures.spans_in_log ?? 0);
    return make(
      'tr',
      {},
      make('td', { class: 'name' }, name),
      sizeCells(figures, total.bytes, hasBar ? largest : 0),
      hasSpans && [
        make('td', { class: 'n' }, count(figures.spans ?? 0)),
        make('td', { class: 'n wide' }, written > 0 ? formatSize(figures.bytes / written) : '–'),
        make('td', { class: 'n wide' }, figures.query_cpu_seconds ? duration(figures.query_cpu_seconds * 1e9) : '–'),
      ],
    );
  };
  /** @type {Column[]} */
  const spanColumns = [
    ['Spans', 'n'],
    ['Per span', 'n wide'],
    ['Query CPU', 'n wide'],
  ];
  return table(
    'usage-table',
    [TITLES[query.by] ?? query.by, ...sizeColumns(price), ...(hasSpans ? spanColumns : [])],
    [
      ...rows.map((row) => tableRow(nameCell(row, query, colors), row, true)),
      ...(others ? [tableRow(make('span', { class: 'second' }, `${count(others.rows)} more`), others, false)] : []),
      tableRow(make('b', {}, 'Total'), total, false),
    ],
  );
}

/** @param {import('./types.js').Disk} disk @param {UsageReport['price']} price */
export function diskTable(disk, price) {
  const largest = Math.max(...disk.parts.map(({ bytes }) => bytes));
  const rows = disk.parts.map((part) => {
    const [name, meaning] = DISK_PARTS[part.part] ?? [part.part, ''];
    const cell = make('td', { class: 'name' }, name, make('span', { class: 'second small wide' }, meaning));
    return make('tr', {}, cell, sizeCells(part, disk.bytes, largest));
  });
  const total = make('tr', {}, make('td', { class: 'name' }, make('b', {}, 'Total')), sizeCells(disk, disk.bytes, 0));
  return table('usage-table', ['Component', ...sizeColumns(price)], [...rows, total]);
}

/** @param {UsageReport['price']} price @returns {Column[]} */
const sizeColumns = (price) => [
  make('th', { class: 'bar-cell wide' }, make('span', { class: 'unseen' }, 'Compared with the largest')),
  ['Share', 'n'],
  ['Stored', 'n'],
  ...(price ? [[`${price.currency} per month`, 'n']] : []),
];

/** @param {{ bytes: number, monthly_cost: number | null }} data @param {number} totalBytes @param {number} largest 0 for a row without a bar */
function sizeCells({ bytes, monthly_cost }, totalBytes, largest) {
  const bar = largest > 0 && bytes > 0 && make('span', { class: 'length', style: { width: `${(bytes / largest) * 100}%` } });
  return [
    make('td', { class: 'bar-cell wide' }, bar),
    make('td', { class: 'n' }, formatPercent(bytes / totalBytes)),
    make('td', { class: 'n' }, formatSize(bytes)),
    monthly_cost !== null && make('td', { class: 'n' }, formatMoney(monthly_cost)),
  ];
}

/** @param {Row} row @param {UsageQuery} query @param {Map<string, string>} colors */
function nameCell(row, query, colors) {
  if (!row.value && row.spans === 0) return make('span', { class: 'second' }, 'Unattributed queries');
  const hint = row.name ? row.value : row.level && row.level !== 'span' && `of ${row.level}s`;
  const href = drillDownUrl(row, query);
  return make(
    href ? 'a' : 'span',
    { class: href && 'whole', href, title: row.value },
    make('span', { class: `mark ${colors.get(rowId(row)) ?? 'rest'}` }),
    make('bdi', { class: row.value ? null : 'second' }, rowName(row)),
    hint && make('span', { class: 'second small' }, hint),
  );
}

/**
 * The drill-down URL of a row: the services of a tenant, the senders of an attribute, or else a breakdown of the bytes.
 * @param {Row} row
 * @param {UsageQuery} query
 */
function drillDownUrl({ value }, { by, where }) {
  if (by === 'tenant') return usageUrl({ by: 'service', where: [] }, value);
  const has = (/** @type {string} */ name) => where.some((condition) => condition.startsWith(`${name}=`));
  const next = ['key', 'service', 'operation'].find((name) => name !== by && !has(name));
  if (!next || by.includes('=')) return null;
  return usageUrl({ by: next, where: has(by) ? where : [...where, `${by}=${value}`] });
}
