// Links between traces, in both directions: those that spans have, and those of other traces that lead here.

import { link } from '../shared/address.js';
import { rows } from '../shared/api.js';
import { beside, fill, make } from '../shared/dom.js';
import { counted } from '../shared/format.js';
import { SERVICE } from '../shared/logsql.js';
import { button } from '../shared/notice.js';
import { popup } from '../shared/popup.js';
import { say } from '../shared/say.js';

/** @typedef {import('./types.js').Trace} Trace */
/** @typedef {import('./types.js').Full} Full */
/** @typedef {import('./view.js').View} View */
/** @typedef {import('./linked.js').Linked} Linked */
/**
 * @typedef {object} Link
 * @property {string} own The id of this trace's span
 * @property {string} traceId @property {string} spanId The other end
 * @property {string[]} names Service and name of the other end's span, where they are known
 * @property {boolean} to This trace's span names the other one
 */

const DAY = 86_400_000_000_000n;
const MOST = 100;
const END = /^link:link_trace_id:(\d+)$/;

/**
 * All links from and to a trace.
 * @param {Trace} trace @param {AbortSignal} signal @returns {Promise<Link[]>}
 */
export async function linksOf({ traceId, origin }, signal) {
  const time = { start: String(origin - DAY), end: String(origin + DAY), limit: MOST };
  const [out, into] = await Promise.all([
    rows(`trace_id:=${traceId} "link:link_trace_id":*`, { limit: MOST }, { signal }),
    rows(`"link:link_trace_id":=${traceId} !trace_id:=${traceId}`, time, { signal }),
  ]);
  return [
    ...out.rows.flatMap((row) => ends(row).map((end) => ({ own: row['span_id'] ?? '', ...end, names: [], to: true }))),
    ...into.rows.flatMap((row) =>
      ends(row)
        .filter((end) => end.traceId === traceId)
        .map((end) => ({
          own: end.spanId,
          traceId: row['trace_id'] ?? '',
          spanId: row['span_id'] ?? '',
          names: [row[SERVICE] ?? '', row['name'] ?? ''],
          to: false,
        })),
    ),
  ];
}

/** What the links of a row lead to. @param {Record<string, string>} row */
function ends(row) {
  return Object.entries(row).flatMap(([field, traceId]) => {
    const place = END.exec(field)?.[1];
    return place === undefined ? [] : [{ traceId, spanId: row[`link:link_span_id:${place}`] ?? '' }];
  });
}

/** The links of a span, for its details. @param {View} view @param {Full} full @param {Linked} linked */
export function linkList(view, full, linked) {
  const element = make('section', { class: 'links' });
  /** @param {Link[]} links */
  const draw = (links) =>
    fill(
      element,
      links.length > 0 && make('h3', {}, 'Links'),
      links.map((one) => entry(view, one, linked)),
    );
  const to = full.links.map((one) => ({ own: full.id, traceId: one.traceId, spanId: one.spanId, names: [], to: true }));
  draw(to);
  void linked.links.then((links) => draw([...to, ...links.filter((one) => !one.to && one.own === full.id)]));
  return element;
}

/** Tells that there are linked traces, which otherwise only details of their spans do. @param {View} view @param {Linked} linked */
export function linkedTraces(view, linked) {
  const element = make('span', {});
  void linked.links.then((links) => {
    const own = view.model.trace.traceId;
    // Spans may also link to others of the same trace.
    const others = links.filter((one, at) => one.traceId !== own && links.findIndex((other) => other.traceId === one.traceId) === at);
    if (others.length === 0) return;
    fill(
      element,
      popup(
        button(counted(others.length, 'linked trace'), () => {}, 'act'),
        () => others.map((one) => entry(view, one, linked)),
      ),
    );
  });
  return element;
}

/** @param {View} view @param {Link} one @param {Linked} linked */
function entry(view, one, linked) {
  const title = make(
    'span',
    { class: 'cut' },
    make('span', { class: 'second' }, one.to ? 'links to ' : 'linked from '),
    one.names.length > 0 ? beside(...one.names) : `trace ${one.traceId.slice(0, 8)}…`,
  );
  const here = view.model.trace.traces[0]?.traceId === one.traceId;
  if (here)
    return make(
      'p',
      { class: 'span-link' },
      title,
      button('Select', () => view.select(view.model.trace.id.indexOf(one.spanId)), 'act'),
    );
  const action = () => (linked.has(one.traceId) ? 'Remove' : 'Show below');
  const lay = button(
    action(),
    async () => {
      lay.disabled = true;
      if (linked.has(one.traceId)) linked.take(one.traceId);
      else await linked.lay(one.traceId, one.own).catch((error) => say(String(error.message ?? error)));
      lay.disabled = false;
      lay.textContent = action();
    },
    'act',
  );
  return make(
    'p',
    { class: 'span-link' },
    title,
    make('a', { class: 'act', href: link(`trace/${one.traceId}`, { span: one.spanId }) }, 'Open'),
    !linked.own.fromFile && lay,
  );
}
