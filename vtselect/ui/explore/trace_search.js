// The requests of the trace list for a LogsQL filter.

import { fetchJson } from '../shared/api.js';
import { allOf } from '../shared/logsql.js';
import { rangeParams, toIso } from '../shared/time.js';
import { withoutStrings } from '../filter/language.js';
import { MAX_LISTED_TRACES, listFilter } from './query.js';
import { fetchRoutedOperations } from './routed_operations.js';
import { overlapParam } from './scan.js';

/** @typedef {import('./query.js').ExploreQuery} ExploreQuery */
/** @typedef {import('./types.js').ListedTrace} ListedTrace */
/** @typedef {ListedTrace & { routed: { service: string, name: string } | undefined }} FoundTrace */

export const PAGE_SIZE = 50;

/** Duration of the matching span. @param {ListedTrace} trace */
export const matchDuration = (trace) => trace.match?.duration ?? traceDuration(trace);
/** @param {ListedTrace} trace */
export const traceDuration = (trace) => Number(BigInt(trace.end) - BigInt(trace.start));

/**
 * @param {ExploreQuery} query
 * @param {{ order: string, columns: string[] }} options
 * @returns {import('./scan.js').TraceSearch<FoundTrace>}
 */
export function logsQlSearch(query, { order, columns }) {
  const { range } = query;
  // Relative times in the filter would otherwise refer to the end of each window.
  const time = toIso(range.to);
  /** @type {import('./routed_operations.js').RoutedOperations} */
  const routed = new Map();
  /** @type {Set<string>} Traces whose details have been read */
  const known = new Set();

  return {
    range,
    // A pipe within a filter belongs to a subquery, which would see only the window.
    canSplit: !/\||\boptions\s*\(/i.test(withoutStrings(allOf(query.filter, query.only))),
    pageSize: PAGE_SIZE,
    id: (trace) => trace.trace_id,
    rank: order === 'slowest' ? (trace) => Number(trace.rank) : null,
    async read(window, limit, signal) {
      const filter = await listFilter(query);
      const params = { query: filter, ...rangeParams(window), overlap: overlapParam(window, range), time, order, limit, column: columns };
      const { value, partial } = await fetchJson('logsql/traces', params, { signal });
      /** @type {ListedTrace[]} */
      const listed = value.traces;
      const added = listed.filter((trace) => !known.has(trace.trace_id));
      for (const [id, operation] of await fetchRoutedOperations(added, signal)) routed.set(id, operation);
      signal.throwIfAborted();
      for (const trace of added) known.add(trace.trace_id);
      const traces = listed.map((trace) => ({ ...trace, routed: routed.get(trace.trace_id) }));
      return { traces, more: value.more || listed.length === MAX_LISTED_TRACES, maxLimit: MAX_LISTED_TRACES, partial };
    },
  };
}
