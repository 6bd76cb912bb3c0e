// All that is known of the selected span, beside the tree.

import { link } from '../shared/address.js';
import { about } from '../shared/about.js';
import { fill, icon, make } from '../shared/dom.js';
import { count, duration, share } from '../shared/format.js';
import { button } from '../shared/notice.js';
import { Part } from '../shared/part.js';
import { attributeList } from './attributes.js';
import { usualCalls } from './causes.js';
import { linkList } from './links.js';
import { FAILED, KINDS, endOf, nameOf, serviceOf } from './outline.js';
import { linksOn } from './templates.js';
import { standing } from './usual.js';

/** @typedef {import('./view.js').View} View */
/** @typedef {import('./types.js').Trace} Trace */
/** @typedef {import('./types.js').Source} Source */
/** @typedef {import('./types.js').Full} Full */
/** @typedef {import('./types.js').Group} Group */
/** @typedef {import('./linked.js').Linked} Linked */

const STATES = ['unset', 'ok', 'failed'];
/** Moving through rows by key should not ask for each of them. */
const REST = 80;
const NARROW_FROM = 12;
const WAITING = ['…', 'Slower than', '…'];

/**
 * @param {View} view
 * @param {{ source: Source, linked: Linked, column: (key: string) => void, signal: AbortSignal }} how
 */
export function details(view, how) {
  const facts = make('div', { class: 'span-facts' });
  const rest = make('div', { class: 'rest' });
  const part = new Part(rest, how.signal);
  const close = make(
    'button',
    { type: 'button', class: 'close-details', 'aria-label': 'Close details', onclick: () => shut(true) },
    icon('close'),
  );
  const element = make('aside', { class: 'details', tabindex: '0', 'aria-label': 'Details of the selected span' }, close, facts, rest);
  // Its own keys scroll it.
  element.addEventListener('keydown', (event) => {
    if (/^(Arrow|Page|Home|End| )/.test(event.key)) event.stopPropagation();
  });
  let wanted = 0;
  let shown = '';
  /** How long its operation usually takes, and how many calls are faster. */
  let stands = WAITING;

  const draw = () => {
    const { trace } = view.model;
    const span = view.selected;
    const group = view.group(view.row);
    // Its place may change when other spans come: what is read and open here stays then. Both ends of a call may have the same id.
    const key = `${trace.id[span]} ${trace.kind[span]} ${group ? 'group' : 'span'}`;
    fill(facts, group ? groupFacts(view, group) : spanFacts(view, span, how.source.fromFile ? null : key === shown ? stands : WAITING));
    if (key === shown) return;
    [shown, stands] = [key, WAITING];
    clearTimeout(wanted);
    wanted = window.setTimeout(() => (isShut() ? (shown = '') : void read(trace, span, key)), REST);
  };
  /** @param {Trace} trace @param {number} span @param {string} key What `shown` is until another span is selected */
  const read = async (trace, span, key) => {
    const id = trace.id[span] ?? '';
    const asked = how.source.fromFile ? null : standing(trace, span, how.signal).catch(() => undefined);
    const start = trace.origin + BigInt(Math.round((trace.start[span] ?? 0) - (trace.moved[span] ?? 0)));
    await part.show(
      async (signal) => {
        const found = await how.linked.source(trace.of[span] ?? 0).spans([id], signal);
        return found.find((one) => one.start === start) ?? found[0];
      },
      (full, body) => {
        if (!full) return fill(body, make('p', { class: 'second' }, 'This span is no longer stored.'));
        fill(body, spanParts(view, trace, span, full, how));
        element.scrollTop = 0;
      },
    );
    const found = await asked;
    if (key !== shown) return;
    if (found) stands = [duration(found.median), found.isSlower ? 'Slower than' : 'Faster than', `${found.than} of similar spans`];
    else stands = [found === null ? 'too few calls for a baseline' : 'could not be read'];
    draw();
  };
  const isShut = () => element.classList.contains('shut');
  /** A span may be large: it is read once it can be seen. @param {boolean} closed */
  const shut = (closed) => {
    element.classList.toggle('shut', closed);
    if (!closed && shown === '') draw();
  };

  view.watch(['selected', 'model', 'causes'], draw);
  how.signal.addEventListener('abort', () => clearTimeout(wanted));
  return { element, shut };
}

