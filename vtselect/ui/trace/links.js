// Links between traces in both directions: those of this trace's spans, and those of other traces that point here.

import { pageUrl } from '../shared/address.js';
import { queryRows } from '../shared/api.js';
import { isolatedNames, setChildren, make } from '../shared/dom.js';
import { pluralize } from '../shared/format.js';
import { SERVICE } from '../shared/logsql.js';
import { button } from '../shared/notice.js';
import { popup } from '../shared/popup.js';
import { toIso } from '../shared/time.js';
import { showToast } from '../shared/toast.js';
import { attributeList } from './attributes.js';

/** @typedef {import('./types.js').Trace} Trace */
/** @typedef {import('./types.js').SpanDetails} SpanDetails */
/** @typedef {import('./view.js').TraceView} TraceView */
/** @typedef {import('./linked.js').LinkedTraces} LinkedTraces */
/**
 * @typedef {object} Link
 * @property {string} own The id of this trace's span
 * @property {string} traceId
 * @property {string} spanId The other end
 * @property {string[]} names Service and name of the other end's span, where they are known
 * @property {boolean} to True if this trace's span links to the other one
 */
/** @typedef {{ links: Link[], isComplete: boolean, problem?: string }} FoundLinks `problem`: why the request failed */

const DAY = 86_400_000_000_000n;
/** In each direction. */
const MAX_LINKING_SPANS = 100;
const LINK_FIELD = /^link:link_trace_id:(\d+)$/;

/** @param {string} traceId */
const linksFrom = (traceId) => `trace_id:=${traceId} "link:link_trace_id":*`;
/** @param {string} traceId */
const linksTo = (traceId) => `"link:link_trace_id":=${traceId} !trace_id:=${traceId}`;

/**
 * The links from and to a trace.
 * @param {Trace} trace @param {AbortSignal} signal @returns {Promise<FoundLinks>}
 */
export function fetchLinks(trace, signal) {
  return queryLinks(trace, signal).catch((error) => ({ links: [], isComplete: false, problem: String(error.message ?? error) }));
}

/** @param {Trace} trace @param {AbortSignal} signal @returns {Promise<FoundLinks>} */
async function queryLinks({ traceId, origin }, signal) {
  // One more span tells whether the list is complete.
  const limit = MAX_LINKING_SPANS + 1;
  const [outgoing, incoming] = await Promise.all([
    queryRows(linksFrom(traceId), { limit }, { signal }),
    queryRows(linksTo(traceId), { start: String(origin - DAY), end: String(origin + DAY), limit }, { signal }),
  ]);
  // The rows arrive newest first.
  for (const { rows } of [outgoing, incoming]) rows.reverse();
  const isComplete = [outgoing, incoming].every(({ rows, partial }) => rows.length < limit && !partial);
  const links = [
    ...outgoing.rows.flatMap((row) => linkTargets(row).map((target) => ({ own: row['span_id'] ?? '', ...target, names: [], to: true }))),
    ...incoming.rows.flatMap((row) =>
      linkTargets(row)
        .filter((target) => target.traceId === traceId)
        .map((target) => ({
          own: target.spanId,
          traceId: row['trace_id'] ?? '',
          spanId: row['span_id'] ?? '',
          names: [row[SERVICE] ?? '', row['name'] ?? ''],
          to: false,
        })),
    ),
  ];
  return { links, isComplete };
}

/** The link targets in a LogsQL row. @param {Record<string, string>} row */
function linkTargets(row) {
  return Object.entries(row).flatMap(([field, traceId]) => {
    const index = LINK_FIELD.exec(field)?.[1];
    return index === undefined ? [] : [{ traceId, spanId: row[`link:link_span_id:${index}`] ?? '' }];
  });
}

/**
 * The links of a span, for its details.
 * @param {TraceView} view @param {SpanDetails} details @param {LinkedTraces} linked @param {import('./attributes.js').AttributeContext} context
 */
export function linkList(view, details, linked, context) {
  const element = make('section', { class: 'links' });
  const add = (/** @type {(Element | null)[]} */ entries) => {
    if (entries.length > 0 && !element.hasChildNodes()) element.append(make('h3', {}, 'Links'));
    element.append(...entries.filter((entry) => entry !== null));
  };
  for (const { traceId, spanId, attributes } of details.links) {
    const link = { own: details.id, traceId, spanId, names: [], to: true };
    add([entry(view, link, linked), attributeList('', attributes, 'link:link_attr:', context)]);
  }
  void linked.links.then(({ links }) =>
    add(links.filter((link) => !link.to && link.own === details.id).map((link) => entry(view, link, linked))),
  );
  return element;
}

/**
 * A button that lists the linked traces, which are otherwise visible only in span details.
 * @param {TraceView} view
 * @param {LinkedTraces} linked
 */
export function linkedTracesButton(view, linked) {
  const element = make('span', {});
  void linked.links.then(({ links, isComplete, problem }) => {
    if (problem) return setChildren(element, make('span', { class: 'warning', title: problem }, 'Linked traces could not be loaded'));
    const { traceId, origin } = view.model.trace;
    /** @type {Map<string, Link>} */
    const others = new Map();
    // Spans may also link to others of the same trace.
    for (const link of links) if (link.traceId !== traceId && !others.has(link.traceId)) others.set(link.traceId, link);
    if (others.size === 0 && isComplete) return;
    const label = `${isComplete ? '' : 'at least '}${pluralize(others.size, 'linked trace')}`;
    const entries = () => [...others.values()].map((link) => entry(view, link, linked));
    setChildren(
      element,
      popup(
        button(label, () => {}, 'act'),
        () => (isComplete ? entries() : [allLinksNote(traceId, origin), ...entries()]),
      ),
    );
  });
  return element;
}

/** @param {string} traceId @param {bigint} origin */
function allLinksNote(traceId, origin) {
  const q = `(${linksFrom(traceId)}) or (${linksTo(traceId)})`;
  const href = pageUrl('', { q, of: 'spans', env: null, range: null, from: toIso(origin - DAY), to: toIso(origin + DAY) });
  return make('p', { class: 'span-link' }, 'This list may be incomplete.', make('a', { class: 'act', href }, 'Search all linking spans'));
}

/** @param {TraceView} view @param {Link} link @param {LinkedTraces} linked */
function entry(view, link, linked) {
  const title = make(
    'span',
    { class: 'cut' },
    make('span', { class: 'second' }, link.to ? 'links to ' : 'linked from '),
    link.names.length > 0 ? isolatedNames(...link.names) : `trace ${link.traceId.slice(0, 8)}…`,
  );
  const isMainTrace = view.model.trace.traces[0]?.traceId === link.traceId;
  if (isMainTrace)
    return make(
      'p',
      { class: 'span-link' },
      title,
      button('Select', () => view.select(view.model.trace.id.indexOf(link.spanId)), 'act'),
    );
  const action = () => (linked.has(link.traceId) ? 'Remove' : 'Show below');
  const embedButton = button(
    action(),
    async () => {
      embedButton.disabled = true;
      if (linked.has(link.traceId)) linked.remove(link.traceId);
      else await linked.embed(link.traceId, link.own).catch((error) => showToast(String(error.message ?? error)));
      embedButton.disabled = false;
      embedButton.textContent = action();
    },
    'act',
  );
  return make(
    'p',
    { class: 'span-link' },
    title,
    make('a', { class: 'act', href: pageUrl(`trace/${link.traceId}`, { span: link.spanId }) }, 'Open'),
    !linked.mainSource.fromFile && embedButton,
  );
}
