// Switches Explore to another span type if the default one would hide traces or distort the numbers, unless the user chose a type.

import { setParams, getParam } from '../shared/address.js';
import { fetchJson, queryRows } from '../shared/api.js';
import { allOf } from '../shared/logsql.js';
import { rangeParams } from '../shared/time.js';
import { parseFilter } from '../filter/parse.js';
import { SPAN_TYPES, currentQuery } from './query.js';

/** @typedef {import('./query.js').ExploreQuery} ExploreQuery */

const SAMPLED_TRACES = 50;
/** Newer traces are not sampled, because their root spans may not have ended yet. */
const SETTLING_NANOS = 60_000_000_000n;

/** @param {AbortSignal} signal */
export function createSpanTypeDetector(signal) {
  let controller = new AbortController();
  /** @param {ExploreQuery} query @param {number} total The number of spans that the query counts */
  const start = (query, total) => {
    controller.abort();
    controller = new AbortController();
    if (getParam('of') || query.pipes || query.of === 'spans') return;
    const requestSignal = AbortSignal.any([signal, controller.signal]);
    const detect = async () => {
      const changes = await betterSpanType(query, total, requestSignal);
      const isCurrent = !requestSignal.aborted && !getParam('of') && currentQuery().filter === query.filter;
      if (changes && isCurrent) setParams(changes, { replace: true });
    };
    // Explore works without this check.
    detect().catch(() => {});
  };
  return { start, cancel: () => controller.abort() };
}

/**
 * The URL parameters that select a better span type, if there is one.
 * @param {ExploreQuery} query
 * @param {number} total
 * @param {AbortSignal} signal
 * @returns {Promise<import('../shared/address.js').ParamChanges | null>}
 */
async function betterSpanType(query, total, signal) {
  if (query.of === 'entries') return total === 0 ? { background: null } : null;
  if (total === 0) return typeWithMatches(query, signal);
  if (query.of === 'requests' && (await hasAgentRuns(query, signal))) return { auto: 'runs' };
  if (query.of !== 'roots') return (await hidesTraces(query, signal)) ? { auto: 'spans' } : null;
  if (await lacksRoots(query, signal)) return { auto: 'runs' };
  // Not `auto`, which would stay when a filter is added, and hide the services that have no root spans.
  return (await hasBackgroundCalls(query, signal)) ? { background: 'hidden' } : null;
}

/** @param {string} filter @param {ExploreQuery} query @param {AbortSignal} signal */
const hasMatch = async (filter, query, signal) =>
  (await queryRows(`${filter} | limit 1 | fields _time`, rangeParams(query.range), { signal, auxiliary: true })).rows.length > 0;

/**
 * The newest traces that the list would show. Unlike counts, it includes spans that started before the range.
 * @param {string} filter @param {{ from: bigint, to: bigint }} range @param {AbortSignal} signal @param {number} [limit]
 * @returns {Promise<import('./types.js').ListedTrace[]>}
 */
export async function sampleTraces(filter, range, signal, limit = SAMPLED_TRACES) {
  const { value } = await fetchJson('logsql/traces', { query: filter, ...rangeParams(range), limit }, { signal, auxiliary: true });
  return value.traces;
}

/** For a query that counts nothing: the narrowest type that shows the matches. @param {ExploreQuery} query @param {AbortSignal} signal */
async function typeWithMatches(query, signal) {
  const hasTraces = async (/** @type {string} */ type) => (await sampleTraces(allOf(query.typed, type), query.range, signal, 1)).length > 0;
  if (!(await hasTraces(`!(${SPAN_TYPES[query.of].filter})`))) return null;
  return { auto: query.of !== 'runs' && (await hasTraces(SPAN_TYPES.runs.filter)) ? 'runs' : 'spans' };
}

/** True if a trace matches the user's filter only in spans of other types. @param {ExploreQuery} query @param {AbortSignal} signal */
async function hidesTraces(query, signal) {
  if (parseFilter(query.typed).parts.every(narrowsRequests)) return false;
  const others = await sampleTraces(allOf(query.typed, `!(${SPAN_TYPES[query.of].filter})`), query.range, signal);
  if (others.length === 0) return false;
  const ids = `trace_id:in(${others.map((trace) => trace.trace_id).join(',')})`;
  return (await sampleTraces(allOf(query.filter, ids), query.range, signal)).length < others.length;
}

/**
 * True for terms that do not search for particular spans. A service's background calls would distort the numbers of its requests, and the
 * children of an excluded request would bring its trace back.
 * @param {import('../filter/parse.js').FilterTerm} term
 */
const narrowsRequests = ({ text, condition }) => condition?.not || /^([!-]|"resource_attr:|duration:<)/.test(text);

/**
 * True if most traces have no stored root span, as behind a load balancer that starts traces but exports no spans.
 * @param {ExploreQuery} query
 * @param {AbortSignal} signal
 */
async function lacksRoots(query, signal) {
  const settled = { from: query.range.from, to: query.range.to - SETTLING_NANOS };
  if (settled.to <= settled.from) return false;
  const traces = await sampleTraces(SPAN_TYPES.requests.filter, settled, signal);
  return traces.filter(({ root }) => root === null).length > traces.length / 2;
}

/**
 * True if the client spans among the roots are background calls, such as the polling of a queue: each is a trace of its own, and none calls
 * an LLM. The calls of a browser or a load generator lead to further spans. False if there are no other roots to show.
 * @param {ExploreQuery} query
 * @param {AbortSignal} signal
 */
async function hasBackgroundCalls(query, signal) {
  const calls = allOf(SPAN_TYPES.roots.filter, 'kind:=3');
  const traces = await sampleTraces(calls, query.range, signal);
  if (traces.length < SAMPLED_TRACES || traces.some(({ spans }) => spans > 1)) return false;
  return (await hasMatch(SPAN_TYPES.entries.filter, query, signal)) && !(await hasMatch(allOf(calls, 'genai:operation:*'), query, signal));
}

/**
 * True if there are LLM spans, and the user's filter matches a root span that is not a request (a server or consumer span).
 * @param {ExploreQuery} query
 * @param {AbortSignal} signal
 */
async function hasAgentRuns(query, signal) {
  if (!(await hasMatch('genai:operation:*', query, signal))) return false;
  return hasMatch(allOf(query.typed, SPAN_TYPES.roots.filter, '!kind:in(2,5)'), query, signal);
}
