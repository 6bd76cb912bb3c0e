// Where there is nothing at the time that is shown: when the latest span came, or how to send the first one.

import { change } from './address.js';
import { rows } from './api.js';
import { make } from './dom.js';
import { button } from './notice.js';
import { iso, moment, times, when } from './time.js';

/** @param {string} filter LogsQL @param {AbortSignal} signal */
export async function latest(filter, signal) {
  const {
    rows: [row],
  } = await rows(`${filter} | stats max(_time) last`, {}, { signal });
  const last = moment(row?.last ?? '');
  if (last !== null) {
    const to = { range: null, from: iso(last - 3_600_000_000_000n), to: iso(last + 1_000_000_000n) };
    return make(
      'p',
      { class: 'row' },
      `The latest match is from ${when(last)}.`,
      button('Jump to that time', () => change(to)),
    );
  }
  const {
    rows: [any],
  } = await rows('* | limit 1 | fields _time', {}, { signal });
  return any ? make('p', {}, 'No stored span matches this filter.') : sending();
}

/** The same where nothing is there at this time; else nothing. @param {string} filter LogsQL @param {import('./time.js').Range} range @param {AbortSignal} signal */
export async function latestUnlessHere(filter, range, signal) {
  const here = await rows(`${filter} | limit 1 | fields _time`, times(range), { signal });
  return here.rows.length ? [] : [await latest(filter, signal)].flat();
}

/** On an empty store. */
function sending() {
  return [
    make('p', {}, 'No spans are stored yet. Configure an application to send them:'),
    make(
      'pre',
      { class: 'mono' },
      `export OTEL_EXPORTER_OTLP_ENDPOINT=${location.origin}\nexport OTEL_EXPORTER_OTLP_PROTOCOL=http/protobuf\nexport OTEL_SERVICE_NAME=shop`,
    ),
  ];
}
