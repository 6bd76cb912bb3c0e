// The rows of usage with their total, and the parts of the disks.

import { make } from '../shared/dom.js';
import { count, duration, share } from '../shared/format.js';
import { table } from '../shared/table.js';
import { linkTo } from './question.js';
import { DISK_PARTS, idOf, money, nameOf, size } from './words.js';

/** @typedef {import('./types.js').Report} Report */
/** @typedef {import('./types.js').Row} Row */
/** @typedef {import('./question.js').Question} Question */
/** @typedef {import('../shared/dom.js').Child} Child */
/** @typedef {import('../shared/table.js').Column} Column */

const TITLES = /** @type {Record<string, string>} */ ({ service: 'Service', key: 'Attribute', operation: 'Operation', tenant: 'Tenant' });

/** @param {Report} report @param {Question} asked @param {Map<string, string>} colours */
export function usageTable({ rows, others, total, price }, asked, colours) {
  const hasSpans = total.spans !== null;
  const largest = rows[0]?.bytes ?? 0;
  /** @param {Child | Child[]} name @param {import('./types.js').Figures} of @param {boolean} hasBar */
  const line = (name, of, hasBar) => {
    const written = (of.spans ?? 0) - (of.spans_in_log ?? 0);
    return make(
      'tr',
      {},
      make('td', { class: 'name' }, name),
      sized(of, total.bytes, hasBar ? largest : 0),
      hasSpans && [
        make('td', { class: 'n' }, count(of.spans ?? 0)),
        make('td', { class: 'n wide' }, written > 0 ? size(of.bytes / written) : '–'),
        make('td', { class: 'n wide' }, of.query_cpu_seconds ? duration(of.query_cpu_seconds * 1e9) : '–'),
      ],
    );
  };
  /** @type {Column[]} */
  const ofSpans = [
    ['Spans', 'n'],
    ['Per span', 'n wide'],
    ['Query CPU', 'n wide'],
  ];
  return table(
    'usage-table',
    [TITLES[asked.by] ?? asked.by, ...sizeColumns(price), ...(hasSpans ? ofSpans : [])],
    [
      ...rows.map((row) => line(named(row, asked, colours), row, true)),
      ...(others ? [line(make('span', { class: 'second' }, `${count(others.rows)} more`), others, false)] : []),
      line(make('b', {}, 'Total'), total, false),
    ],
  );
}

/** @param {import('./types.js').Disk} disk @param {Report['price']} price */
export function diskTable(disk, price) {
  const largest = Math.max(...disk.parts.map(({ bytes }) => bytes));
  const rows = disk.parts.map((part) => {
    const [name, meaning] = DISK_PARTS[part.part] ?? [part.part, ''];
    const cell = make('td', { class: 'name' }, name, make('span', { class: 'second small wide' }, meaning));
    return make('tr', {}, cell, sized(part, disk.bytes, largest));
  });
  const total = make('tr', {}, make('td', { class: 'name' }, make('b', {}, 'Total')), sized(disk, disk.bytes, 0));
  return table('usage-table', ['Component', ...sizeColumns(price)], [...rows, total]);
}

/** @param {Report['price']} price @returns {Column[]} */
const sizeColumns = (price) => [
  make('th', { class: 'bar-cell wide' }, make('span', { class: 'unseen' }, 'Compared with the largest')),
  ['Share', 'n'],
  ['Stored', 'n'],
  ...(price ? [[`${price.currency} per month`, 'n']] : []),
];

/** @param {{ bytes: number, monthly_cost: number | null }} of @param {number} all @param {number} largest 0 for a row without a bar */
function sized({ bytes, monthly_cost }, all, largest) {
  const bar = largest > 0 && bytes > 0 && make('span', { class: 'length', style: { width: `${(bytes / largest) * 100}%` } });
  return [
    make('td', { class: 'bar-cell wide' }, bar),
    make('td', { class: 'n' }, share(bytes / all)),
    make('td', { class: 'n' }, size(bytes)),
    monthly_cost !== null && make('td', { class: 'n' }, money(monthly_cost)),
  ];
}

/** @param {Row} row @param {Question} asked @param {Map<string, string>} colours */
function named(row, asked, colours) {
  if (!row.value && row.spans === 0) return make('span', { class: 'second' }, 'Unattributed queries');
  const hint = row.name ? row.value : row.level && row.level !== 'span' && `of ${row.level}s`;
  const href = further(row, asked);
  return make(
    href ? 'a' : 'span',
    { class: href && 'whole', href, title: row.value },
    make('span', { class: `mark ${colours.get(idOf(row)) ?? 'rest'}` }),
    make('bdi', { class: row.value ? null : 'second' }, nameOf(row)),
    hint && make('span', { class: 'second small' }, hint),
  );
}

/** The next question about a row: a tenant's services, who sends an attribute, or else what the bytes hold. @param {Row} row @param {Question} asked */
function further({ value }, { by, where }) {
  if (by === 'tenant') return linkTo({ by: 'service', where: [] }, value);
  const has = (/** @type {string} */ name) => where.some((condition) => condition.startsWith(`${name}=`));
  const next = ['key', 'service', 'operation'].find((name) => name !== by && !has(name));
  if (!next || by.includes('=')) return null;
  return linkTo({ by: next, where: has(by) ? where : [...where, `${by}=${value}`] });
}
