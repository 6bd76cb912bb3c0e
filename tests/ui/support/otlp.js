// Encodes spans as OTLP/JSON and sends them to a server.

/** @typedef {string | number | boolean} Value */
/** @typedef {{ name: string, at?: number, attributes?: Record<string, Value> }} Event `at`: milliseconds after the span's start */
/**
 * @typedef {object} Span
 * @property {string} trace
 * @property {string} id
 * @property {string} [parent]
 * @property {string} service
 * @property {string} [version]
 * @property {Record<string, Value>} [resource] Resource attributes that replace the default environment
 * @property {Record<string, Value>} [scope] Scope attributes
 * @property {string} name
 * @property {number} kind As in OTLP: 1 internal, 2 server, 3 client, 4 producer, 5 consumer
 * @property {number} start Milliseconds since 1970
 * @property {number} duration Milliseconds
 * @property {Record<string, Value>} [attributes]
 * @property {string} [failure] The status message of a failed span
 * @property {Event[]} [events]
 * @property {{ trace: string, span: string, attributes?: Record<string, Value> }[]} [links]
 */

/** Nanoseconds since 1970. @param {number} milliseconds */
function nanos(milliseconds) {
  const whole = Math.floor(milliseconds);
  return `${whole}${String(Math.floor((milliseconds - whole) * 1e6)).padStart(6, '0')}`;
}

/** @param {Record<string, Value>} [attributes] */
function keyValues(attributes = {}) {
  return Object.entries(attributes).map(([key, value]) => ({ key, value: anyValue(value) }));
}

/** @param {Value} value */
function anyValue(value) {
  if (typeof value === 'boolean') return { boolValue: value };
  if (typeof value === 'string') return { stringValue: value };
  return Number.isInteger(value) ? { intValue: String(value) } : { doubleValue: value };
}

/** @param {Span} span */
function encodeSpan(span) {
  return {
    traceId: span.trace,
    spanId: span.id,
    parentSpanId: span.parent ?? '',
    name: span.name,
    kind: span.kind,
    startTimeUnixNano: nanos(span.start),
    endTimeUnixNano: nanos(span.start + span.duration),
    attributes: keyValues(span.attributes),
    events: span.events?.map((event) => ({
      name: event.name,
      timeUnixNano: nanos(span.start + (event.at ?? 0)),
      attributes: keyValues(event.attributes),
    })),
    links: span.links?.map((link) => ({ traceId: link.trace, spanId: link.span, attributes: keyValues(link.attributes) })),
    status: span.failure === undefined ? undefined : { code: 2, message: span.failure },
  };
}

/** @param {Span[]} spans */
export function request(spans) {
  /** @type {Map<string, Span[]>} */
  const byResource = new Map();
  for (const span of spans) {
    const resourceKey = JSON.stringify([
      span.service,
      span.version ?? '1.0.0',
      span.resource ?? { 'deployment.environment.name': 'test' },
      span.scope ?? {},
    ]);
    const group = byResource.get(resourceKey);
    if (group) group.push(span);
    else byResource.set(resourceKey, [span]);
  }
  const resourceSpans = [...byResource].map(([resourceKey, resourceSpanList]) => {
    const [service, version, resource, scope] = JSON.parse(resourceKey);
    const attributes = keyValues({ 'service.name': service, 'service.version': version, ...resource });
    return {
      resource: { attributes },
      scopeSpans: [{ scope: { name: 'corpus', attributes: keyValues(scope) }, spans: resourceSpanList.map(encodeSpan) }],
    };
  });
  return JSON.stringify({ resourceSpans });
}

/** @param {string} server Base URL @param {Span[]} spans */
export async function send(server, spans) {
  const headers = { 'Content-Type': 'application/json' };
  for (;;) {
    const response = await fetch(`${server}/v1/traces`, { method: 'POST', headers, body: request(spans) });
    const text = await response.text();
    if (response.status === 429 || response.status === 503) {
      await new Promise((resolve) => setTimeout(resolve, 200));
      continue;
    }
    if (!response.ok || text.includes('rejectedSpans')) throw new Error(`${response.status}: ${text}`);
    return;
  }
}
