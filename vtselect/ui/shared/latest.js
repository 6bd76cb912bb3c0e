// The empty state for a time range without data: the time of the latest span, other tenants with spans, or how to send the first one.

import { serverInfo } from './about.js';
import { selectedMembers, selectedTenants, setParams } from './address.js';
import { fetchJson, queryRows } from './api.js';
import { make } from './dom.js';
import { button } from './notice.js';
import { toIso, parseTime, rangeParams, formatDateTime } from './time.js';

/** @typedef {{ first: bigint, last: bigint }} MatchTimes */

const SECOND = 1_000_000_000n;

/**
 * The times of the first and the last matching span, or null if there is none.
 * @param {string} filter LogsQL @param {import('./api.js').Params} params @param {AbortSignal} signal
 * @returns {Promise<MatchTimes | null>}
 */
export async function matchTimes(filter, params, signal) {
  const {
    rows: [row],
  } = await queryRows(`${filter} | stats min(_time) first, max(_time) last`, params, { signal, auxiliary: true });
  const [first, last] = [parseTime(row?.first ?? ''), parseTime(row?.last ?? '')];
  return first === null || last === null ? null : { first, last };
}

/** The URL parameters that extend the range to all matches. @param {MatchTimes} times @param {import('./time.js').TimeRange} range */
export function rangeIncluding({ first, last }, { from, to }) {
  return { range: null, from: toIso(first < from ? first - SECOND : from), to: toIso(last < to ? to : last + SECOND) };
}

/** @param {string} filter LogsQL @param {AbortSignal} signal */
export async function latestSpanHint(filter, signal) {
  const last = (await matchTimes(filter, {}, signal))?.last;
  if (last !== undefined) {
    const rangeParams = { range: null, from: toIso(last - 3600n * SECOND), to: toIso(last + SECOND) };
    return make(
      'p',
      { class: 'row' },
      `The latest match is from ${formatDateTime(last)}.`,
      button('Jump to that time', () => setParams(rangeParams)),
    );
  }
  const {
    rows: [any],
  } = await queryRows('* | limit 1 | fields _time', {}, { signal, auxiliary: true, allEnvironments: true });
  return any ? make('p', {}, 'No stored span matches this filter.') : emptyTenantHint(signal);
}

/**
 * Like `latestSpanHint`, but empty if the range has matching spans.
 * @param {string} filter LogsQL
 * @param {import('./time.js').TimeRange} range
 * @param {AbortSignal} signal
 */
export async function hintIfRangeEmpty(filter, range, signal) {
  const inRange = await queryRows(`${filter} | limit 1 | fields _time`, rangeParams(range), { signal, auxiliary: true });
  return inRange.rows.length ? [] : [await latestSpanHint(filter, signal)].flat();
}

/** The maximum number of other tenants to offer, largest first. */
const MAX_OFFERED_TENANTS = 10;

/** The hint for a tenant without any spans. @param {AbortSignal} signal */
async function emptyTenantHint(signal) {
  if (selectedMembers().length > 0) return make('p', {}, 'The selected members have no spans.');
  if (selectedTenants().length > 1) return make('p', {}, 'The selected tenants have no spans.');
  const info = await serverInfo();
  const others = await otherTenantsWithSpans(info.tenant, signal);
  if (others.length === 0) return setupInstructions('No spans are stored yet. Configure an application to send them:', info);
  const buttons = others.map(({ value, name }) => button(name ? `${name} (${value})` : value, () => setParams({ tenant: value })));
  return [
    make('p', {}, `Tenant ${info.tenant} has no spans. These tenants do:`),
    make('p', { class: 'row' }, buttons),
    ...setupInstructions(`To send spans to tenant ${info.tenant}, configure an application:`, info),
  ];
}

/**
 * The usage report lists only the tenants that the user may read. If it fails, no tenant is offered.
 * @param {string} current
 * @param {AbortSignal} signal
 */
async function otherTenantsWithSpans(current, signal) {
  const response = await fetchJson('usage', { by: 'tenant' }, { signal, auxiliary: true }).catch(() => null);
  signal.throwIfAborted();
  /** @type {import('../usage/types.js').Row[]} */
  const rows = response?.value.rows ?? [];
  return rows.filter((row) => row.value !== current && (row.spans || row.bytes)).slice(0, MAX_OFFERED_TENANTS);
}

/** @param {string} introduction @param {import('./types.js').ServerInfo} info */
function setupInstructions(introduction, { tenant, user, accepts_spans: acceptsSpans }) {
  const [account, project] = tenant.split(':');
  const headers = [
    user !== null && 'authorization=Bearer%20TOKEN',
    tenant !== '' && tenant !== '0:0' && `AccountID=${account},ProjectID=${project}`,
  ].filter(Boolean);
  const variables = [
    `OTEL_EXPORTER_OTLP_ENDPOINT=${acceptsSpans ? location.origin : 'http://VTINSERT_HOST:10481'}`,
    'OTEL_EXPORTER_OTLP_PROTOCOL=http/protobuf',
    ...(headers.length ? [`OTEL_EXPORTER_OTLP_HEADERS=${headers.join(',')}`] : []),
    'OTEL_SERVICE_NAME=shop',
  ];
  return [
    make('p', {}, introduction),
    make('pre', { class: 'mono' }, variables.map((variable) => `export ${variable}`).join('\n')),
    ...(acceptsSpans ? [] : [make('p', {}, 'Replace VTINSERT_HOST with the address of vtinsert. This server only answers queries.')]),
  ];
}
