// Explains why spans and requests were rejected, and lists the addresses whose requests were rejected as a whole.

import { make } from '../shared/dom.js';
import { count } from '../shared/format.js';
import { table } from '../shared/table.js';
import { formatDateTime } from '../shared/time.js';

/** @typedef {import('./types.js').RejectedExport} RejectedExport */

/** By the label `reason` of `vt_rows_dropped_total`. */
export const SPAN_REASONS = /** @type {Record<string, string>} */ ({
  invalid_trace_id: 'invalid trace ID',
  invalid_span_id: 'invalid span ID',
  invalid_parent_span_id: 'invalid parent span ID',
  too_small_timestamp: 'older than the retention',
  closed_day: 'in a read-only partition (see "vtctl reopen")',
  too_big_timestamp: 'too far in the future',
  too_many_fields: 'too many attributes',
  too_many_empty_fields: 'too many empty attributes, events or links',
  too_long_field_name: 'attribute key too long',
  too_deep_value: 'attribute value nested too deeply',
  invalid_utf8: 'invalid UTF-8',
  invalid_protobuf: 'invalid protobuf',
  invalid_span: 'unreadable',
});

const REQUEST_REASONS = /** @type {Record<number, string>} */ ({
  400: 'malformed request',
  401: 'missing or invalid credentials',
  402: 'storage quota used up',
  403: 'access denied',
  404: 'wrong path or port',
  405: 'wrong path or port',
  413: 'request too large',
  415: 'unsupported content type or encoding',
  429: 'rate limit, overload or full disk',
  503: 'storage unavailable',
  504: 'request body too slow',
});

/** After these statuses, OTLP senders are expected to retry. */
const RETRYABLE = [429, 502, 503, 504];

/** @param {RejectedExport[]} exports */
export function rejectedExportTable(exports) {
  if (exports.length === 0) return null;
  const columns = ['Address', 'Tenant', 'Rejected requests', 'Spans'];
  return make(
    'div',
    { class: 'scroll', tabindex: '0', role: 'group', 'aria-label': 'Rejected requests' },
    table(null, columns, exports.map(row)),
  );
}

/** @param {RejectedExport} rejected */
function row({ address, tenant, status, requests, last_at: lastAt }) {
  return make(
    'tr',
    {},
    make('th', { scope: 'row' }, address || 'unknown'),
    make('td', {}, tenant ?? 'unknown'),
    make(
      'td',
      {},
      make('b', { class: 'failed' }, count(requests)),
      ` with status ${status}: ${REQUEST_REASONS[status] ?? 'see the log'} `,
      make('span', { class: 'second' }, `(last at ${formatDateTime(BigInt(lastAt))})`),
    ),
    make('td', {}, RETRYABLE.includes(status) ? 'lost unless the sender retried' : 'lost'),
  );
}
