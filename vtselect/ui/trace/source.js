// Trace sources: the server, or a file that was dropped on a page.

import { serverInfo } from '../shared/about.js';
import { fetchJson, isTooLongForUrl } from '../shared/api.js';
import { currentFile } from '../shared/file.js';
import { fetchAnnotations, toAnnotation } from './annotations.js';
import { readOtlp } from './otlp.js';
import { readOutline, readOutlines } from './outline.js';

/** @typedef {import('./types.js').TraceSource} TraceSource */
/** @typedef {import('./types.js').Outline} Outline */
/** @typedef {import('./types.js').FoundSpans} FoundSpans */

/** Keeps the URL of a request short enough for proxies. */
const MAX_IDS_PER_REQUEST = 150;
/** A file in Jaeger's format has no size limit, so it is searched in parts of about this many characters. */
const UPLOAD_CHARS = 2 ** 20;
const HAS_EVENTS = '"event:event_time_unix_nano":* or "event:event_name":*';

/** A row shows the first of these attributes that its span has. */
const SUMMARY_ATTRIBUTES = [
  'status_message',
  'db.query.text',
  'db.statement',
  'http.response.status_code',
  'http.status_code',
  'messaging.destination.name',
  'messaging.destination',
  'db.operation.name',
  'db.namespace',
  'db.system.name',
  'db.system',
  'server.address',
  'peer.service',
  'code.function',
];

/** @param {string} traceId @param {string} [attribute] The attribute that rows show instead of the default @returns {TraceSource} */
export function serverSource(traceId, attribute = '') {
  return {
    fromFile: false,
    attribute,
    async outline(signal) {
      const { value, partial } = await fetchJson(
        'ui/outline',
        { trace_id: traceId, explain: 1, column: this.attribute ? [this.attribute] : SUMMARY_ATTRIBUTES },
        { signal },
      );
      return { trace: readOutlines(value)[0] ?? null, partial: partial || value.partial === true, truncation: value.truncation };
    },
    spans: (ids, signal) => fetchSpans(traceId, ids, { signal }),
    find: (query, signal) => fetchMatches(traceId, query, { signal }),
    findWithEvents(signal) {
      return this.find(HAS_EVENTS, signal);
    },
    annotations: (ids, signal) => fetchAnnotations(traceId, ids, signal),
  };
}

/** @param {string} traceId @param {string[]} ids @param {{ signal: AbortSignal, body?: Blob }} options `body`: a file to read them from */
async function fetchSpans(traceId, ids, options) {
  const found = [];
  for (let first = 0; first < ids.length; first += MAX_IDS_PER_REQUEST) {
    const params = new URLSearchParams({ trace_id: traceId });
    for (const id of ids.slice(first, first + MAX_IDS_PER_REQUEST)) params.append('span_id', id);
    found.push(...readOtlp((await fetchJson(`ui/spans?${params}`, {}, options)).value));
  }
  return found;
}

/**
 * @param {string | null} traceId @param {string} query
 * @param {{ signal: AbortSignal, body?: string | Blob }} options `body`: a file to search instead of the stored trace
 * @returns {Promise<FoundSpans>}
 */
async function fetchMatches(traceId, query, options) {
  const { value, partial } = await (isTooLongForUrl(new URLSearchParams({ query }))
    ? fetchJson('ui/find', { trace_id: traceId }, { ...options, body: new Blob([`${JSON.stringify(query)}\n`, options.body ?? '']) })
    : fetchJson('ui/find', { trace_id: traceId, query }, options));
  return { spans: value.spans, partial };
}

