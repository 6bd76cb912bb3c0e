// Links between traces in both directions: those of this trace's spans, and those of other traces that point here.

import { pageUrl } from '../shared/address.js';
import { queryRows } from '../shared/api.js';
import { isolatedNames, setChildren, make } from '../shared/dom.js';
import { pluralize } from '../shared/format.js';
import { SERVICE } from '../shared/logsql.js';
import { button } from '../shared/notice.js';
import { popup } from '../shared/popup.js';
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

const DAY = 86_400_000_000_000n;
const MAX_LINKS = 100;
const LINK_FIELD = /^link:link_trace_id:(\d+)$/;

/**
 * All links from and to a trace.
 * @param {Trace} trace @param {AbortSignal} signal @returns {Promise<Link[]>}
 */
export async function fetchLinks({ traceId, origin }, signal) {
  const time = { start: String(origin - DAY), end: String(origin + DAY), limit: MAX_LINKS };
  const [outgoing, incoming] = await Promise.all([
    queryRows(`trace_id:=${traceId} "link:link_trace_id":*`, { limit: MAX_LINKS }, { signal }),
    queryRows(`"link:link_trace_id":=${traceId} !trace_id:=${traceId}`, time, { signal }),
  ]);
  return [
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
  void linked.links.then((links) =>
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
  void linked.links.then((links) => {
    const ownTraceId = view.model.trace.traceId;
    // Spans may also link to others of the same trace.
    const others = links.filter(
      (link, index) => link.traceId !== ownTraceId && links.findIndex((other) => other.traceId === link.traceId) === index,
    );
    if (others.length === 0) return;
    setChildren(
      element,
      popup(
        button(pluralize(others.length, 'linked trace'), () => {}, 'act'),
        () => others.map((link) => entry(view, link, linked)),
      ),
    );
  });
  return element;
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
