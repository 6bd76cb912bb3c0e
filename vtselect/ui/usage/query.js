// The usage query in the URL, and the requests for it.

import { serverInfo } from '../shared/about.js';
import { getParam, pageUrl, encodeList, decodeList } from '../shared/address.js';
import { fetchJson } from '../shared/api.js';

/** @typedef {import('./types.js').UsageReport} UsageReport */
/** @typedef {{ by: string, where: string[], days: number }} UsageQuery `days` is 0 for all stored data */

export const HOUR = 3600;
const DAY = 24 * HOUR;

/** Up to this many days are charted by the hour. */
const MAX_HOURLY_DAYS = 3;
/** Maximum number of days in the chart. */
const MAX_DAYS = 400;

/** @returns {UsageQuery} */
export function currentQuery() {
  const by = getParam('by') || 'service';
  const days = Math.min(Math.max(Math.trunc(Number(getParam('days'))) || 0, 0), MAX_DAYS);
  return { by, where: by === 'tenant' ? [] : decodeList(getParam('where')), days };
}

/** The URL of the current query with some changes. @param {Partial<UsageQuery>} changes @param {string} [tenant] */
export function usageUrl(changes, tenant) {
  const { by, where, days } = { ...currentQuery(), ...changes };
  const params = { by: by === 'service' ? null : by, where: by === 'tenant' ? null : encodeList(where), days: days ? String(days) : null };
  return pageUrl('usage', tenant ? { ...params, tenant } : params);
}

/** Start of the last `days` UTC days including today, in seconds. @param {number} days */
const periodStart = (days) => (Math.floor(Date.now() / 1000 / DAY) + 1 - days) * DAY;

/** @param {UsageQuery} query @param {import('../shared/api.js').Params} params @param {AbortSignal} signal @returns {Promise<UsageReport>} */
async function fetchReport({ by, where }, params, signal) {
  return (await fetchJson('usage', { by, where, ...params }, { signal })).value;
}

/** @param {UsageQuery} query @param {AbortSignal} signal */
export const fetchTotals = (query, signal) => fetchReport(query, { start: query.days ? periodStart(query.days) : null }, signal);

/**
 * Fetches the bytes per day or hour, starting at the first step with data.
 * @param {UsageQuery} query
 * @param {AbortSignal} signal
 * @returns {Promise<import('./types.js').UsageSeries | null>}
 */
export async function fetchSeries(query, signal) {
  // A tenant may have a longer retention than the default.
  const retentionDays = Math.ceil(((await serverInfo()).retention_ns ?? 0) / 1e9 / DAY) + 1;
  const days = query.days || Math.min(Math.max(retentionDays, 100), MAX_DAYS);
  const fetchSteps = async (/** @type {number} */ start, /** @type {number} */ step) =>
    toSeries(await fetchReport(query, { start, step, limit: 20 }, signal), step);
  const daily = await fetchSteps(periodStart(days), DAY);
  return daily && daily.total.length <= MAX_HOURLY_DAYS && query.by !== 'tenant' ? fetchSteps(daily.start, HOUR) : daily;
}

/** @param {UsageReport} found @param {number} step @returns {import('./types.js').UsageSeries | null} */
function toSeries(found, step) {
  const total = found.total.steps?.bytes ?? [];
  const first = total.findIndex((bytes) => bytes > 0);
  const start = found.times[first];
  if (start === undefined) return null;
  return { start, step, total: total.slice(first), rows: found.rows.map((row) => ({ row, bytes: row.steps?.bytes.slice(first) ?? [] })) };
}