/** @param {View} view @param {number} span @param {string[] | null} stands What is usual, and a title and text for its place among the calls */
function spanFacts(view, span, stands) {
  const { trace } = view.model;
  const took = trace.duration[span] ?? 0;
  const own = trace.self[span] ?? 0;
  const failed = trace.status[span] === FAILED;
  const waited = trace.critical[span] ?? 0;
  const remark = timeRemark(trace, span);
  const slow = view.causes.some((cause) => cause.span === span && cause.reason === 'slow');
  return [
    make('p', { class: `cut ${view.model.colour(span)}` }, make('span', { class: 'mark' }), serviceOf(trace, span)),
    make('h1', {}, nameOf(trace, span)),
    pairs([
      ['Duration', make('b', { class: slow ? 'warning' : null }, duration(took))],
      stands !== null && ['Baseline', stands[0]],
      stands !== null && stands[1] !== undefined && [stands[1], stands[2]],
      ...waitFacts(view, span),
      ['Self time', own >= took ? `${duration(own)}, 100 %` : `${duration(own)}, ${share(own / took)}`],
      waited > 0 && ['Critical path', `${duration(waited)}`],
      ['Start', (trace.start[span] ?? 0) > 0 ? `after ${duration(trace.start[span] ?? 0)}` : 'at trace start'],
      [
        'Kind, status',
        [
          KINDS[trace.kind[span] ?? 0] ?? '',
          ', ',
          failed ? make('b', { class: 'failed' }, 'failed') : (STATES[trace.status[span] ?? 0] ?? ''),
        ],
      ],
    ]),
    remark && make('p', { class: 'second small' }, remark),
    make(
      'p',
      { class: 'row span-actions' },
      (view.model.tree.below[span] ?? 0) > 0 &&
        button(view.subtree === span ? 'Whole tree' : 'Only this subtree', () => view.alone(view.subtree === span ? -1 : span), 'act'),
      button('Zoom to span', () => view.zoom(trace.start[span] ?? 0, endOf(trace, span)), 'act'),
      trace.services.length > 1 && button(`Hide ${serviceOf(trace, span)}`, () => view.hide(trace.service[span] ?? 0), 'act'),
    ),
  ];
}

/** What is odd about when a span ran. @param {Trace} trace @param {number} span */
function timeRemark(trace, span) {
  const [moved, parent] = [trace.moved[span] ?? 0, trace.parent[span] ?? -1];
  if (moved !== 0) return `Shown ${duration(Math.abs(moved))} ${moved > 0 ? 'later' : 'earlier'} than reported, to correct clock skew.`;
  if (parent < 0 || trace.of[parent] !== trace.of[span] || KINDS[trace.kind[span] ?? 0] === 'consumer') return '';
  if ((trace.start[span] ?? 0) < (trace.start[parent] ?? 0)) return 'This span starts before its parent.';
  return endOf(trace, span) > endOf(trace, parent) ? 'This span ends after its parent.' : '';
}

/** @param {View} view @param {number} span @returns {[string, import('../shared/dom.js').Child][]} */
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
    const href = link(`trace/${wait.other.trace_id}`, { span: wait.other.span_id });
    facts.push([wait.sent ? 'Consumed by' : 'Produced by', make('a', { class: 'act', href }, wait.sent ? wait.service : 'a linked span')]);
  }
  return facts;
}

