// The events and errors that timeline rows show. The outline has neither, because they would make that of a large trace too big.

import { queryRows } from '../shared/api.js';
import { quote } from '../shared/logsql.js';

/** @typedef {import('./types.js').SpanAnnotation} SpanAnnotation */

const GRPC_STATUS_KEY = 'rpc.grpc.status_code';
const GRPC_STATUS_FIELD = `span_attr:${GRPC_STATUS_KEY}`;
/** By code. OK is not worth showing. */
const GRPC_STATUSES = [
  '',
  'CANCELLED',
  'UNKNOWN',
  'INVALID_ARGUMENT',
  'DEADLINE_EXCEEDED',
  'NOT_FOUND',
  'ALREADY_EXISTS',
  'PERMISSION_DENIED',
  'RESOURCE_EXHAUSTED',
  'FAILED_PRECONDITION',
  'ABORTED',
  'OUT_OF_RANGE',
  'UNIMPLEMENTED',
  'INTERNAL',
  'UNAVAILABLE',
  'DATA_LOSS',
  'UNAUTHENTICATED',
];
const EXCEPTION_KEYS = ['exception.type', 'exception.message'];
const EVENT_FIELDS = ['name', 'time_unix_nano', ...EXCEPTION_KEYS.map((key) => `attr:${key}`)];

/** A pause is notable if it takes this share of the request. */
const MIN_PAUSE_SHARE = 0.05;

/**
 * Reads only the needed fields, because a whole span may have megabytes of prompts or stack traces.
 * @param {string} traceId @param {string[]} ids @param {AbortSignal} signal
 */
export async function fetchAnnotations(traceId, ids, signal) {
  const spans = `trace_id:=${traceId.padStart(32, '0')} span_id:in(${ids.join(',')})`;
  const fields = ['span_id', 'start_time_unix_nano', quote(GRPC_STATUS_FIELD), ...EVENT_FIELDS.map((name) => `"event:event_${name}:*"`)];
  const query = `${spans} ("event:event_time_unix_nano":* or ${quote(GRPC_STATUS_FIELD)}:>0) | fields ${fields.join(', ')}`;
  const { rows } = await queryRows(query, {}, { signal, auxiliary: true, background: true });
  return rows.map((row) => {
    const start = BigInt(row['start_time_unix_nano'] ?? 0);
    const indexes = Object.keys(row).flatMap((field) => (row[field] && /^event:event_time_unix_nano:(\d+)$/.exec(field)?.[1]) || []);
    const events = indexes.map((index) => ({
      name: row[`event:event_name:${index}`] ?? '',
      at: Number(BigInt(row[`event:event_time_unix_nano:${index}`] ?? 0) - start),
      attributes: EXCEPTION_KEYS.map((key) => ({ key, value: row[`event:event_attr:${key}:${index}`] ?? '' })),
    }));
    return toAnnotation({
      id: row['span_id'] ?? '',
      start,
      events,
      attributes: [{ key: GRPC_STATUS_KEY, value: row[GRPC_STATUS_FIELD] ?? '' }],
    });
  });
}

/** @typedef {{ attributes: { key: string, value: string }[] }} WithAttributes */

/** @param {WithAttributes} owner @param {string} key */
const valueOf = ({ attributes }, key) => attributes.find((attribute) => attribute.key === key)?.value ?? '';

/**
 * @param {WithAttributes & { id: string, start: bigint, events: (WithAttributes & { name: string, at: number })[] }} span
 * @returns {SpanAnnotation}
 */
export function toAnnotation(span) {
  const events = span.events.toSorted((a, b) => a.at - b.at);
  const exceptions = events.map((event) => EXCEPTION_KEYS.flatMap((key) => valueOf(event, key) || []).join(': '));
  return {
    id: span.id,
    start: span.start,
    events: events.map(({ name, at }) => ({ name: name || 'event', at })),
    exception: exceptions.findLast(Boolean) ?? '',
    grpcStatus: GRPC_STATUSES[Number(valueOf(span, GRPC_STATUS_KEY))] ?? '',
  };
}

/**
 * The longest time between two events of a span, such as a wait for a lock, if it matters and its children cannot explain it.
 * @param {import('./types.js').Trace} trace @param {number} span @param {SpanAnnotation['events']} events
 * @returns {{ name: string, at: number, length: number } | null} With the event at which it began
 */
export function longestPause(trace, span, events) {
  const elapsed = trace.duration[span] ?? 0;
  const inside = events.filter(({ at }) => at >= 0 && at <= elapsed);
  const pauses = inside.map((event, index) => ({ ...event, length: (inside[index + 1] ?? event).at - event.at }));
  const [longest] = pauses.sort((a, b) => b.length - a.length);
  const childTime = elapsed - (trace.self[span] ?? 0);
  return longest && longest.length > Math.max(2 * childTime, MIN_PAUSE_SHARE * (trace.duration[trace.root] ?? 0)) ? longest : null;
}
