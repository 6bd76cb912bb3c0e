// Reads spans from OTLP/JSON, with values as people read them.

/** @typedef {import('./types.js').Attribute} Attribute */
/** @typedef {import('./types.js').Full} Full */

/** @param {any} message `{resourceSpans}` @returns {Full[]} */
export function readOtlp(message) {
  const found = [];
  for (const origin of message.resourceSpans ?? []) {
    const resource = attributes(origin.resource?.attributes);
    for (const part of origin.scopeSpans ?? []) {
      const scope = [...named('name', part.scope?.name), ...named('version', part.scope?.version), ...attributes(part.scope?.attributes)];
      for (const span of part.spans ?? []) found.push(full(span, resource, scope));
    }
  }
  return found;
}

/** @param {any} span @param {Attribute[]} resource @param {Attribute[]} scope @returns {Full} */
function full(span, resource, scope) {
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
      .filter((what) => Number(span[`dropped${what}Count`]) > 0)
      .map((what) => `${span[`dropped${what}Count`]} ${what.toLowerCase()}`),
  };
}

/** @param {string} key @param {string | undefined} value @returns {Attribute[]} */
const named = (key, value) => (value ? [{ key, value, type: 'text' }] : []);

/** @param {any[] | undefined} list @returns {Attribute[]} In alphabetical order */
function attributes(list) {
  return (list ?? [])
    .map(({ key, value }) => ({ key: String(key), ...read(value) }))
    .sort((a, b) => (a.key < b.key ? -1 : a.key > b.key ? 1 : 0));
}

const TYPES = { stringValue: 'text', intValue: 'integer', doubleValue: 'number', boolValue: 'boolean', bytesValue: 'bytes' };

/** @param {any} value */
function read(value) {
  for (const [form, type] of Object.entries(TYPES)) if (value?.[form] !== undefined) return { value: String(value[form]), type };
  if (value?.arrayValue) return { value: JSON.stringify(plain(value)), type: 'list' };
  if (value?.kvlistValue) return { value: JSON.stringify(plain(value), null, 2), type: 'map' };
  return { value: '', type: 'empty' };
}

/** As JSON that people know. @param {any} value @returns {unknown} */
function plain(value) {
  if (value?.arrayValue) return (value.arrayValue.values ?? []).map(plain);
  if (value?.kvlistValue)
    return Object.fromEntries((value.kvlistValue.values ?? []).map((/** @type {any} */ entry) => [entry.key, plain(entry.value)]));
  if (value?.intValue !== undefined) return Number.isSafeInteger(Number(value.intValue)) ? Number(value.intValue) : value.intValue;
  return value?.stringValue ?? value?.doubleValue ?? value?.boolValue ?? value?.bytesValue ?? null;
}