/** @param {View} view @param {Group} group */
function groupFacts(view, group) {
  const { trace } = view.model;
  const first = group.members[0] ?? 0;
  /** @param {number} took */
  const go = (took) =>
    button(duration(took), () => view.select(group.members.find((member) => trace.duration[member] === took) ?? first), 'act');
  const cause = view.causes.find((one) => one.group === group);
  const usual = cause?.usual ?? null;
  return [
    make('p', { class: `cut ${view.model.colour(first, group)}` }, make('span', { class: 'mark' }), group.service),
    make('h1', {}, group.name),
    pairs([
      [
        'Calls',
        [
          make('b', { class: cause?.reason === 'repeated' ? 'warning' : null }, count(group.members.length)),
          group.in_turn ? ', sequential' : ', concurrent',
        ],
      ],
      usual !== null && ['Baseline', usualCalls(usual)],
      ['Total', duration(group.total)],
      ['Longest', go(group.longest)],
      ['Shortest', go(group.shortest)],
      group.failed > 0 && ['Failed', make('b', { class: 'failed' }, count(group.failed))],
    ]),
    make('p', { class: 'second small' }, 'The first call is shown below.'),
  ];
}

/** @param {(false | [string, import('../shared/dom.js').Child | import('../shared/dom.js').Child[]])[]} list */
const pairs = (list) =>
  make(
    'dl',
    {},
    list.flatMap((pair) => (pair ? [make('dt', {}, pair[0]), make('dd', {}, pair[1])] : [])),
  );

/**
 * @param {View} view @param {Trace} trace @param {number} span @param {Full} full
 * @param {{ source: Source, linked: Linked, column: (key: string) => void }} how
 */
function spanParts(view, trace, span, full, how) {
  const values = new Map([...full.scope, ...full.resource, ...full.attributes].map((attribute) => [attribute.key, attribute.value]));
  const known = {
    trace_id: trace.traceId,
    span_id: full.id,
    start: full.start,
    end: full.start + BigInt(Math.round(trace.duration[span] ?? 0)),
    attributes: values,
  };
  const elsewhere = make('p', { class: 'row span-actions' });
  void about().then(({ links }) =>
    fill(
      elsewhere,
      ['span', ...values.keys()]
        .flatMap((on) => linksOn(links, on, known))
        .map(({ name, href }) => make('a', { class: 'act', href, target: '_blank', rel: 'noreferrer' }, name)),
    ),
  );
  const isRequest = ['server', 'consumer'].includes(KINDS[trace.kind[span] ?? 0] ?? '');
  const where = { trace, column: how.column, ask: !how.source.fromFile, isRequest };
  const lists = [
    attributeList('Span', full.attributes, 'span_attr:', where),
    eventList(full, where),
    linkList(view, full, how.linked),
    attributeList('Resource', full.resource, 'resource_attr:', where),
    attributeList('Scope', full.scope, 'scope_attr:', where),
  ];
  const total = full.attributes.length + full.resource.length + full.scope.length;
  return [
    full.message && make('p', { class: 'failed message' }, full.message),
    elsewhere,
    total >= NARROW_FROM && narrow(() => lists),
    ...lists,
    full.state && [make('h3', {}, 'Trace state'), make('code', { class: 'long' }, full.state)],
    full.dropped.length > 0 && make('p', { class: 'warning small' }, `Dropped by the sender: ${full.dropped.join(', ')}.`),
  ].flat();
}

/** @param {Full} full @param {import('./attributes.js').Where} where */
function eventList(full, where) {
  if (full.events.length === 0) return null;
  return make(
    'section',
    { class: 'events-of' },
    make('h3', {}, 'Events'),
    full.events.map((event) =>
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
        attributeList('', event.attributes, 'event:event_attr:', where),
      ),
    ),
  );
}

/** A field that leaves only attributes with a text. @param {() => (Element | null)[]} lists */
function narrow(lists) {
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
          let left = 0;
          for (const entry of list?.querySelectorAll('.attribute') ?? []) {
            const has = (entry.getAttribute('data-text') ?? '').toLowerCase().includes(text);
            entry.toggleAttribute('hidden', !has);
            left += has ? 1 : 0;
          }
          list?.toggleAttribute('hidden', text !== '' && left === 0);
        }
      },
    }),
  );
}
