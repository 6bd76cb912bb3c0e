// Fetches the calls between services, for the time range and the period before it.

import { fetchJson } from '../shared/api.js';
import { previousPeriod, rangeParams } from '../shared/time.js';

/** @typedef {import('./types.js').Call} Call */
/** @typedef {Omit<Call, 'caller' | 'callee' | 'before'> & { client: string, server: string }} Row */

/** The server merges a service's least called addresses under the name `*`. */
export const OTHER_ADDRESSES = 'other addresses';

/**
 * The API request, also used by "Copy query".
 * @param {{ service: string, depth: number }} request
 * @returns {import('../shared/copy_query.js').ApiRequest}
 */
export const callsRequest = ({ service, depth }) => ({ path: 'logsql/calls', params: service ? { service, depth } : {} });

/**
 * @param {{ query: string, range: import('../shared/time.js').TimeRange, service: string, depth: number }} request
 *   `query`: only calls whose callee span matches
 * @param {AbortSignal} signal
 * @returns {Promise<{ calls: Call[], partial: boolean }>}
 */
export async function fetchCalls({ query, range, service, depth }, signal) {
  const { path, params } = callsRequest({ service, depth });
  const fetchRange = (/** @type {{ from: bigint, to: bigint }} */ period) =>
    fetchJson(path, { query, ...rangeParams(period), ...params }, { signal, post: true });
  const [now, before] = await Promise.all([fetchRange(range), fetchRange(previousPeriod(range))]);
  const key = (/** @type {Row} */ row) => JSON.stringify([row.client, row.server, row.connection]);
  const previous = new Map(/** @type {Row[]} */ (before.value.calls).map((row) => [key(row), row]));
  const rows = /** @type {Row[]} */ (now.value.calls).filter((row) => !namesItselfAsPeer(row));
  const calls = rows.map((row) => {
    const { client: caller, server, ...numbers } = row;
    const callee = server === '*' && row.connection === 'to_outside' ? OTHER_ADDRESSES : server;
    return { ...numbers, caller, callee, before: previous.get(key(row)) ?? null };
  });
  return { calls, partial: now.partial };
}

/**
 * Some clients record their calls under the callee's service name, with that name as the peer too. The caller's edge has these calls.
 * @param {Row} row
 */
const namesItselfAsPeer = ({ client, server, calls, unanswered }) =>
  client === server && unanswered?.address === server && unanswered.calls >= calls;
