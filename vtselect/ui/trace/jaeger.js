// Converts a trace in the format of Jaeger's API to a columnar outline and to span details.

import { SPAN_KINDS } from './outline.js';

/** @typedef {import('./types.js').Attribute} Attribute */
/** @typedef {import('./types.js').SpanDetails} SpanDetails */
/** @typedef {import('./types.js').Outline} Outline */

/** Tags that correspond to OTLP fields. */
const FIELD_TAGS = new Set([
  'span.kind',
  'error',
  'otel.status_code',
  'otel.status_description',
  'otel.scope.name',
  'otel.scope.version',
  'w3c.tracestate',
]);
/** A row shows the first of these attributes that its span has. */
const SUMMARY_ATTRIBUTES = [
  'otel.status_description',
  'db.query.text',
  'db.statement',
  'http.response.status_code',
  'http.status_code',
  'messaging.destination.name',
  'server.address',
];

/**
 * @param {any} trace `{traceID, spans, processes}`
 * @param {string[]} [outcomeKeys] The attributes by which the server tells which spans have failed
 * @returns {Outline}
 */
export function jaegerOutline(trace, outcomeKeys = []) {
  const spans = [...(trace.spans ?? [])].sort((a, b) => a.startTime - b.startTime);
  const first = spans[0]?.startTime ?? 0;
  const [names, services, attributes] = [createStringTable(), createStringTable(), createStringTable()];
  return {
    trace_id: String(trace.traceID ?? ''),
    start: String(BigInt(Math.round(first)) * 1000n),
    spans: {
      id: spans.map((span) => String(span.spanID)),
      parent: resolveParents(spans),
      start: spans.map((span) => (span.startTime - first) * 1000),
      duration: spans.map((span) => span.duration * 1000),
      kind: spans.map(kindOf),
      status: spans.map(statusOf),
      name: spans.map((span) => names.place(String(span.operationName ?? ''))),
      service: spans.map((span) => services.place(String((span.process ?? trace.processes?.[span.processID])?.serviceName ?? ''))),
      attribute: spans.map((span) => {
        const key = SUMMARY_ATTRIBUTES.find((item) => tag(span, item));
        return key ? attributes.place(tag(span, key)) : -1;
      }),
    },
    names: names.texts,
    services: services.texts,
    attributes: attributes.texts,
    errors: recordedErrors(spans),
    outcome_inputs: groupByAttributes(spans, outcomeKeys),
  };
}

/**
 * Returns the index of each span's parent: -1 for a root, and -2 if the parent is missing. The outline of a file has no IDs, so this
 * repeats the rules of `common/model/src/span/parents.rs`. The server breaks cycles.
 * @param {any[]} spans
 * @returns {number[]}
 */
function resolveParents(spans) {
  const firstWithId = (/** @type {(span: any, index: number) => boolean} */ isIncluded) =>
    new Map(spans.flatMap((span, index) => (isIncluded(span, index) ? [/** @type {const} */ ([span.spanID, index])] : [])).reverse());
  const all = firstWithId(() => true);
  const clients = firstWithId((span) => tag(span, 'span.kind') === 'client');
  const byId = spans.map((span) => (parentOf(span) ? (all.get(parentOf(span)) ?? -2) : -1));
  // A server span that shares the ID of its client span is the child of that span, and gets the children.
  const callers = spans.map((span, index) => {
    const client = tag(span, 'span.kind') === 'server' ? clients.get(span.spanID) : undefined;
    return client !== undefined && [byId[client], -1, index].includes(byId[index]) ? client : undefined;
  });
  const servers = firstWithId((_, index) => callers[index] !== undefined);
  return byId.map((parent, index) => callers[index] ?? servers.get(spans[parent]?.spanID) ?? parent);
}

/** The kind as in OTLP. @param {any} span */
export function kindOf(span) {
  const name = tag(span, 'span.kind');
  return Math.max(
    0,
    SPAN_KINDS.findIndex((kind) => kind === name),
  );
}

/** The status code as in OTLP. @param {any} span */
function statusOf(span) {
  const name = tag(span, 'error') === 'true' ? 'ERROR' : tag(span, 'otel.status_code');
  return Math.max(0, ['UNSET', 'OK', 'ERROR'].indexOf(name));
}

