// Runs of agents, jobs and scripts begin without a request. Unless somebody has chosen what is counted, Explore counts them too where it
// would hide them: where there are spans of models or agents, and where the filter finds roots but no request.

import { change, get } from '../shared/address.js';
import { rows } from '../shared/api.js';
import { all } from '../shared/logsql.js';
import { times } from '../shared/time.js';
import { KINDS } from './question.js';

/** @param {AbortSignal} signal @returns {(asked: import('./question.js').Question, requests: number) => void} */
export function runsFinder(signal) {
  let asking = new AbortController();
  return (asked, requests) => {
    asking.abort();
    asking = new AbortController();
    if (get('of')) return;
    const stop = AbortSignal.any([signal, asking.signal]);
    const any = async (/** @type {string} */ filter) =>
      (await rows(`${filter} | limit 1 | fields _time`, times(asked.range), { signal: stop })).rows.length > 0;
    const find = async () => {
      const hides =
        (requests === 0 || (await any('genai:operation:*'))) && (await any(all(asked.typed, KINDS.roots.filter, '!kind:in(2,5)')));
      if (hides && !stop.aborted && !get('of')) change({ of: 'runs' }, { replace: true });
    };
    // The page is good without it.
    find().catch(() => {});
  };
}
