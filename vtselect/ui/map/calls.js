// Asks who calls whom, now and in the time before.

import { json } from '../shared/api.js';
import { iso } from '../shared/time.js';

/** @typedef {import('./types.js').Call} Call */
/** @typedef {Omit<Call, 'caller' | 'callee' | 'before'> & { client: string, server: string }} Row */

/** The server joins the addresses that a service calls least, and names them `*`. */
export const OTHER_ADDRESSES = 'other addresses';

/** The question as one takes it along. @param {{ service: string, depth: number }} asked @returns {import('../shared/copy_query.js').Call} */
export const callOf = ({ service, depth }) => ({ path: 'logsql/calls', params: service ? { service, depth } : {} });

/**
 * @param {{ query: string, range: import('../shared/time.js').Range, service: string, depth: number }} asked `query`: only calls whose called span matches
 * @param {AbortSignal} signal
 * @returns {Promise<{ calls: Call[], partial: boolean }>}
 */
export async function callsOf({ query, range, service, depth }, signal) {
  const { path, params } = callOf({ service, depth });
  const ask = (/** @type {bigint} */ from, /** @type {bigint} */ to) =>
    json(path, { query, start: iso(from), end: iso(to), ...params }, { signal, post: true });
  const [now, before] = await Promise.all([ask(range.from, range.to), ask(range.from - (range.to - range.from), range.from)]);
  const key = (/** @type {Row} */ row) => JSON.stringify([row.client, row.server, row.connection]);
  const old = new Map(/** @type {Row[]} */ (before.value.calls).map((row) => [key(row), row]));
  const calls = /** @type {Row[]} */ (now.value.calls).map((row) => {
    const { client: caller, server, ...numbers } = row;
    const callee = server === '*' && row.connection === 'to_outside' ? OTHER_ADDRESSES : server;
    return { ...numbers, caller, callee, before: old.get(key(row)) ?? null };
  });
  return { calls, partial: now.partial };
}
