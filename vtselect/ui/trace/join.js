// Lays another trace into the timeline, below the span that names it.

import { LOST } from './outline.js';

/** @typedef {import('./types.js').Trace} Trace */

export const MOST_LINKED = 10;

/**
 * @param {Trace} trace
 * @param {Trace} other
 * @param {string} below The id of a span of `trace`
 * @returns {Trace} Spans of `trace` keep their places, unless the other one began earlier: then all times move
 */
export function joined(trace, other, below) {
  const ahead = Number(other.origin - trace.origin);
  const back = Math.max(0, -ahead);
  const count = trace.count + other.count;
  const number = trace.traces.length;
  const under = trace.id.indexOf(below);
  const names = codes(trace.names, other.names);
  const services = codes(trace.services, other.services);
  const attributes = codes(trace.attributes, other.attributes);
  return {
    ...trace,
    origin: trace.origin - BigInt(back),
    count,
    id: trace.id.concat(other.id),
    parent: both(new Int32Array(count), trace.parent, other.parent, (up) => (up >= 0 ? up + trace.count : under < 0 ? LOST : under)),
    start: both(new Float64Array(count), trace.start, other.start, (at) => at + ahead).map((at) => at + back),
    duration: both(new Float64Array(count), trace.duration, other.duration),
    kind: both(new Uint8Array(count), trace.kind, other.kind),
    status: both(new Uint8Array(count), trace.status, other.status),
    name: both(new Uint32Array(count), trace.name, other.name, (code) => names.places[code] ?? 0),
    service: both(new Uint32Array(count), trace.service, other.service, (code) => services.places[code] ?? 0),
    attribute: both(new Int32Array(count), trace.attribute, other.attribute, (code) => (code < 0 ? code : (attributes.places[code] ?? 0))),
    names: names.texts,
    services: services.texts,
    attributes: attributes.texts,
    traces: [...trace.traces, { traceId: other.traceId, origin: other.origin }],
    of: both(new Uint8Array(count), trace.of, other.of, () => number),
    moved: both(new Float64Array(count), trace.moved, other.moved),
    self: both(new Float64Array(count), trace.self, other.self),
    // The critical path is that of the page's own trace.
    on: both(new Uint8Array(count), trace.on, []),
    critical: both(new Float64Array(count), trace.critical, []),
    group: both(new Int32Array(count), trace.group, other.group, (group) => (group < 0 ? group : group + trace.groups.length)),
    groups: trace.groups.concat(other.groups),
    requestEnd: 0,
    clocks: trace.clocks.concat(other.clocks),
    alone: { causes: trace.alone.causes, waits: trace.alone.waits.concat(other.alone.waits) },
  };
}

/**
 * @template {Int32Array | Uint32Array | Uint8Array | Float64Array} T
 * @param {T} into @param {ArrayLike<number>} one @param {ArrayLike<number>} other
 * @param {(value: number) => number} [change] For values of the other one
 */
function both(into, one, other, change = (value) => value) {
  into.set(one);
  for (let at = 0; at < other.length; at++) into[one.length + at] = change(other[at] ?? 0);
  return into;
}

/** One list of texts for both. @param {string[]} one @param {string[]} other */
function codes(one, other) {
  const texts = [...one];
  const known = new Map(one.map((text, at) => [text, at]));
  const places = other.map((text) => {
    const at = known.get(text) ?? texts.length;
    if (at === texts.length) {
      texts.push(text);
      known.set(text, at);
    }
    return at;
  });
  return { texts, places };
}
