// Retention: which days are whole, thinned or in the bucket, by which rules, and what they cost. It changes nothing: orders are given with vtctl.

import { json } from '../shared/api.js';
import { fill, make } from '../shared/dom.js';
import { count, counted } from '../shared/format.js';
import { Part } from '../shared/part.js';
import { onClock } from '../shared/settings.js';
import { numeric, table } from '../shared/table.js';
import { fromMs, when, zone } from '../shared/time.js';
import { money, size } from '../usage/words.js';
import { KINDS } from './kinds.js';

/** @typedef {import('./types.js').Overview} Overview */
/** @typedef {import('./types.js').Day} Day */
/** @typedef {import('./types.js').Size} Size */

/** @param {HTMLElement} root @param {import('../shared/types.js').Page} page */
export function open(root, { signal }) {
  document.title = 'Retention';
  const part = new Part(make('div', {}), signal);
  fill(root, make('div', { class: 'line retention-head' }, make('h1', {}, 'Retention')), part.element);
  const read = async (/** @type {AbortSignal} */ stop) => /** @type {Overview} */ ((await json('retention', {}, { signal: stop })).value);
  const show = () => void part.show(read, (overview, body) => draw(body, overview));
  show();
  onClock(show, signal);
}

/** @param {HTMLElement} body @param {Overview} overview */
function draw(body, overview) {
  const { kinds, total, currency, days, rules, silent, warnings } = overview;
  const troubles = [
    ...silent.map((node) => `${node} is not responding: its data is missing from this page.`),
    ...warnings.map(({ text, runbook }) => `${text.charAt(0).toUpperCase()}${text.slice(1)}. See ${runbook} in docs/runbooks.md.`),
  ];
  fill(
    body,
    troubles.map((text) => make('p', { class: 'retention-text warning' }, text)),
    make(
      'dl',
      { class: 'retention-kinds' },
      kinds.map((kind) => figure(KINDS[kind.kept], kind.days, kind, currency)),
      kinds.length !== 1 && figure('All', days.length, total, currency),
    ),
    make('p', { class: 'retention-text' }, policy(overview)),
    rules && make('details', { class: 'retention-text' }, make('summary', {}, 'Rules file'), make('pre', {}, rules.text)),
    days.length > 0 &&
      make('div', { class: 'scroll retention-days', tabindex: '0', role: 'region', 'aria-label': 'Partitions' }, dayTable(overview)),
    make('p', { class: 'retention-text second small' }, footnote(overview)),
  );
}

/** @param {string} name @param {number} days @param {Size} of @param {string} currency */
function figure(name, days, of, currency) {
  const cost = of.monthly_cost === null ? '' : `, ${money(of.monthly_cost)} ${currency} per month`;
  return make(
    'div',
    {},
    make('dt', {}, name),
    make('dd', { class: 'value' }, counted(days, 'day')),
    make('dd', { class: 'second small' }, `${size(of.disk_bytes + of.bucket_bytes)}${cost}`),
  );
}

/** @param {Overview} overview */
function policy({ rules, bucket, closed_before: closed }) {
  const found = rules?.names.length ? `Traces that match a rule are kept (${rules.names.join(', ')}). ` : '';
  const rest = rules?.one_in ? `1 in ${count(rules.one_in)} of the other traces is kept.` : 'All other traces are deleted.';
  return [
    rules
      ? `Daily partitions are downsampled ${counted(rules.full_days, 'day')} after they end. ${found}${rest}`
      : 'There are no retention rules, so nothing is downsampled. "vtctl downsampling try" estimates what rules would save.',
    bucket && `Partitions move to object storage ${counted(bucket.after_days, 'day')} after they end (${bucket.url}).`,
    closed && `Partitions before ${closed} are read-only.`,
  ]
    .filter(Boolean)
    .join(' ');
}

/** @param {Overview} overview */
function dayTable({ days, bucket, currency }) {
  const hasCosts = days.some((day) => day.monthly_cost !== null);
  const n = (/** @type {string} */ text) => make('td', { class: 'n' }, text);
  const bytes = (/** @type {number} */ stored) => n(stored > 0 ? size(stored) : '–');
  const row = (/** @type {Day} */ day) =>
    make(
      'tr',
      {},
      make('td', {}, day.day),
      make('td', {}, KINDS[day.kept]),
      n(count(day.spans)),
      bytes(day.disk_bytes),
      bucket && bytes(day.bucket_bytes),
      hasCosts && n(day.monthly_cost === null ? '–' : money(day.monthly_cost)),
      make('td', { class: 'second note-cell' }, note(day)),
    );
  const sizes = ['Spans', 'On disk', ...(bucket ? ['In object storage'] : []), ...(hasCosts ? [`${currency} per month`] : [])];
  return table(null, ['Partition (UTC day)', 'State', ...numeric(...sizes), ['Note', 'note-cell']], days.map(row));
}

/** @param {Day} day */
function note({ spans_before: before, undo_until: until, note: next }) {
  const end = until === null ? null : fromMs(until * 1000);
  return [before !== null && `downsampled from ${counted(before, 'span')}`, end && `can be undone until ${when(end)} ${zone(end)}`, next]
    .filter(Boolean)
    .join(', ');
}

/** @param {Overview} overview */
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
