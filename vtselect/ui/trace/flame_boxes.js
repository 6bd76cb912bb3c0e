// The boxes of the flame graph in pixels. Failed, matching and selected spans always have one, however short they are. Pure.

import { toPixel } from './bars.js';
import { endOf, hasFailed } from './outline.js';

/** @typedef {{ span: number, lane: number, left: number, width: number }} FlameBox */

/** Pixels. */
export const MIN_NOTABLE_WIDTH = 3;

/**
 * @param {import('./view.js').TraceView} view
 * @param {{ lane: Int32Array, lines: number }} lanes
 * @param {import('./bars.js').Scale} scale
 * @returns {FlameBox[]} In the order of drawing
 */
export function flameBoxes(view, lanes, scale) {
  const { trace } = view.model;
  /** @type {Record<'plain' | 'matching' | 'failed' | 'selected', FlameBox[]>} */
  const layers = { plain: [], matching: [], failed: [], selected: [] };
  // The right edge of the last box in each lane. Further plain spans in the same pixel are skipped.
  const laneEnds = new Float64Array(lanes.lines);
  for (let span = 0; span < trace.count; span++) {
    const [lane, from, to] = [lanes.lane[span] ?? -1, trace.start[span] ?? 0, endOf(trace, span)];
    if (lane < 0 || from > scale.to || to < scale.from) continue;
    const left = Math.max(0, toPixel(scale, from));
    const width = Math.min(scale.width, toPixel(scale, to)) - left - 0.5;
    const layer = span === view.selected ? 'selected' : hasFailed(trace, span) ? 'failed' : view.isMatch(span) ? 'matching' : 'plain';
    if (layer !== 'plain') {
      layers[layer].push({ span, lane, left: Math.min(left, scale.width - MIN_NOTABLE_WIDTH), width: Math.max(width, MIN_NOTABLE_WIDTH) });
    } else if (width >= 0.5 || left >= (laneEnds[lane] ?? 0)) {
      layers.plain.push({ span, lane, left, width: Math.max(width, 1) });
      laneEnds[lane] = left + Math.max(width, 1);
    }
  }
  const notable = [...layers.matching, ...layers.failed, ...layers.selected];
  // Overlapping spans may share a lane, and a wide box must not cover a narrow one.
  return [...layers.plain, ...notable.sort((a, b) => b.width - a.width)];
}