/** @returns {TraceSource | null} Null after a reload: files are not stored */
export function fileSource() {
  const file = currentFile();
  if (!file) return null;
  /** @type {any[]} */
  const spans = file.trace.spans;
  const readSpans = async (/** @type {string[]} */ ids) => {
    const { jaegerSpan } = await import('./jaeger.js');
    const wanted = new Set(ids);
    return spans.filter((span) => wanted.has(String(span.spanID))).map((span) => jaegerSpan(file.trace, span));
  };
  return {
    fromFile: true,
    attribute: '',
    async outline(signal) {
      const { jaegerOutline } = await import('./jaeger.js');
      const outline = jaegerOutline(file.trace, (await serverInfo()).outcome_attributes);
      return { trace: spans.length > 0 ? readOutline(await analyzeOutline(outline, signal)) : null, partial: false };
    },
    async spans(ids, signal) {
      const found = await readSpans(ids);
      if (!file.original) return found;
      // Jaeger's format has no place for the attributes of links, so these spans are read from the original.
      const linking = new Set(found.filter(({ links }) => links.length > 0).map(({ id }) => id));
      const whole = await fetchSpans(file.trace.traceID, [...linking], { signal, body: file.original });
      return [...found.filter(({ id }) => !linking.has(id)), ...whole];
    },
    find: (query, signal) => findInFile(file, query, signal),
    async findWithEvents() {
      const { kindOf } = await import('./jaeger.js');
      const withEvents = spans.filter((span) => span.logs?.length);
      return { spans: withEvents.map((span) => ({ id: String(span.spanID), kind: kindOf(span) })), partial: false };
    },
    async annotations(ids) {
      return (await readSpans(ids)).map(toAnnotation);
    },
  };
}

/**
 * Has the server evaluate a filter on the spans of a file.
 * @param {import('../shared/file.js').LoadedFile} file @param {string} query @param {AbortSignal} signal
 * @returns {Promise<FoundSpans>}
 */
async function findInFile({ trace, original }, query, signal) {
  // The original may have further traces.
  const traceId = original ? trace.traceID : null;
  /** @type {FoundSpans} */
  const found = { spans: [], partial: false };
  for (const body of original ? [original] : splitForUpload(trace)) {
    const { spans, partial } = await fetchMatches(traceId, query, { body, signal });
    found.spans = found.spans.concat(spans);
    found.partial ||= partial;
  }
  return found;
}

/** Splits a trace in Jaeger's format into several documents. @param {any} trace */
function* splitForUpload({ traceID, processes, spans }) {
  for (let next = 0; next < spans.length;) {
    const texts = [];
    for (let length = 0; length < UPLOAD_CHARS && next < spans.length; next++) {
      const text = JSON.stringify(spans[next]);
      texts.push(text);
      length += text.length;
    }
    yield `{"data":[{"traceID":${JSON.stringify(traceID)},"spans":[${texts.join(',')}],"processes":${JSON.stringify(processes ?? {})}}]}`;
  }
}

/** Clamps a time from a file to an integer that the server can parse. @param {number} nanos */
const toSafeNanos = (nanos) => Math.max(-(2 ** 60), Math.min(Math.round(nanos) || 0, 2 ** 60));

/**
 * Has the server analyze the outline of a file. It receives no IDs, and only the attributes that decide the outcome. It refers to spans by
 * their index in the request.
 * @param {Outline} outline
 * @param {AbortSignal} signal
 * @returns {Promise<Outline>}
 */
async function analyzeOutline(outline, signal) {
  const { id, attribute, start, duration, ...columns } = outline.spans;
  const times = { origin: outline.start, start: start.map(toSafeNanos), duration: duration.map(toSafeNanos) };
  const errors = outline.errors?.map(({ text, ...error }) => error);
  const { names, services, outcome_inputs } = outline;
  const body = JSON.stringify({ ...columns, ...times, errors, outcome_inputs, names, services });
  /** @type {Required<Outline>} */
  const analysis = (await fetchJson('ui/explain', {}, { body, signal })).value.traces[0];
  const toIndex = (/** @type {string} */ hex) => parseInt(hex, 16);
  for (const cause of analysis.explained.causes) {
    cause.error = outline.errors?.find((error) => error.span === toIndex(cause.span.id))?.text ?? null;
  }
  for (const { span } of [...analysis.explained.causes, ...analysis.explained.waits]) span.id = id[toIndex(span.id)] ?? '';
  const indexes = analysis.spans.id.map(toIndex);
  const spans = {
    ...analysis.spans,
    id: indexes.map((index) => id[index] ?? ''),
    attribute: indexes.map((index) => attribute?.[index] ?? -1),
  };
  return { ...outline, ...analysis, trace_id: outline.trace_id, spans };
}
