// The empty state for a time range without data: the time of the latest span, or how to send the first one.

import { setParams } from './address.js';
import { queryRows } from './api.js';
import { make } from './dom.js';
import { button } from './notice.js';
import { toIso, parseTime, rangeParams, formatDateTime } from './time.js';

/** @param {string} filter LogsQL @param {AbortSignal} signal */
export async function latestSpanHint(filter, signal) {
  const {
    rows: [row],
  } = await queryRows(`${filter} | stats max(_time) last`, {}, { signal });
  const last = parseTime(row?.last ?? '');
  if (last !== null) {
    const rangeParams = { range: null, from: toIso(last - 3_600_000_000_000n), to: toIso(last + 1_000_000_000n) };
    return make(
      'p',
      { class: 'row' },
      `The latest match is from ${formatDateTime(last)}.`,
      button('Jump to that time', () => setParams(rangeParams)),
    );
  }
  const {
    rows: [any],
  } = await queryRows('* | limit 1 | fields _time', {}, { signal });
  return any ? make('p', {}, 'No stored span matches this filter.') : setupInstructions();
}

/**
 * Like `latestSpanHint`, but empty if the range has matching spans.
 * @param {string} filter LogsQL
 * @param {import('./time.js').TimeRange} range
 * @param {AbortSignal} signal
 */
export async function hintIfRangeEmpty(filter, range, signal) {
  const inRange = await queryRows(`${filter} | limit 1 | fields _time`, rangeParams(range), { signal });
  return inRange.rows.length ? [] : [await latestSpanHint(filter, signal)].flat();
}

/** Setup instructions for an empty store. */
function setupInstructions() {
  return [
    make('p', {}, 'No spans are stored yet. Configure an application to send them:'),
    make(
      'pre',
      { class: 'mono' },
      `export OTEL_EXPORTER_OTLP_ENDPOINT=${location.origin}\nexport OTEL_EXPORTER_OTLP_PROTOCOL=http/protobuf\nexport OTEL_SERVICE_NAME=shop`,
    ),
  ];
}
