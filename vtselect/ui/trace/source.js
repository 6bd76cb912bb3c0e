// Where a trace comes from: the server, or a file that was dropped on a page.

import { json } from '../shared/api.js';
import { fromFile } from '../shared/file.js';
import { readOtlp } from './otlp.js';
import { readOutline, readOutlines } from './outline.js';

/** @typedef {import('./types.js').Source} Source */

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
        { trace_id: traceId, column: this.attribute ? [this.attribute] : TELLING },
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
    async outline() {
      const { jaegerOutline } = await import('./jaeger.js');
      return { trace: spans.size > 0 ? readOutline(jaegerOutline(held.trace)) : null, partial: false };
    },
    async spans(ids) {
      const { jaegerSpan } = await import('./jaeger.js');
      return ids.flatMap((id) => (spans.has(id) ? [jaegerSpan(held.trace, spans.get(id))] : []));
    },
  };
}
