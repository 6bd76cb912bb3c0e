// Parses the server's trace outline into typed arrays, so that half a million spans fit in memory.

/** @typedef {import('./types.js').Trace} Trace */
/** @typedef {import('./types.js').Outline} Outline */

export const NO_PARENT = -1;
/** The span references a parent that is not stored. */
export const MISSING_PARENT = -2;
export const SPAN_KINDS = /** @type {const} */ (['unspecified', 'internal', 'server', 'client', 'producer', 'consumer']);

/** @param {Outline} outline @returns {Trace} */
export function readOutline(outline) {
  const { spans } = outline;
  const count = spans.id.length;
  const origin = BigInt(outline.start);
  return {
    traceId: outline.trace_id,
    origin,
    count,
    id: spans.id,
    parent: Int32Array.from(spans.parent),
    start: Float64Array.from(spans.start),
    duration: Float64Array.from(spans.duration),
    kind: Uint8Array.from(spans.kind),
    status: Uint8Array.from(spans.status),
    failed: spans.failed ? Uint8Array.from(spans.failed) : new Uint8Array(count),
    name: Uint32Array.from(spans.name),
    service: Uint32Array.from(spans.service),
    attribute: spans.attribute ? Int32Array.from(spans.attribute) : new Int32Array(count).fill(-1),
    names: outline.names,
    services: outline.services,
    attributes: outline.attributes ?? [],
    traces: [{ traceId: outline.trace_id, origin }],
    of: new Uint8Array(count),
    ...readAnalysis(outline),
  };
}

/** The server's analysis of a trace. @param {Outline} outline */
function readAnalysis({ spans, groups = [], explained }) {
  const count = spans.id.length;
  const [self, critical, on] = [new Float64Array(count), new Float64Array(count), new Uint8Array(count)];
  for (let span = 0; span < count; span++) {
    const [elapsed, passed] = [spans.duration[span] ?? 0, spans.passed?.[span] ?? -1];
    self[span] = elapsed - (spans.covered?.[span] ?? 0);
    if (passed < 0) continue;
    on[span] = 1;
    critical[span] = elapsed - passed;
  }
  return {
    moved: spans.moved ? new Float64Array(spans.moved) : new Float64Array(count),
    self,
    on,
    critical,
    group: spans.group ? new Int32Array(spans.group) : new Int32Array(count).fill(-1),
    groups,
    root: explained?.root ?? 0,
    firstFailure: explained?.first_failure ?? -1,
    requestEnd: explained?.request_end ?? 0,
    clocks: explained?.clocks ?? [],
    localAnalysis: { causes: explained?.causes ?? [], waits: explained?.waits ?? [] },
  };
}

/** All traces of a response. They share their string tables. @param {any} response @returns {Trace[]} */
export function readOutlines({ traces, names, services, attributes }) {
  return (traces ?? []).map((/** @type {Outline} */ outline) => readOutline({ ...outline, names, services, attributes }));
}

/** Service and name as one number. @param {Trace} trace @param {number} span */
export const operationKey = (trace, span) => (trace.service[span] ?? 0) * trace.names.length + (trace.name[span] ?? 0);
/** @param {Trace} trace @param {number} span */
export const hasFailed = (trace, span) => trace.failed[span] === 1;
/** @param {Trace} trace @param {number} span */
export const nameOf = (trace, span) => trace.names[trace.name[span] ?? 0] ?? '';
/** @param {Trace} trace @param {number} span */
export const serviceOf = (trace, span) => trace.services[trace.service[span] ?? 0] ?? '';
/** @param {Trace} trace @param {number} span */
export const attributeOf = (trace, span) => trace.attributes[trace.attribute[span] ?? -1] ?? '';
/** @param {Trace} trace @param {number} span */
export const endOf = (trace, span) => (trace.start[span] ?? 0) + (trace.duration[span] ?? 0);

/** The interval of a queue wait. @param {Trace} trace @param {import('./types.js').QueueWait} wait @returns {[from: number, to: number]} */
export function waitInterval(trace, { span, sent, waited }) {
  const from = sent ? endOf(trace, span) : (trace.start[span] ?? 0) - waited;
  return [from, from + waited];
}

/** When the last span ends. @param {Trace} trace */
export function traceLength(trace) {
  let last = 0;
  for (let span = 0; span < trace.count; span++) last = Math.max(last, endOf(trace, span));
  return last;
}

/**
 * Picks the details of a span. The client and server spans of a call may share an ID, so the start decides between them.
 * @param {Trace} trace @param {number} span @param {import('./types.js').SpanDetails[]} loaded
 */
export function detailsOf(trace, span, loaded) {
  const start = trace.origin + BigInt(Math.round((trace.start[span] ?? 0) - (trace.moved[span] ?? 0)));
  const withId = loaded.filter((details) => details.id === trace.id[span]);
  return withId.find((details) => details.start === start) ?? withId[0];
}
