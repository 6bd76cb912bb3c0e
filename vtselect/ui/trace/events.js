// The events of a trace in time order, each with its span.

import { setChildren, make } from '../shared/dom.js';
import { count, pluralize, duration } from '../shared/format.js';
import { AsyncPanel } from '../shared/panel.js';
import { table } from '../shared/table.js';
import { locateSpans } from './find.js';
import { detailsOf, hasFailed, nameOf, serviceOf } from './outline.js';

/** @typedef {import('./view.js').TraceView} TraceView */
/** @typedef {import('./linked.js').LinkedTraces} LinkedTraces */
/** @typedef {{ span: number, at: number, name: string, text: string, failed: boolean }} SpanEvent `at`: since the trace's start */

/** Maximum number of spans whose events are loaded. A note says when there are more. */
const MAX_SPANS = 2000;

/** @param {TraceView} view @param {{ linked: LinkedTraces, signal: AbortSignal }} options */
export function events(view, options) {
  const element = make('div', { class: 'scroll other-view', tabindex: '0', role: 'region', 'aria-label': 'Events' });
  const panel = new AsyncPanel(element, options.signal);
  view.watch(['model', 'scope'], () => {
    // The rows refer to the spans of one model, and belong to one filter.
    panel.clear();
    void panel.show(
      (signal) => loadEvents(view, options.linked, signal),
      (loaded, body) => setChildren(body, eventTable(view, loaded)),
    );
  });
  return element;
}

/** @param {TraceView} view @param {LinkedTraces} linked @param {AbortSignal} signal */
async function loadEvents(view, linked, signal) {
  const { trace } = view.model;
  const found = locateSpans(trace, await Promise.all(linked.sources.map((source) => source.findWithEvents(signal))));
  signal.throwIfAborted();
  const inScope = [...found.spans].filter((span) => view.isInScope(span));
  const isNotable = (/** @type {number} */ span) => Number(hasFailed(trace, span) || view.isMatch(span));
  const chosen = inScope.toSorted((a, b) => isNotable(b) - isNotable(a)).slice(0, MAX_SPANS);
  const lists = linked.sources.map(async (source, traceIndex) => {
    const spans = chosen.filter((span) => trace.of[span] === traceIndex);
    const loaded = await source.spans([...new Set(spans.map((span) => trace.id[span] ?? ''))], signal);
    return spans.flatMap((span) => eventsOf(trace, span, detailsOf(trace, span, loaded)));
  });
  const list = (await Promise.all(lists)).flat().sort((a, b) => a.at - b.at);
  return { list, omittedSpans: inScope.length - chosen.length + found.notShown, partial: found.partial };
}

/**
 * @param {import('./types.js').Trace} trace @param {number} span @param {import('./types.js').SpanDetails | undefined} details
 * @returns {SpanEvent[]}
 */
function eventsOf(trace, span, details) {
  return (details?.events ?? []).map(({ name, at, attributes }) => {
    const message = attributes.find(({ key }) => key === 'exception.message')?.value;
    const others = attributes.filter(({ key }) => key !== 'exception.message' && key !== 'exception.stacktrace');
    const text = [message, ...others.map(({ key, value }) => `${key} = ${value}`)].filter(Boolean).join('  ·  ');
    // The start includes the correction of clock skew.
    return { span, at: (trace.start[span] ?? 0) + at, name, text, failed: name === 'exception' };
  });
}

/** @param {TraceView} view @param {Awaited<ReturnType<typeof loadEvents>>} loaded */
function eventTable(view, { list, omittedSpans, partial }) {
  if (list.length === 0 && omittedSpans === 0 && !partial) {
    return [make('p', { class: 'notice' }, view.isNarrowed ? 'None of the chosen spans has events.' : 'No span of this trace has events.')];
  }
  const total = `${pluralize(list.length, 'event')}${view.isNarrowed ? ' of the chosen spans' : ''}`;
  const omitted = omittedSpans > 0 && `. Those of ${count(omittedSpans)} more spans are left out: use Find or a subtree to choose fewer.`;
  return [
    make('p', { class: 'note' }, total, omitted),
    table(
      null,
      [['Offset', 'n'], 'Event', 'Span', 'Attributes'],
      list.map((event) => eventRow(view, event)),
    ),
  ];
}

/** @param {TraceView} view @param {SpanEvent} event */
function eventRow(view, event) {
  const { trace } = view.model;
  const { span } = event;
  return make(
    'tr',
    { class: view.model.color(span) },
    make('td', { class: 'n' }, duration(event.at)),
    make('td', { class: event.failed ? 'failed' : null }, event.failed && make('b', { class: 'exclaim' }, '!'), event.name || 'event'),
    make(
      'td',
      {},
      make(
        'button',
        { type: 'button', class: 'operation-name cut', onclick: () => view.select(span) },
        make('span', { class: 'mark' }),
        make('span', { class: 'second' }, serviceOf(trace, span)),
        ' ',
        nameOf(trace, span),
      ),
    ),
    make('td', { class: 'cut wide', title: event.text }, event.text),
  );
}
