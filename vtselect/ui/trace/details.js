// The details panel for the selected span, next to the tree.

import { pageUrl } from '../shared/address.js';
import { serverInfo } from '../shared/about.js';
import { setChildren, icon, make } from '../shared/dom.js';
import { count, duration, formatPercent } from '../shared/format.js';
import { button } from '../shared/notice.js';
import { AsyncPanel } from '../shared/panel.js';
import { copyText } from '../shared/toast.js';
import { longestPause, toAnnotation } from './annotations.js';
import { attributeList } from './attributes.js';
import { formatCallCount } from './causes.js';
import { describeConcurrency } from './concurrency.js';
import { linkList } from './links.js';
import { SPAN_KINDS, detailsOf, endOf, hasFailed, nameOf, serviceOf } from './outline.js';
import { externalLinksFor } from './templates.js';
import { fetchBaselineRank } from './baseline.js';
import { timeOutsideServer } from './transit.js';

/** @typedef {import('./view.js').TraceView} TraceView */
/** @typedef {import('./types.js').Trace} Trace */
/** @typedef {import('./types.js').TraceSource} TraceSource */
/** @typedef {import('./types.js').SpanDetails} SpanDetails */
/** @typedef {import('./types.js').CallGroup} CallGroup */
/** @typedef {import('./linked.js').LinkedTraces} LinkedTraces */

const STATUS_LABELS = ['unset', 'ok', 'failed'];
/** Debounces requests while the user moves through rows by keyboard. */
const DEBOUNCE_MS = 80;
const MIN_ATTRIBUTES_FOR_SEARCH = 12;
const BASELINE_PLACEHOLDER = ['…', 'Slower than', '…'];

/**
 * @param {TraceView} view
 * @param {{ source: TraceSource, linked: LinkedTraces, column: (key: string) => void, signal: AbortSignal }} options
 */
export function detailsPanel(view, options) {
  const facts = make('div', { class: 'span-facts' });
  const rest = make('div', { class: 'rest' });
  const panel = new AsyncPanel(rest, options.signal);
  const close = make(
    'button',
    { type: 'button', class: 'close-details', 'aria-label': 'Close details', onclick: () => setClosed(true) },
    icon('close'),
  );
  const element = make('aside', { class: 'details', tabindex: '0', 'aria-label': 'Details of the selected span' }, close, facts, rest);
  // Let the navigation keys scroll this element instead of triggering shortcuts.
  element.addEventListener('keydown', (event) => {
    if (/^(Arrow|Page|Home|End| )/.test(event.key)) event.stopPropagation();
  });
  let timer = 0;
  let shownKey = '';
  /** The baseline duration of the operation, and the rank of this call. */
  let baselineTexts = BASELINE_PLACEHOLDER;

  const draw = () => {
    const { trace } = view.model;
    const span = view.selected;
    const group = view.group(view.row);
    // The index may change as spans arrive, so key by ID to keep the loaded details. The kind is included because the client and server
    // spans of a call may share an ID.
    const key = `${trace.traces[trace.of[span] ?? 0]?.traceId} ${trace.id[span]} ${trace.kind[span]} ${group ? 'group' : 'span'}`;
    setChildren(
      facts,
      group
        ? groupFacts(view, group)
        : spanFacts(view, span, options.source.fromFile ? null : key === shownKey ? baselineTexts : BASELINE_PLACEHOLDER),
    );
    if (key === shownKey) return;
    [shownKey, baselineTexts] = [key, BASELINE_PLACEHOLDER];
    // The details of the previous span must not stay under this name, even if the request fails.
    panel.clear();
    clearTimeout(timer);
    timer = window.setTimeout(() => (isClosed() ? (shownKey = '') : void load(trace, span, key)), DEBOUNCE_MS);
  };
  /** @param {Trace} trace @param {number} span @param {string} key The value of `shownKey` until another span is selected */
  const load = async (trace, span, key) => {
    const id = trace.id[span] ?? '';
    const baselineRequest = options.source.fromFile ? null : fetchBaselineRank(trace, span, options.signal).catch(() => undefined);
    await panel.show(
      async (signal) => detailsOf(trace, span, await options.linked.source(trace.of[span] ?? 0).spans([id], signal)),
      (details, body) => {
        if (!details)
          return setChildren(body, make('p', { class: 'second' }, 'This span is no longer stored, or its storage cannot be read.'));
        setChildren(body, spanSections(view, trace, span, details, options));
        element.scrollTop = 0;
      },
    );
    const found = await baselineRequest;
    if (key !== shownKey) return;
    if (found) baselineTexts = [duration(found.median), found.isSlower ? 'Slower than' : 'Faster than', `${found.than} similar spans`];
    else baselineTexts = [found === null ? 'too few calls for a baseline' : 'could not be read'];
    draw();
  };
  const isClosed = () => element.classList.contains('shut');
  /** A span may be large, so it is loaded only while the panel is open. @param {boolean} closed */
  const setClosed = (closed) => {
    element.classList.toggle('shut', closed);
    if (!closed && shownKey === '') draw();
  };

  view.watch(['selected', 'model', 'causes'], draw);
  options.signal.addEventListener('abort', () => clearTimeout(timer));
  return { element, shut: setClosed };
}

