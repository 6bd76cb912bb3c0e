// Gateways and proxies give all root spans the same name, such as `/*` or `GET`. This finds the operation that each was routed to.

import { queryRows } from '../shared/api.js';
import { SERVICE, quote } from '../shared/logsql.js';
import { rangeParams } from '../shared/time.js';

/** @typedef {import('./types.js').ListedTrace} ListedTrace */
/** @typedef {Map<string, { service: string, name: string }>} RoutedOperations By trace ID */

/** An HTTP method, a catch-all route, or both. The server evaluates this pattern too. */
const GENERIC_NAME = /^(ingress|(HTTP ?)?(GET|HEAD|POST|PUT|PATCH|DELETE|OPTIONS)? ?([/]?[*]+)?)$/;

/**
 * Finds the outermost request with a specific name below each generic root. That is the longest one, whatever the clocks say.
 * Returns none on failure, because the list is useful without them.
 * @param {ListedTrace[]} traces
 * @param {AbortSignal} signal
 * @returns {Promise<RoutedOperations>}
 */
export async function fetchRoutedOperations(traces, signal) {
  const generic = traces.filter(({ root, spans }) => root !== null && spans > 1 && GENERIC_NAME.test(root.name));
  if (generic.length === 0) return new Map();
  const from = generic.map(({ start }) => BigInt(start)).reduce((a, b) => (a < b ? a : b));
  const to = generic.map(({ end }) => BigInt(end)).reduce((a, b) => (a > b ? a : b));
  const ids = generic.map((trace) => trace.trace_id).join(',');
  const filter = `trace_id:in(${ids}) kind:in(2,5) !name:~${quote(GENERIC_NAME.source)}`;
  const query = `${filter} | stats by (trace_id) row_max(duration, ${quote(SERVICE)}, name) request`;
  // A gateway may serve several environments.
  const options = { signal, auxiliary: true, allEnvironments: true };
  const { rows } = await queryRows(query, rangeParams({ from, to }), options).catch(() => ({ rows: [] }));
  return new Map(
    rows.map((row) => {
      const request = JSON.parse(row.request ?? '{}');
      return [row.trace_id ?? '', { service: request[SERVICE] ?? '', name: request.name ?? '' }];
    }),
  );
}
