// Locates the spans that a search has found, and steps through them.

import { SPAN_KINDS } from './outline.js';

/** @typedef {import('./types.js').Trace} Trace */
/** @typedef {import('./types.js').FoundSpans} FoundSpans */
/**
 * @typedef {object} LocatedSpans
 * @property {Int32Array} spans
 * @property {number} notShown Number of further matches in spans that the browser has not loaded
 * @property {boolean} partial True if some spans could not be searched
 */

/**
 * Only the server span of a call may share the ID of another span. A file may spell an ID in another way than the server.
 * @param {number} traceIndex @param {import('./types.js').SpanRef} span
 */
const keyOf = (traceIndex, { id, kind }) => `${traceIndex} ${id.toLowerCase().padStart(16, '0')} ${SPAN_KINDS[kind] === 'server'}`;

/** @param {Trace} trace @param {FoundSpans[]} results One for each trace in the timeline @returns {LocatedSpans} */
export function locateSpans(trace, results) {
  const keys = new Set(results.flatMap(({ spans }, traceIndex) => spans.map((span) => keyOf(traceIndex, span))));
  const notShown = new Set(keys);
  const spans = [];
  for (let span = 0; span < trace.count; span++) {
    const key = keyOf(trace.of[span] ?? 0, { id: trace.id[span] ?? '', kind: trace.kind[span] ?? 0 });
    if (keys.has(key)) spans.push(span);
    notShown.delete(key);
  }
  return { spans: Int32Array.from(spans), notShown: notShown.size, partial: results.some(({ partial }) => partial) };
}

/**
 * Index of the next or previous match, wrapping around.
 * @param {ArrayLike<number>} positions Sorted positions
 * @param {number} from
 * @param {-1 | 1} step
 */
export function nextMatchIndex(positions, from, step) {
  if (positions.length === 0) return -1;
  if (step > 0) {
    for (let index = 0; index < positions.length; index++) if ((positions[index] ?? 0) > from) return index;
    return 0;
  }
  for (let index = positions.length - 1; index >= 0; index--) if ((positions[index] ?? 0) < from) return index;
  return positions.length - 1;
}