/**
 * @param {TraceView} view
 * @param {number} span
 * @param {string[] | null} baselineTexts The baseline, and a title and text for the rank of this call
 */
function spanFacts(view, span, baselineTexts) {
  const { trace } = view.model;
  const id = trace.id[span] ?? '';
  const elapsed = trace.duration[span] ?? 0;
  const selfTime = trace.self[span] ?? 0;
  const failed = hasFailed(trace, span);
  const status = STATUS_LABELS[trace.status[span] ?? 0] ?? '';
  const criticalTime = trace.critical[span] ?? 0;
  const remark = timeRemark(trace, span);
  const outside = timeOutsideServer(view.model, span);
  const slow = view.causes.some((cause) => cause.span === span && cause.reason === 'slow');
  return [
    make('p', { class: `cut ${view.model.color(span)}` }, make('span', { class: 'mark' }), serviceOf(trace, span)),
    make('h1', {}, nameOf(trace, span)),
    definitionList([
      ['Duration', make('b', { class: slow ? 'warning' : null }, duration(elapsed))],
      baselineTexts !== null && ['Baseline', baselineTexts[0]],
      baselineTexts !== null && baselineTexts[1] !== undefined && [baselineTexts[1], baselineTexts[2]],
      ...waitFacts(view, span),
      outside !== null && ['Outside the server', make(outside.isNotable ? 'b' : 'span', {}, duration(outside.nanos))],
      ['Self time', selfTime >= elapsed ? `${duration(selfTime)}, 100 %` : `${duration(selfTime)}, ${formatPercent(selfTime / elapsed)}`],
      criticalTime > 0 && ['Critical path', `${duration(criticalTime)}`],
      ['Start', (trace.start[span] ?? 0) > 0 ? `after ${duration(trace.start[span] ?? 0)}` : 'at trace start'],
      [
        'Kind, status',
        [
          SPAN_KINDS[trace.kind[span] ?? 0] ?? '',
          ', ',
          failed ? make('b', { class: 'failed' }, 'failed') : status,
          failed && status === 'unset' && ' (status unset)',
        ],
      ],
      ['Span ID', make('button', { type: 'button', class: 'act mono', title: 'Copy', onclick: () => copyText(id, 'the span ID') }, id)],
    ]),
    outside?.isNotable &&
      make('p', { class: 'second small' }, 'Most of this call passed in the network, a proxy or a queue between the two services.'),
    remark && make('p', { class: 'second small' }, remark),
    make(
      'p',
      { class: 'row span-actions' },
      (view.model.tree.below[span] ?? 0) > 0 &&
        button(
          view.subtree === span ? 'Whole tree' : 'Only this subtree',
          () => view.showSubtree(view.subtree === span ? -1 : span),
          'act',
        ),
      button('Zoom to span', () => view.zoom(trace.start[span] ?? 0, endOf(trace, span)), 'act'),
      trace.services.length > 1 && button(`Hide ${serviceOf(trace, span)}`, () => view.toggleService(trace.service[span] ?? 0), 'act'),
    ),
  ];
}

