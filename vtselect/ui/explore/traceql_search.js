// The result of a TraceQL search: traces, each with its matching spans.

import { serverInfo } from '../shared/about.js';
import { fetchJson } from '../shared/api.js';
import { pageUrl } from '../shared/address.js';
import { make, setChildren } from '../shared/dom.js';
import { duration, pluralize } from '../shared/format.js';
import { nameLabel, operationLabel } from '../shared/names.js';
import { emptyNotice, unreadableNotice } from '../shared/notice.js';
import { table } from '../shared/table.js';
import { formatDateTime, formatZone, toIso, toMs } from '../shared/time.js';
import { announce } from '../shared/toast.js';
import { withoutStrings } from '../filter/language.js';
import { attributeColumns, describeAttributes } from './traceql_values.js';
import { overlapParam } from './scan.js';
import { downloadButton } from '../shared/download.js';

/** @typedef {import('./types.js').TempoTrace} TempoTrace */
/** @typedef {import('../shared/time.js').TimeRange} TimeRange */

const PAGE_SIZE = 20;

/** @param {string} query @param {TimeRange} range @returns {import('./scan.js').TraceSearch<TempoTrace>} */
export function traceQlSearch(query, range) {
  const syntax = withoutStrings(query);
  const isSlowest = /\bwith\s*\(/.test(syntax) && /\bwith\s*\([^{}]*\border\s*=\s*["`]slowest["`][^{}]*$/.test(query);
  return {
    range,
    // The other end of a span link is searched only near the range.
    canSplit: !/<<-|->>/.test(syntax),
    pageSize: PAGE_SIZE,
    id: (trace) => trace.traceID.padStart(32, '0'),
    rank: isSlowest ? (trace) => Number(trace.rank ?? 0) : null,
    async read(window, wanted, signal) {
      const maxLimit = (await serverInfo()).limits?.traces || Infinity;
      const limit = Math.min(wanted, maxLimit);
      const params = { q: query, ...toSeconds(window), overlap: overlapParam(window, range), limit, errors: 'outcome', ranks: 'true' };
      const { value, partial } = await fetchJson('tempo/api/search', params, { signal });
      const traces = value.traces ?? [];
      return { traces, more: traces.length >= limit, maxLimit, partial };
    },
  };
}

/** The API takes whole seconds, and includes the last one. @param {import('./scan.js').TimeWindow} window */
const toSeconds = ({ from, to }) => ({ start: Math.floor(toMs(from) / 1000), end: Math.ceil(toMs(to) / 1000) });

/** @param {HTMLElement} body @param {import('./scan.js').TraceScan<TempoTrace>} scan */
export function drawTraces(body, { traces, isDone, hasAll, partial, search: { range } }) {
  if (traces.length === 0)
    return setChildren(
      body,
      isDone && (partial ? unreadableNotice() : emptyNotice('No trace in this time range matches the TraceQL query')),
    );
  const found = pluralize(traces.length, 'trace');
  const title = isDone ? `${hasAll ? '' : 'First '}${found}` : `${found} so far`;
  if (isDone) announce(title);
  return setChildren(
    body,
    make(
      'div',
      { class: 'tab-line' },
      make('h1', {}, title),
      make('span', { class: 'second' }, 'TraceQL search'),
      make('span', { class: 'push' }),
      downloadButton('spans', () => traces.flatMap(downloadRows)),
    ),
    make(
      'div',
      { class: 'scroll' },
      table(
        'spansets',
        [[`Start ${formatZone(range.to)}`, 'start'], ['Trace and matching spans', 'what'], ['Duration', 'n took'], 'Attributes'],
        traces.map((trace) =>
          make(
            'tbody',
            {},
            traceRow(trace),
            (trace.spanSets ?? []).flatMap((set) => spanSetRows(trace, set)),
          ),
        ),
      ),
    ),
  );
}

/** One row per listed span. @param {TempoTrace} trace */
function downloadRows(trace) {
  const spans = (trace.spanSets ?? []).flatMap((set) => set.spans ?? []);
  return spans.map((span) => ({
    trace_id: trace.traceID.padStart(32, '0'),
    root_service: trace.rootServiceName,
    root_name: trace.rootTraceName,
    span_id: span.spanID,
    span_name: span.name,
    span_start: toIso(BigInt(span.startTimeUnixNano ?? 0)),
    duration_ns: Number(span.durationNanos ?? 0),
    ...attributeColumns(span.attributes),
  }));
}

/** @param {TempoTrace} trace */
function traceRow(trace) {
  const services = Object.values(trace.serviceStats ?? {});
  const spans = services.reduce((sum, { spanCount = 0 }) => sum + spanCount, 0);
  const failed = services.reduce((sum, { errorCount = 0 }) => sum + errorCount, 0);
  const href = pageUrl(`trace/${trace.traceID}`, { from: null });
  const label = operationLabel(trace.rootServiceName ?? '', trace.rootTraceName, { bold: true });
  return make(
    'tr',
    {},
    make('td', { class: 'second' }, formatDateTime(BigInt(trace.startTimeUnixNano ?? 0), 3)),
    make('td', { class: 'what' }, make('a', { class: 'whole', href }, label)),
    make('td', { class: 'n' }, trace.durationMs ? duration(trace.durationMs * 1e6) : '<1 ms'),
    make('td', { class: 'second' }, pluralize(spans, 'span'), failed > 0 && [', ', make('span', { class: 'failed' }, `${failed} failed`)]),
  );
}

/** @param {TempoTrace} trace @param {import('./types.js').TempoSpanSet} set */
function spanSetRows(trace, { spans = [], matched = 0, attributes }) {
  const rows = spans.map((span) => {
    const href = pageUrl(`trace/${trace.traceID}`, { span: span.spanID, from: null });
    return make(
      'tr',
      { class: 'matched' },
      make('td', {}),
      make('td', { class: 'what' }, make('a', { class: 'whole', href }, nameLabel(span.name || span.spanID))),
      make('td', { class: 'n' }, duration(span.durationNanos ?? 0)),
      make('td', { class: 'wrapped second' }, describeAttributes(span.attributes)),
    );
  });
  // The attributes of a spanset are the values of `by()` and of aggregates.
  const aggregates = describeAttributes(attributes);
  const omitted = matched - spans.length;
  return [
    ...(aggregates ? [noteRow(aggregates)] : []),
    ...rows,
    ...(omitted > 0 ? [noteRow(`and ${pluralize(omitted, 'more matching span')}`)] : []),
  ];
}

/** @param {string} text */
const noteRow = (text) => make('tr', {}, make('td', {}), make('td', { class: 'set-note wrapped second small', colspan: 3 }, text));
