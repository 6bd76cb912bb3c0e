// The requests of the trace list for a LogsQL filter.

import { fetchJson, queryRows } from '../shared/api.js';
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
  const isSlowest = order === 'slowest';
  // Relative times in the filter would otherwise refer to the end of each window.
  const time = toIso(range.to);
  /** @type {Map<string, number>} Sort keys that differ from the duration of the matching span */
  const ranks = new Map();
  /** @type {import('./routed_operations.js').RoutedOperations} */
  const routed = new Map();
  /** @type {Set<string>} Traces whose details have been read */
  const known = new Set();

  /**
   * The server sorts by the longest match within the range, but returns the longest match of the whole trace.
   * @param {string} filter @param {ListedTrace[]} traces @param {AbortSignal} signal
   */
  const readRanks = async (filter, traces, signal) => {
    const outside = traces.filter(
      ({ match }) => match && (BigInt(match.start) + BigInt(match.duration) < range.from || BigInt(match.start) >= range.to),
    );
    if (outside.length === 0) return;
    const spans = allOf(filter, `trace_id:in(${outside.map((trace) => trace.trace_id).join(',')})`);
    const { rows } = await queryRows(`${spans} | stats by (trace_id) max(duration) longest`, rangeParams(range), {
      signal,
      auxiliary: true,
    });
    for (const row of rows) ranks.set(row.trace_id ?? '', Number(row.longest));
  };

  return {
    range,
    // A pipe within a filter belongs to a subquery, which would see only the window.
    canSplit: !/\||\boptions\s*\(/i.test(withoutStrings(allOf(query.filter, query.only))),
    pageSize: PAGE_SIZE,
    id: (trace) => trace.trace_id,
    rank: isSlowest ? (trace) => ranks.get(trace.trace_id) ?? matchDuration(trace) : null,
    async read(window, limit, signal) {
      const filter = await listFilter(query);
      const params = { query: filter, ...rangeParams(window), overlap: overlapParam(window, range), time, order, limit, column: columns };
      const { value, partial } = await fetchJson('logsql/traces', params, { signal });
      /** @type {ListedTrace[]} */
      const listed = value.traces;
      const added = listed.filter((trace) => !known.has(trace.trace_id));
      if (isSlowest) await readRanks(filter, added, signal);
      for (const [id, operation] of await fetchRoutedOperations(added, signal)) routed.set(id, operation);
      signal.throwIfAborted();
      for (const trace of added) known.add(trace.trace_id);
      const traces = listed.map((trace) => ({ ...trace, routed: routed.get(trace.trace_id) }));
      return { traces, more: value.more || listed.length === MAX_LISTED_TRACES, maxLimit: MAX_LISTED_TRACES, partial };
    },
  };
}
