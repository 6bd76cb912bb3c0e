// All events of a trace in the order of time, each with its span.

import { rows } from '../shared/api.js';
import { fill, make } from '../shared/dom.js';
import { count, counted, duration } from '../shared/format.js';
import { Part } from '../shared/part.js';
import { table } from '../shared/table.js';
import { nameOf, serviceOf } from './outline.js';

/** @typedef {import('./view.js').View} View */
/** @typedef {import('./types.js').Source} Source */
/** @typedef {{ span: string, at: number, name: string, text: string, failed: boolean }} Event `at`: since the trace's start */

/** Spans with events that are read; beyond them a line says so. */
const MOST = 2000;
const FIELD = /^event:(event_name|event_time_unix_nano|event_attr:(.+)):(\d+)$/;

/** The events of a row of LogsQL. @param {Record<string, string>} row @param {bigint} origin @returns {Event[]} */
export function eventsOf(row, origin) {
  /** @type {Map<string, Event & { values: string[] }>} */
  const found = new Map();
  for (const [field, value] of Object.entries(row)) {
    const [, what = '', key = '', place = ''] = FIELD.exec(field) ?? [];
    if (!place) continue;
    let event = found.get(place);
    if (!event) found.set(place, (event = { span: row['span_id'] ?? '', at: 0, name: '', text: '', failed: false, values: [] }));
    if (what === 'event_name') event.name = value;
    else if (what === 'event_time_unix_nano') event.at = Number(BigInt(value) - origin);
    else if (key === 'exception.message') event.text = value;
    else if (key !== 'exception.stacktrace') event.values.push(`${key} = ${value}`);
  }
  return [...found.values()].map(({ values, ...event }) => {
    const text = [event.text, ...values].filter(Boolean).join('  ·  ');
    return { ...event, failed: event.name === 'exception', text };
  });
}

/** @param {View} view @param {{ source: Source, signal: AbortSignal }} how */
export function events(view, how) {
  const element = make('div', { class: 'scroll other-view', tabindex: '0', role: 'region', 'aria-label': 'Events' });
  const part = new Part(element, how.signal);
  const { trace } = view.model;
  void part.show(
    (signal) => (how.source.fromFile ? fromSpans(view, how.source, signal) : ask(trace.traceId, trace.origin, signal)),
    ({ list, cut }, body) => {
      if (list.length === 0) return fill(body, make('p', { class: 'notice' }, 'No span of this trace has events.'));
      const places = new Map(view.model.trace.id.map((id, span) => [id, span]));
      // Events have the clocks of their spans.
      for (const event of list) event.at += view.model.trace.moved[places.get(event.span) ?? -1] ?? 0;
      list.sort((a, b) => a.at - b.at);
      fill(
        body,
        make(
          'p',
          { class: 'note' },
          cut ? `${counted(list.length, 'event')} from the first ${count(MOST)} spans that have events` : counted(list.length, 'event'),
        ),
        table(
          null,
          [['Offset', 'n'], 'Event', 'Span', 'Attributes'],
          list.map((event) => line(view, event, places.get(event.span) ?? -1)),
        ),
      );
    },
  );
  return element;
}

/** @param {string} traceId @param {bigint} origin @param {AbortSignal} signal */
async function ask(traceId, origin, signal) {
  const found = await rows(`trace_id:=${traceId} "event:event_time_unix_nano":*`, { limit: MOST + 1 }, { signal });
  return { list: found.rows.slice(0, MOST).flatMap((row) => eventsOf(row, origin)), cut: found.rows.length > MOST, partial: found.partial };
}

/** @param {View} view @param {Source} source @param {AbortSignal} signal */
async function fromSpans(view, source, signal) {
  const { trace } = view.model;
  const spans = await source.spans(trace.id.slice(0, MOST), signal);
  const list = spans.flatMap((span) =>
    span.events.map((event) => ({
      span: span.id,
      at: Number(span.start - trace.origin) + event.at,
      name: event.name,
      failed: event.name === 'exception',
      text: event.attributes
        .filter(({ key }) => key !== 'exception.stacktrace')
        .map(({ key, value }) => `${key} = ${value}`)
        .join('  ·  '),
    })),
  );
  return { list, cut: trace.count > MOST, partial: false };
}

/** @param {View} view @param {Event} event @param {number} span */
function line(view, event, span) {
  const { trace } = view.model;
  // Spans that came since may have moved it to another place.
  const select = () => view.select(view.model.trace.id.indexOf(event.span));
  return make(
    'tr',
    { class: span >= 0 ? view.model.colour(span) : null },
    make('td', { class: 'n' }, duration(event.at)),
    make('td', { class: event.failed ? 'failed' : null }, event.failed && make('b', { class: 'exclaim' }, '!'), event.name || 'event'),
    make(
      'td',
      {},
      span >= 0 &&
        make(
          'button',
          { type: 'button', class: 'operation-name cut', onclick: select },
          make('span', { class: 'mark' }),
          make('span', { class: 'second' }, serviceOf(trace, span)),
          ' ',
          nameOf(trace, span),
        ),
    ),
    make('td', { class: 'cut wide', title: event.text }, event.text),
  );
}
