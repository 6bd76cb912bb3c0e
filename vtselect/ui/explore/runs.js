// Runs of agents, jobs and scripts do not start with a request. Unless the user chose a span type, Explore includes runs if they would
// otherwise be hidden: when there are LLM spans, or when the filter matches root spans but no requests.

import { setParams, getParam } from '../shared/address.js';
import { queryRows } from '../shared/api.js';
import { allOf } from '../shared/logsql.js';
import { rangeParams } from '../shared/time.js';
import { SPAN_TYPES } from './query.js';

/** @param {AbortSignal} signal @returns {(query: import('./query.js').ExploreQuery, requests: number) => void} */
export function createRunDetector(signal) {
  let controller = new AbortController();
  return (query, requests) => {
    controller.abort();
    controller = new AbortController();
    if (getParam('of')) return;
    const requestSignal = AbortSignal.any([signal, controller.signal]);
    const hasMatch = async (/** @type {string} */ filter) =>
      (await queryRows(`${filter} | limit 1 | fields _time`, rangeParams(query.range), { signal: requestSignal })).rows.length > 0;
    const detect = async () => {
      const hidesRuns =
        (requests === 0 || (await hasMatch('genai:operation:*'))) &&
        (await hasMatch(allOf(query.typed, SPAN_TYPES.roots.filter, '!kind:in(2,5)')));
      if (hidesRuns && !requestSignal.aborted && !getParam('of')) setParams({ of: 'runs' }, { replace: true });
    };
    // The page works without this check.
    detect().catch(() => {});
  };
}