/** Describes anything unusual about the timing of a span. @param {Trace} trace @param {number} span */
function timeRemark(trace, span) {
  const [moved, parent] = [trace.moved[span] ?? 0, trace.parent[span] ?? -1];
  if (moved !== 0) return `Shown ${duration(Math.abs(moved))} ${moved > 0 ? 'later' : 'earlier'} than reported, to correct clock skew.`;
  if (parent < 0 || trace.of[parent] !== trace.of[span] || SPAN_KINDS[trace.kind[span] ?? 0] === 'consumer') return '';
  if ((trace.start[span] ?? 0) < (trace.start[parent] ?? 0)) return 'This span starts before its parent.';
  return endOf(trace, span) > endOf(trace, parent) ? 'This span ends after its parent.' : '';
}

/** @param {TraceView} view @param {number} span @returns {[string, import('../shared/dom.js').Child][]} */
function waitFacts(view, span) {
  const wait = view.waits.get(span);
  if (!wait) return [];
  const isCause = view.causes.some((cause) => cause.span === span && cause.reason === 'waited');
  /** @type {ReturnType<typeof waitFacts>} */
  const facts = [
    [wait.sent ? 'Message queue wait' : 'Queue wait', make('b', { class: isCause ? 'warning' : null }, duration(wait.waited))],
  ];
  if (wait.usual !== null) facts.push(['Baseline wait', duration(wait.usual)]);
  if (wait.other) {
    const href = pageUrl(`trace/${wait.other.trace_id}`, { span: wait.other.span_id });
    facts.push([wait.sent ? 'Consumed by' : 'Produced by', make('a', { class: 'act', href }, wait.sent ? wait.service : 'a linked span')]);
  }
  return facts;
}

/** @param {TraceView} view @param {CallGroup} group */
function groupFacts(view, group) {
  const { trace } = view.model;
  const first = group.members[0] ?? 0;
  /** @param {number} elapsed */
  const callButton = (elapsed) =>
    button(duration(elapsed), () => view.select(group.members.find((member) => trace.duration[member] === elapsed) ?? first), 'act');
  const cause = view.causes.find((cause) => cause.group === group);
  const baseline = cause?.usual ?? null;
  return [
    make('p', { class: `cut ${view.model.color(first, group)}` }, make('span', { class: 'mark' }), group.service),
    make('h1', {}, group.name),
    group.operation && make('code', { class: 'long' }, group.operation),
    definitionList([
      [
        'Calls',
        [
          make('b', { class: cause?.reason === 'repeated' ? 'warning' : null }, count(group.members.length)),
          `, ${describeConcurrency(group)}`,
        ],
      ],
      group.callees.length > 0 && ['Callee', group.callees.join(', ')],
      baseline !== null && ['Baseline', formatCallCount(baseline)],
      ['Total', duration(group.total)],
      ['Longest', callButton(group.longest)],
      ['Shortest', callButton(group.shortest)],
      group.failed > 0 && ['Failed', make('b', { class: 'failed' }, count(group.failed))],
    ]),
    make('p', { class: 'second small' }, 'The first call is shown below.'),
  ];
}

/** @param {(false | [string, import('../shared/dom.js').Child | import('../shared/dom.js').Child[]])[]} list */
const definitionList = (list) =>
  make(
    'dl',
    {},
    list.flatMap((pair) => (pair ? [make('dt', {}, pair[0]), make('dd', {}, pair[1])] : [])),
  );

/**
 * @param {TraceView} view @param {Trace} trace @param {number} span @param {SpanDetails} details
 * @param {{ source: TraceSource, linked: LinkedTraces, column: (key: string) => void }} options
 */