/** Groups the spans that have any of the attributes by their values. @param {any[]} spans @param {string[]} keys */
function groupByAttributes(spans, keys) {
  /** @type {Map<string, { spans: number[], attributes: Record<string, string> }>} */
  const groups = new Map();
  spans.forEach((span, index) => {
    const entries = keys.map((key) => [key, tag(span, key)]).filter(([, value]) => value);
    if (entries.length === 0) return;
    const id = JSON.stringify(entries);
    if (!groups.has(id)) groups.set(id, { spans: [], attributes: Object.fromEntries(entries) });
    groups.get(id)?.spans.push(index);
  });
  return [...groups.values()];
}

/** The server derives the errors of stored spans, but the outline of a file has no texts. @param {any[]} spans */
function recordedErrors(spans) {
  const exceptions = createStringTable();
  return spans.flatMap((span, index) => {
    const events = (span.logs ?? []).map((/** @type {any} */ log) =>
      ['exception.type', 'exception.message']
        .map((key) => tag({ tags: log.fields }, key))
        .filter(Boolean)
        .join(': '),
    );
    const exception = events.find(Boolean);
    const message = tag(span, 'otel.status_description');
    if (!exception && !message) return [];
    const code = exception ? exceptions.place(exception) : null;
    return [{ span: index, exception: code, has_status_message: message !== '', text: exception ?? message }];
  });
}

/** @param {any} trace @param {any} span @returns {SpanDetails} */
export function jaegerSpan(trace, span) {
  const process = span.process ?? trace.processes?.[span.processID];
  const scope = ['name', 'version'].flatMap((key) =>
    tag(span, `otel.scope.${key}`) ? [{ key, value: tag(span, `otel.scope.${key}`), type: 'text' }] : [],
  );
  return {
    id: String(span.spanID),
    message: tag(span, 'otel.status_description'),
    start: BigInt(Math.round(span.startTime)) * 1000n,
    attributes: tags(span.tags?.filter((/** @type {any} */ tag) => !FIELD_TAGS.has(tag.key))),
    resource: tags([{ key: 'service.name', type: 'string', value: process?.serviceName ?? '' }, ...(process?.tags ?? [])]),
    scope,
    events: (span.logs ?? []).map((/** @type {any} */ log) => ({
      name: String(log.fields?.find((/** @type {any} */ field) => field.key === 'event')?.value ?? ''),
      at: (log.timestamp - span.startTime) * 1000,
      attributes: tags(log.fields?.filter((/** @type {any} */ field) => field.key !== 'event')),
    })),
    links: (span.references ?? [])
      .filter((/** @type {any} */ reference) => reference.spanID !== parentOf(span))
      .map((/** @type {any} */ reference) => ({ traceId: String(reference.traceID), spanId: String(reference.spanID), attributes: [] })),
    state: tag(span, 'w3c.tracestate'),
    dropped: [],
  };
}

/** The `CHILD_OF` reference within the trace, or else any reference within it. @param {any} span @returns {string} */
function parentOf(span) {
  const sameTrace = (span.references ?? []).filter((/** @type {any} */ reference) => reference.traceID === span.traceID);
  return (
    (sameTrace.find((/** @type {any} */ reference) => reference.refType === 'CHILD_OF') ?? sameTrace[0])?.spanID ?? span.parentSpanID ?? ''
  );
}

/** @param {any} span @param {string} key */
function tag(span, key) {
  const found = span.tags?.find((/** @type {any} */ tag) => tag.key === key);
  return found ? String(found.value) : '';
}

/** @param {any[] | undefined} list @returns {Attribute[]} */
function tags(list) {
  return (list ?? [])
    .map(({ key, type, value }) => {
      const text = typeof value === 'object' ? JSON.stringify(value) : String(value);
      return { key: String(key), value: text, type: type === 'string' ? 'text' : String(type ?? '') };
    })
    .sort((a, b) => (a.key < b.key ? -1 : a.key > b.key ? 1 : 0));
}

/** A string table that stores each string once. */
function createStringTable() {
  /** @type {Map<string, number>} */
  const indexes = new Map();
  /** @type {string[]} */
  const texts = [];
  return {
    texts,
    place(/** @type {string} */ text) {
      const index = indexes.get(text) ?? texts.push(text) - 1;
      indexes.set(text, index);
      return index;
    },
  };
}
