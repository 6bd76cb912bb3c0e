// Fetches the server's verdict on each version of a service.

import { fetchJson } from '../shared/api.js';
import { rangeParams } from '../shared/time.js';
import { describeVerdict } from './changes.js';

/** Each version costs a request, so only those with the most requests get a verdict. */
const MAX_JUDGED_VERSIONS = 6;
/** @type {import('./changes.js').Change[]} */
const NOT_JUDGED = [{ text: 'not compared with other versions', kind: 'second', weight: 0 }];

/**
 * @param {string} service
 * @param {import('./measures.js').GroupStats[]} versions
 * @param {import('../shared/time.js').TimeRange} range
 * @param {AbortSignal} signal
 * @returns {Promise<Map<string, import('./changes.js').Change[]>>} The regressions of each version
 */
export async function fetchVersionRegressions(service, versions, range, signal) {
  const active = versions.filter(({ value, now }) => value && now.count > 0).sort((a, b) => b.now.count - a.now.count);
  const entries = active.map(async ({ value: version }, rank) => {
    if (rank >= MAX_JUDGED_VERSIONS) return /** @type {const} */ ([version, NOT_JUDGED]);
    const { value } = await fetchJson('logsql/verdict', { query: '*', service, version, ...rangeParams(range) }, { signal });
    return /** @type {const} */ ([version, describeVerdict(value)]);
  });
  return new Map(await Promise.all(entries));
}