function spanSections(view, trace, span, details, options) {
  const values = new Map(
    [...details.scope, ...details.resource, ...details.attributes].map((attribute) => [attribute.key, attribute.value]),
  );
  const templateValues = {
    trace_id: trace.traceId,
    span_id: details.id,
    start: details.start,
    end: details.start + BigInt(Math.round(trace.duration[span] ?? 0)),
    attributes: values,
  };
  const externalLinks = make('p', { class: 'row span-actions' });
  void serverInfo().then(({ links }) =>
    setChildren(
      externalLinks,
      ['span', ...values.keys()]
        .flatMap((on) => externalLinksFor(links, on, templateValues))
        .map(({ name, href }) => make('a', { class: 'act', href, target: '_blank', rel: 'noreferrer' }, name)),
      links.length === 0 && make('span', { class: 'second small' }, 'To link to your logs, start vt with --ui.config.'),
    ),
  );
  const isRequest = ['server', 'consumer'].includes(SPAN_KINDS[trace.kind[span] ?? 0] ?? '');
  const context = { trace, column: options.column, ask: !options.source.fromFile, isRequest };
  const attributes = attributeList('Span', details.attributes, 'span_attr:', context);
  const events = eventList(details, context);
  const eventsExplainTime = longestPause(trace, span, toAnnotation(details).events) !== null;
  const lists = [
    ...(eventsExplainTime ? [events, attributes] : [attributes, events]),
    linkList(view, details, options.linked, context),
    attributeList('Resource', details.resource, 'resource_attr:', context),
    attributeList('Scope', details.scope, 'scope_attr:', context),
  ];
  const total = details.attributes.length + details.resource.length + details.scope.length;
  const message = details.message || view.causes.find((cause) => cause.span === span && cause.failed)?.error;
  return [
    message && make('p', { class: 'failed message' }, message),
    externalLinks,
    total >= MIN_ATTRIBUTES_FOR_SEARCH && attributeSearch(() => lists),
    ...lists,
    details.state && [make('h3', {}, 'Trace state'), make('code', { class: 'long' }, details.state)],
    details.dropped.length > 0 && make('p', { class: 'warning small' }, `Dropped by the sender: ${details.dropped.join(', ')}.`),
  ].flat();
}

/** @param {SpanDetails} details @param {import('./attributes.js').AttributeContext} context */
function eventList(details, context) {
  if (details.events.length === 0) return null;
  return make(
    'section',
    { class: 'events-of' },
    make('h3', {}, 'Events'),
    details.events.map((event) =>
      make(
        'div',
        { class: 'span-event' },
        make(
          'p',
          { class: 'event-title' },
          make('span', { class: 'second' }, `+ ${duration(event.at)}`),
          ' ',
          make('b', {}, event.name || 'event'),
        ),
        attributeList('', event.attributes, 'event:event_attr:', context),
      ),
    ),
  );
}

/** A search field that filters the attributes. @param {() => (Element | null)[]} lists */
function attributeSearch(lists) {
  return make(
    'label',
    { class: 'field narrow' },
    icon('search'),
    make('input', {
      type: 'text',
      'aria-label': 'Filter attributes',
      placeholder: 'Filter',
      autocomplete: 'off',
      spellcheck: 'false',
      oninput: (/** @type {Event} */ event) => {
        const text = /** @type {HTMLInputElement} */ (event.target).value.trim().toLowerCase();
        for (const list of lists()) {
          let visibleCount = 0;
          for (const entry of list?.querySelectorAll('.attribute') ?? []) {
            const matches = (entry.getAttribute('data-text') ?? '').toLowerCase().includes(text);
            entry.toggleAttribute('hidden', !matches);
            visibleCount += matches ? 1 : 0;
          }
          list?.toggleAttribute('hidden', text !== '' && visibleCount === 0);
        }
      },
    }),
  );
}
