// Parses spans from OTLP/JSON, with values formatted for display.

/** @typedef {import('./types.js').Attribute} Attribute */
/** @typedef {import('./types.js').SpanDetails} SpanDetails */

/** @param {any} message `{resourceSpans}` @returns {SpanDetails[]} */
export function readOtlp(message) {
  const found = [];
  for (const resourceSpans of message.resourceSpans ?? []) {
    const resource = attributes(resourceSpans.resource?.attributes);
    for (const scopeSpans of resourceSpans.scopeSpans ?? []) {
      const scope = [
        ...optionalAttribute('name', scopeSpans.scope?.name),
        ...optionalAttribute('version', scopeSpans.scope?.version),
        ...attributes(scopeSpans.scope?.attributes),
      ];
      for (const span of scopeSpans.spans ?? []) found.push(toSpanDetails(span, resource, scope));
    }
  }
  return found;
}

/** @param {any} span @param {Attribute[]} resource @param {Attribute[]} scope @returns {SpanDetails} */
function toSpanDetails(span, resource, scope) {
  const start = BigInt(span.startTimeUnixNano ?? 0);
  return {
    id: span.spanId ?? '',
    message: span.status?.message ?? '',
    start,
    attributes: attributes(span.attributes),
    resource,
    scope,
    events: (span.events ?? []).map((/** @type {any} */ event) => ({
      name: event.name ?? '',
      at: Number(BigInt(event.timeUnixNano ?? 0) - start),
      attributes: attributes(event.attributes),
    })),
    links: (span.links ?? []).map((/** @type {any} */ link) => ({
      traceId: link.traceId ?? '',
      spanId: link.spanId ?? '',
      attributes: attributes(link.attributes),
    })),
    state: span.traceState ?? '',
    dropped: /** @type {const} */ (['Attributes', 'Events', 'Links'])
      .filter((kind) => Number(span[`dropped${kind}Count`]) > 0)
      .map((kind) => `${span[`dropped${kind}Count`]} ${kind.toLowerCase()}`),
  };
}

/** @param {string} key @param {string | undefined} value @returns {Attribute[]} */
const optionalAttribute = (key, value) => (value ? [{ key, value, type: 'text' }] : []);

/** @param {any[] | undefined} list @returns {Attribute[]} In alphabetical order */
function attributes(list) {
  return (list ?? [])
    .map(({ key, value }) => ({ key: String(key), ...formatAnyValue(value) }))
    .sort((a, b) => (a.key < b.key ? -1 : a.key > b.key ? 1 : 0));
}

const TYPES = { stringValue: 'text', intValue: 'integer', doubleValue: 'number', boolValue: 'boolean', bytesValue: 'bytes' };

/** @param {any} value */
function formatAnyValue(value) {
  for (const [form, type] of Object.entries(TYPES)) if (value?.[form] !== undefined) return { value: String(value[form]), type };
  if (value?.arrayValue) return { value: JSON.stringify(toPlainJson(value)), type: 'list' };
  if (value?.kvlistValue) return { value: JSON.stringify(toPlainJson(value), null, 2), type: 'map' };
  return { value: '', type: 'empty' };
}

/** Converts an OTLP `AnyValue` to plain JSON. @param {any} value @returns {unknown} */
function toPlainJson(value) {
  if (value?.arrayValue) return (value.arrayValue.values ?? []).map(toPlainJson);
  if (value?.kvlistValue)
    return Object.fromEntries((value.kvlistValue.values ?? []).map((/** @type {any} */ entry) => [entry.key, toPlainJson(entry.value)]));
  if (value?.intValue !== undefined) return Number.isSafeInteger(Number(value.intValue)) ? Number(value.intValue) : value.intValue;
  return value?.stringValue ?? value?.doubleValue ?? value?.boolValue ?? value?.bytesValue ?? null;
}
