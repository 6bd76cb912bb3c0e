// Where a trace comes from: the server, or a file that was dropped on a page.

import { json } from '../shared/api.js';
import { fromFile } from '../shared/file.js';
import { readOtlp } from './otlp.js';
import { readOutline, readOutlines } from './outline.js';

/** @typedef {import('./types.js').Source} Source */
/** @typedef {import('./types.js').Outline} Outline */

/** What a row shows of its span: the first of these that it has. */
const TELLING = [
  'status_message',
  'db.query.text',
  'db.statement',
  'http.response.status_code',
  'http.status_code',
  'rpc.grpc.status_code',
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

/** @param {string} traceId @param {string} [attribute] What rows show instead @returns {Source} */
export function serverSource(traceId, attribute = '') {
  return {
    fromFile: false,
    attribute,
    async outline(signal) {
      const { value, partial } = await json(
        'ui/outline',
        { trace_id: traceId, explain: 1, column: this.attribute ? [this.attribute] : TELLING },
        { signal },
      );
      return { trace: readOutlines(value)[0] ?? null, partial: partial || value.partial === true };
    },
    async spans(ids, signal) {
      const { value } = await json('ui/spans', { trace_id: traceId, span_id: ids }, { signal });
      return readOtlp(value);
    },
  };
}

/** @returns {Source | null} Nothing after a reload: files are not stored */
export function fileSource() {
  const held = fromFile();
  if (!held) return null;
  /** @type {Map<string, any>} */
  const spans = new Map((held.trace.spans ?? []).map((/** @type {any} */ span) => [String(span.spanID), span]));
  return {
    fromFile: true,
    attribute: '',
    async outline(signal) {
      const { jaegerOutline } = await import('./jaeger.js');
      return { trace: spans.size > 0 ? readOutline(await explained(jaegerOutline(held.trace), signal)) : null, partial: false };
    },
    async spans(ids) {
      const { jaegerSpan } = await import('./jaeger.js');
      return ids.flatMap((id) => (spans.has(id) ? [jaegerSpan(held.trace, spans.get(id))] : []));
    },
  };
}

/** Whatever a file has for a time, as a number that the server reads. @param {number} nanos */
const whole = (nanos) => Math.max(-(2 ** 60), Math.min(Math.round(nanos) || 0, 2 ** 60));

/**
 * Has the server explain the outline of a file. It gets neither ids nor attributes, and names each span by its place in what it got.
 * @param {Outline} own @param {AbortSignal} signal @returns {Promise<Outline>}
 */
async function explained(own, signal) {
  const { id, attribute, start, duration, ...columns } = own.spans;
  const times = { origin: own.start, start: start.map(whole), duration: duration.map(whole) };
  const body = JSON.stringify({ ...columns, ...times, names: own.names, services: own.services });
  /** @type {Required<Outline>} */
  const said = (await json('ui/explain', {}, { body, signal })).value.traces[0];
  const place = (/** @type {string} */ given) => parseInt(given, 16);
  for (const { span } of [...said.explained.causes, ...said.explained.waits]) span.id = id[place(span.id)] ?? '';
  const places = said.spans.id.map(place);
  const spans = { ...said.spans, id: places.map((at) => id[at] ?? ''), attribute: places.map((at) => attribute?.[at] ?? -1) };
  return { ...own, ...said, trace_id: own.trace_id, spans };
}
