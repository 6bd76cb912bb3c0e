// What is compared: a trace, another one, or the usual of its kind.

import { json, rows } from '../shared/api.js';
import { SERVICE, all, is } from '../shared/logsql.js';
import { selfTimes } from '../trace/critical.js';
import { ROOT, nameOf, readOutlines, serviceOf } from '../trace/outline.js';
import { mainRoot, treeOf } from '../trace/tree.js';

/** @typedef {import('../trace/types.js').Trace} Trace */
/** @typedef {import('./merge.js').Read} Read */

export const USUAL = 'usual';
const MOST = 20;
const HOUR = 3_600_000_000_000n;

/** @param {Trace} trace @returns {Read} */
export function read(trace) {
  const tree = treeOf(trace);
  return { trace, tree, self: selfTimes(trace, tree) };
}

/** @param {string[]} ids @param {AbortSignal} signal */
export async function traces(ids, signal) {
  if (ids.length === 0) return { found: [], partial: false };
  const { value, partial } = await json('ui/outline', { trace_id: ids }, { signal });
  return { found: readOutlines(value).map(read), partial: partial || value.partial === true };
}

/**
 * Traces of the same root operation from the hour before, those that took about as long as most.
 * @param {Read} one @param {AbortSignal} signal
 */
export async function usualTraces({ trace, tree }, signal) {
  const root = mainRoot(trace, tree);
  const time = { start: String(trace.origin - HOUR), end: String(trace.origin) };
  const filter = all(
    is(SERVICE, serviceOf(trace, root)),
    is('name', nameOf(trace, root)),
    `kind:=${trace.kind[root]}`,
    trace.parent[root] === ROOT && 'parent_span_id:""',
  );
  const medians = await rows(`${filter} | stats quantile(0.5, duration) median`, time, { signal });
  const median = Number(medians.rows[0]?.['median']);
  if (!Number.isFinite(median)) return { found: [], partial: medians.partial };
  const near = await rows(
    `${filter} | math abs(duration - ${Math.round(median)}) as off | sort by (off) limit ${MOST} | fields trace_id`,
    time,
    { signal },
  );
  return traces([...new Set(near.rows.map((row) => row['trace_id'] ?? ''))], signal);
}
