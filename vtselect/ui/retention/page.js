// The Retention page: which partitions are full, downsampled or in object storage, by which rules, and at what cost. It is read-only:
// changes are made with vtctl.

import { fetchJson } from '../shared/api.js';
import { setChildren, make } from '../shared/dom.js';
import { count, pluralize } from '../shared/format.js';
import { AsyncPanel } from '../shared/panel.js';
import { onTimeZoneChange } from '../shared/settings.js';
import { numericColumns, table } from '../shared/table.js';
import { fromMs, formatDateTime, formatZone } from '../shared/time.js';
import { formatMoney, formatSize } from '../usage/format.js';
import { STORAGE_LABELS } from './kinds.js';

/** @typedef {import('./types.js').RetentionOverview} RetentionOverview */
/** @typedef {import('./types.js').DailyPartition} DailyPartition */
/** @typedef {import('./types.js').StorageUsage} StorageUsage */

/** @param {HTMLElement} root @param {import('../shared/types.js').PageContext} page */
export function open(root, { signal }) {
  document.title = 'Retention';
  const panel = new AsyncPanel(make('div', {}), signal);
  setChildren(root, make('div', { class: 'line retention-head' }, make('h1', {}, 'Retention')), panel.element);
  const read = async (/** @type {AbortSignal} */ requestSignal) =>
    /** @type {RetentionOverview} */ ((await fetchJson('retention', {}, { signal: requestSignal })).value);
  const show = () => void panel.show(read, (overview, body) => draw(body, overview));
  show();
  onTimeZoneChange(show, signal);
}

/** @param {HTMLElement} body @param {RetentionOverview} overview */
function draw(body, overview) {
  const { kinds, total, currency, days, rules, silent, warnings } = overview;
  const problems = [
    ...silent.map((node) => `${node} is not responding: its data is missing from this page.`),
    ...warnings.map(({ text, runbook }) => `${text.charAt(0).toUpperCase()}${text.slice(1)}. See ${runbook} in docs/runbooks.md.`),
  ];
  setChildren(
    body,
    problems.map((text) => make('p', { class: 'retention-text warning' }, text)),
    make(
      'dl',
      { class: 'retention-kinds' },
      kinds.map((kind) => figure(STORAGE_LABELS[kind.kept], kind.days, kind, currency)),
      kinds.length !== 1 && figure('All', days.length, total, currency),
    ),
    make('p', { class: 'retention-text' }, describePolicy(overview)),
    rules && make('details', { class: 'retention-text' }, make('summary', {}, 'Rules file'), make('pre', {}, rules.text)),
    days.length > 0 &&
      make('div', { class: 'scroll retention-days', tabindex: '0', role: 'region', 'aria-label': 'Partitions' }, partitionTable(overview)),
    make('p', { class: 'retention-text second small' }, footnote(overview)),
  );
}

/** @param {string} name @param {number} days @param {StorageUsage} usage @param {string} currency */
function figure(name, days, usage, currency) {
  const cost = usage.monthly_cost === null ? '' : `, ${formatMoney(usage.monthly_cost)} ${currency} per month`;
  return make(
    'div',
    {},
    make('dt', {}, name),
    make('dd', { class: 'value' }, pluralize(days, 'day')),
    make('dd', { class: 'second small' }, `${formatSize(usage.disk_bytes + usage.bucket_bytes)}${cost}`),
  );
}

/** @param {RetentionOverview} overview */
function describePolicy({ rules, bucket, closed_before: closed }) {
  const matchingText = rules?.names.length ? `Traces that match a rule are kept (${rules.names.join(', ')}). ` : '';
  const rest = rules?.one_in ? `1 in ${count(rules.one_in)} of the other traces is kept.` : 'All other traces are deleted.';
  return [
    rules
      ? `Daily partitions are downsampled ${pluralize(rules.full_days, 'day')} after they end. ${matchingText}${rest}`
      : 'There are no retention rules, so nothing is downsampled. "vtctl downsampling try" estimates what rules would save.',
    bucket && `Partitions move to object storage ${pluralize(bucket.after_days, 'day')} after they end (${bucket.url}).`,
    closed && `Partitions before ${closed} are read-only, and reject spans until "vtctl reopen".`,
  ]
    .filter(Boolean)
    .join(' ');
}

/** @param {RetentionOverview} overview */
function partitionTable({ days, bucket, currency }) {
  const hasCosts = days.some((day) => day.monthly_cost !== null);
  const numberCell = (/** @type {string} */ text) => make('td', { class: 'n' }, text);
  const bytes = (/** @type {number} */ stored) => numberCell(stored > 0 ? formatSize(stored) : '–');
  const row = (/** @type {DailyPartition} */ day) =>
    make(
      'tr',
      {},
      make('td', {}, day.day),
      make('td', {}, STORAGE_LABELS[day.kept]),
      numberCell(count(day.spans)),
      bytes(day.disk_bytes),
      bucket && bytes(day.bucket_bytes),
      hasCosts && numberCell(day.monthly_cost === null ? '–' : formatMoney(day.monthly_cost)),
      make('td', { class: 'second note-cell' }, note(day)),
    );
  const sizes = ['Spans', 'On disk', ...(bucket ? ['In object storage'] : []), ...(hasCosts ? [`${currency} per month`] : [])];
  return table(null, ['Partition (UTC day)', 'State', ...numericColumns(...sizes), ['Note', 'note-cell']], days.map(row));
}

/** @param {DailyPartition} day */
function note({ spans_before: before, undo_until: until, note: next }) {
  const end = until === null ? null : fromMs(until * 1000);
  return [
    before !== null && `downsampled from ${pluralize(before, 'span')}`,
    end && `can be undone until ${formatDateTime(end)} ${formatZone(end)}`,
    next,
  ]
    .filter(Boolean)
    .join(', ');
}

/** @param {RetentionOverview} overview */
function footnote({ days, total }) {
  return [
    'Covers all tenants. Disk sizes include all replicas.',
    days.some((day) => day.undo_until !== null) &&
      'A downsampled partition frees its space once "vtctl downsampling undo DAY" can no longer restore it.',
    total.monthly_cost === null && 'To show costs, set --usage.gigabytePrice, and --usage.bucketGigabytePrice for object storage.',
  ]
    .filter(Boolean)
    .join(' ');
}
