// The marks of events on the bar of a span.

import { svg } from '../shared/dom.js';
import { duration, pluralize } from '../shared/format.js';
import { toPixel } from './bars.js';

/** @typedef {import('./types.js').SpanAnnotation['events']} Events */

/** Closer events share a mark. */
const MIN_DISTANCE_PX = 7;
const MAX_TOOLTIP_LINES = 8;

/** @param {import('./bars.js').Scale} scale @param {number} start Of the span @param {Events} events In time order */
export function eventMarks(scale, start, events) {
  /** @type {{ x: number, events: Events }[]} */
  const marks = [];
  for (const event of events) {
    const x = Math.round(toPixel(scale, start + event.at));
    if (x < 0 || x > scale.width) continue;
    const last = marks.at(-1);
    if (last && x - last.x < MIN_DISTANCE_PX) last.events.push(event);
    else marks.push({ x, events: [event] });
  }
  return marks.map((mark) => {
    const isException = mark.events.some(({ name }) => name === 'exception');
    // On the upper edge, so that a short bar stays visible.
    return svg('path', { class: isException ? 'exception' : null, d: `M${mark.x} 0l4 4-4 4-4-4z` }, svg('title', {}, tooltip(mark.events)));
  });
}

/** @param {Events} events */
function tooltip(events) {
  const lines = events.slice(0, MAX_TOOLTIP_LINES).map(({ name, at }) => `+ ${duration(at)} ${name}`);
  if (events.length > lines.length) lines.push(`and ${pluralize(events.length - lines.length, 'more event')}`);
  return lines.join('\n');
}
