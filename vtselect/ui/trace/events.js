// All events of a trace in time order, each with its span.

import { queryRows } from '../shared/api.js';
import { setChildren, make } from '../shared/dom.js';
import { count, pluralize, duration } from '../shared/format.js';
import { AsyncPanel } from '../shared/panel.js';
import { table } from '../shared/table.js';
import { nameOf, serviceOf } from './outline.js';

/** @typedef {import('./view.js').TraceView} TraceView */
/** @typedef {import('./types.js').TraceSource} TraceSource */
/** @typedef {{ span: string, at: number, name: string, text: string, failed: boolean }} SpanEvent `at`: since the trace's start */

/** Maximum number of spans whose events are loaded. A note says when there are more. */
const MAX_SPANS = 2000;
const EVENT_FIELD = /^event:(event_name|event_time_unix_nano|event_attr:(.+)):(\d+)$/;

/** The events of a row of LogsQL. @param {Record<string, string>} row @param {bigint} origin @returns {SpanEvent[]} */
export function eventsOf(row, origin) {
  /** @type {Map<string, SpanEvent & { values: string[] }>} */
  const found = new Map();
  for (const [field, value] of Object.entries(row)) {
    const [, fieldName = '', key = '', index = ''] = EVENT_FIELD.exec(field) ?? [];
    if (!index) continue;
    let event = found.get(index);
    if (!event) found.set(index, (event = { span: row['span_id'] ?? '', at: 0, name: '', text: '', failed: false, values: [] }));
    if (fieldName === 'event_name') event.name = value;
    else if (fieldName === 'event_time_unix_nano') event.at = Number(BigInt(value) - origin);
    else if (key === 'exception.message') event.text = value;
    else if (key !== 'exception.stacktrace') event.values.push(`${key} = ${value}`);
  }
  return [...found.values()].map(({ values, ...event }) => {
    const text = [event.text, ...values].filter(Boolean).join('  ·  ');
    return { ...event, failed: event.name === 'exception', text };
  });
}

/** @param {TraceView} view @param {{ source: TraceSource, signal: AbortSignal }} options */
export function events(view, options) {
  const element = make('div', { class: 'scroll other-view', tabindex: '0', role: 'region', 'aria-label': 'Events' });
  const panel = new AsyncPanel(element, options.signal);
  const { trace } = view.model;
  void panel.show(
    (signal) => (options.source.fromFile ? eventsFromFile(view, options.source, signal) : fetchEvents(trace.traceId, trace.origin, signal)),
    ({ list, cut }, body) => {
      if (list.length === 0) return setChildren(body, make('p', { class: 'notice' }, 'No span of this trace has events.'));
      const indexes = new Map(view.model.trace.id.map((id, span) => [id, span]));
      // Apply the clock skew correction of each span to its events.
      for (const event of list) event.at += view.model.trace.moved[indexes.get(event.span) ?? -1] ?? 0;
      list.sort((a, b) => a.at - b.at);
      setChildren(
        body,
        make(
          'p',
          { class: 'note' },
          cut
            ? `${pluralize(list.length, 'event')} from the first ${count(MAX_SPANS)} spans that have events`
            : pluralize(list.length, 'event'),
        ),
        table(
          null,
          [['Offset', 'n'], 'Event', 'Span', 'Attributes'],
          list.map((event) => eventRow(view, event, indexes.get(event.span) ?? -1)),
        ),
      );
    },
  );
  return element;
}

/** @param {string} traceId @param {bigint} origin @param {AbortSignal} signal */
async function fetchEvents(traceId, origin, signal) {
  const found = await queryRows(`trace_id:=${traceId} "event:event_time_unix_nano":*`, { limit: MAX_SPANS + 1 }, { signal });
  return {
    list: found.rows.slice(0, MAX_SPANS).flatMap((row) => eventsOf(row, origin)),
    cut: found.rows.length > MAX_SPANS,
    partial: found.partial,
  };
}

/** @param {TraceView} view @param {TraceSource} source @param {AbortSignal} signal */
async function eventsFromFile(view, source, signal) {
  const { trace } = view.model;
  const spans = await source.spans(trace.id.slice(0, MAX_SPANS), signal);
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
  return { list, cut: trace.count > MAX_SPANS, partial: false };
}

/** @param {TraceView} view @param {SpanEvent} event @param {number} span */
function eventRow(view, event, span) {
  const { trace } = view.model;
  // Look up by ID, because newly arrived spans may have changed the index.
  const select = () => view.select(view.model.trace.id.indexOf(event.span));
  return make(
    'tr',
    { class: span >= 0 ? view.model.color(span) : null },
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
