// The Groups tab: rate, failures, durations and total time by one or two fields. It also shows the result of a query with pipes.

import { queryRows, queryTraffic } from '../shared/api.js';
import { setParams, getParam, encodeList, decodeList, pageUrl } from '../shared/address.js';
import { countSparkline, durationSparkline, timeStep } from '../shared/chart.js';
import { colorIndex } from '../shared/color.js';
import { SERIES_STATS, seriesByGroup, groupKey } from '../shared/series.js';
import { setChildren, icon, make } from '../shared/dom.js';
import { count, pluralize, duration, rate, formatPercent, serializeDuration } from '../shared/format.js';
import { SERVICE, allOf, quote } from '../shared/logsql.js';
import { nameLabel } from '../shared/names.js';
import { button } from '../shared/notice.js';
import { AsyncPanel } from '../shared/panel.js';
import { bindRowKeys } from '../shared/rows.js';
import { copyText } from '../shared/toast.js';
import { rangeSeconds, rangeParams, toMs } from '../shared/time.js';
import { addCondition } from '../filter/bar.js';
import { fieldPicker } from '../filter/field_picker.js';
import { DERIVED_FIELDS, fieldLabel, formatValue } from '../filter/fields.js';
import { formatCondition } from '../filter/parse.js';
import { copyQueryButton } from '../shared/copy_query.js';
import { table } from '../shared/table.js';
import { emptyState } from './empty_state.js';
import { listFilter } from './query.js';
import { downloadButton } from '../shared/download.js';

/** @typedef {import('./query.js').ExploreQuery} ExploreQuery */
/** @typedef {Record<string, string>} Row */
/** @typedef {import('../shared/series.js').SeriesStep} SeriesStep */

const MAX_GROUPS = 200;
/** Enough for every step of the listed groups. */
const MAX_SERIES_ROWS = 20_000;
const SPARKLINE_STEPS = 30;

/** The numeric columns by their value of the URL parameter `order`, each with the result field that it sorts by. */
const COLUMNS = /** @type {Record<string, { title: string, sortField: string }>} */ ({
  count: { title: 'Count', sortField: 'total' },
  rate: { title: 'Per second', sortField: 'total' },
  failed: { title: 'Failed', sortField: 'failed_share' },
  p50: { title: 'p50', sortField: 'p50' },
  p95: { title: 'p95', sortField: 'p95' },
  p99: { title: 'p99', sortField: 'p99' },
  time: { title: 'Total time', sortField: 'total_time' },
});

/** The URL parameters that list the costliest database statements. */
const STATEMENTS_VIEW = { of: 'database', by: 'derived:operation', order: 'time' };

/** Fields whose values can be long and differ anywhere, so that they are shown in full. */
const WRAPPED_FIELDS = /^(derived:(operation|error)|span_attr:(db\.query\.text|db\.statement|sql\.query))$/;

/** @param {HTMLElement} root @param {AbortSignal} signal @returns {(query: ExploreQuery) => void} */
export function tab(root, signal) {
  const panel = new AsyncPanel(root, signal);
  bindRowKeys(panel.element, 'a.whole', signal);
  return (query) => {
    if (query.pipes)
      void panel.show(
        (requestSignal) => fetchPipedRows(query, requestSignal),
        (found, body) => drawRows(body, query, found, signal),
      );
    else
      void panel.show(
        (requestSignal) => fetchGroups(query, requestSignal),
        (found, body) => drawGroups(body, query, found, signal),
      );
  };
}

const groupByFields = () => decodeList(getParam('by') || `${SERVICE},name`).slice(0, 2);
const currentOrder = () => (Object.hasOwn(COLUMNS, getParam('order')) ? getParam('order') : 'count');

/** @param {ExploreQuery} query */
async function groupQuery(query) {
  const by = groupByFields().map(quote).join(', ');
  const sortField = COLUMNS[currentOrder()]?.sortField;
  const pipes = [
    `stats by (${by}) ${SERIES_STATS}, quantile(0.99, duration) p99, sum(duration) total_time`,
    sortField === 'failed_share' && 'math failed / total as failed_share',
    `sort by (${sortField} desc${sortField === 'total' ? '' : ', total desc'}) limit ${MAX_GROUPS}`,
  ];
  return [await listFilter(query), ...pipes.filter(Boolean)].join(' | ');
}

/** @param {ExploreQuery} query @param {AbortSignal} signal */
async function fetchGroups(query, signal) {
  const step = timeStep(toMs(query.range.to) - toMs(query.range.from), SPARKLINE_STEPS);
  const fields = groupByFields();
  const filter = await listFilter(query);
  const pipes = `stats by (_time:${serializeDuration(step * 1e6)}, ${fields.map(quote).join(', ')}) ${SERIES_STATS} | limit ${MAX_SERIES_ROWS}`;
  const run = (/** @type {string} */ logsql) => queryTraffic(logsql, rangeParams(query.range), { signal });
  const [groups, allSeries] = await Promise.all([run(await groupQuery(query)), run(`${filter} | ${pipes}`)]);
  // The limit drops arbitrary steps, which would look like times without spans.
  const listed = groups.rows.map((row) => allOf(...groupConditions(row, fields).map(formatCondition))).join(' or ');
  const seriesRows = allSeries.rows.length < MAX_SERIES_ROWS ? allSeries : await run(`${allOf(filter, listed)} | ${pipes}`);
  return { groups: groups.rows, courses: seriesByGroup(seriesRows.rows, fields, step, query.range), partial: groups.partial };
}

/** @param {HTMLElement} body @param {ExploreQuery} query @param {{ groups: Row[], courses: Map<string, SeriesStep[]>, partial: boolean }} found @param {AbortSignal} signal */
function drawGroups(body, query, { groups, courses, partial }, signal) {
  const fields = groupByFields();
  const scope = () => ({ query: query.filter, range: query.range });
  const pickers = fields.map((field, index) =>
    fieldPicker(
      make('button', { type: 'button', class: 'quiet' }, make('b', {}, fieldLabel(field)), icon('down')),
      scope,
      (other) => setParams({ by: encodeList(fields.with(index, other)) }),
      DERIVED_FIELDS,
    ),
  );
  const secondFieldControl =
    fields.length < 2
      ? fieldPicker(
          make('button', { type: 'button', class: 'quiet act' }, icon('plus'), 'and by'),
          scope,
          (other) => setParams({ by: encodeList([...fields, other]) }),
          DERIVED_FIELDS,
        )
      : button('Remove second field', () => setParams({ by: encodeList(fields.slice(0, 1)) }), 'quiet act');
  const head = make(
    'div',
    { class: 'tab-line' },
    make('span', { class: 'second' }, 'Group by'),
    pickers[0],
    pickers[1] && make('span', { class: 'second' }, 'and'),
    pickers[1],
    secondFieldControl,
    groups.length === MAX_GROUPS && make('span', { class: 'second' }, `top ${MAX_GROUPS}`),
    make('span', { class: 'push' }),
    button('Costliest database statements', () => setParams({ ...STATEMENTS_VIEW, select: null, only: null }), 'quiet act'),
    downloadButton('groups', () => groups),
    copyQueryButton(async () => ({ query: await groupQuery(query), scope: query })),
  );
  if (groups.length === 0) return setChildren(body, head, emptyState(query, signal, partial));
  return setChildren(
    body,
    head,
    make(
      'div',
      { class: 'scroll' },
      table(
        'groups',
        [
          ...fields.map(fieldLabel),
          ...Object.entries(COLUMNS).map(([order, { title }]) => sortableHeader(order, title)),
          ['Count over time', 'course-cell'],
          ['Durations', 'course-cell'],
          '',
        ],
        groups.map((row) => groupRow(row, fields, query, courses.get(groupKey(row, fields)) ?? [])),
      ),
    ),
  );
}

/** @param {string} order @param {string} title */
function sortableHeader(order, title) {
  const isSorted = order === currentOrder();
  return make(
    'th',
    { class: 'n', 'aria-sort': isSorted ? 'descending' : null },
    make('button', { type: 'button', onclick: () => setParams({ order }) }, title, isSorted && icon('down')),
  );
}

/** @param {string} field @param {string} value @param {string | null} href The link of the whole row, for its last field */
function valueCell(field, value, href) {
  const text = formatValue(field, value);
  const label = field === 'name' ? nameLabel(text) : text;
  return make(
    'td',
    { class: WRAPPED_FIELDS.test(field) ? 'wrapped' : 'cut' },
    field === SERVICE && make('span', { class: `mark s${colorIndex(value)}` }),
    href ? make('a', { class: 'whole', href, title: text }, label) : label,
  );
}

/** @param {Row} row @param {string[]} fields @returns {import('../filter/parse.js').Condition[]} */
const groupConditions = (row, fields) =>
  fields.map((field) => ({ field, comparison: row[field] ? '=' : 'exists', value: row[field] ?? '', not: !row[field] }));

/** @param {Row} row @param {string[]} fields @param {ExploreQuery} query @param {SeriesStep[]} steps */
function groupRow(row, fields, query, steps) {
  const [total, failed] = [Number(row.total), Number(row.failed)];
  const conditions = groupConditions(row, fields);
  const includeInFilter = () => conditions.forEach(addCondition);
  const spansUrl = pageUrl('', {
    q: allOf(query.typed, ...conditions.map(formatCondition)),
    of: query.of,
    select: getParam('select'),
    only: query.only,
  });
  return make(
    'tr',
    {},
    fields.map((field, index) => valueCell(field, row[field] ?? '', index === fields.length - 1 ? spansUrl : null)),
    make('td', { class: 'n' }, count(total)),
    make('td', { class: 'n' }, rate(total / rangeSeconds(query.range))),
    make('td', { class: `n ${failed ? 'failed' : 'second'}` }, formatPercent(failed / total)),
    make('td', { class: 'n' }, duration(row.p50 ?? '')),
    make('td', { class: 'n' }, duration(row.p95 ?? '')),
    make('td', { class: 'n' }, duration(row.p99 ?? '')),
    make('td', { class: 'n' }, duration(row.total_time ?? '')),
    make('td', { class: 'course-cell' }, countSparkline(steps, `${count(total)} over time`)),
    make('td', { class: 'course-cell' }, durationSparkline(steps)),
    make('td', { class: 'acts' }, button('Include', includeInFilter, 'over')),
  );
}

/** @param {ExploreQuery} query @param {AbortSignal} signal */
async function fetchPipedRows(query, signal) {
  const run = extrapolates() ? queryTraffic : queryRows;
  return run(`${query.filter} | ${query.pipes}`, { ...rangeParams(query.range), limit: 1000 }, { signal });
}

const extrapolates = () => getParam('extrapolate') === '1';

function extrapolateSwitch() {
  return make(
    'button',
    {
      type: 'button',
      class: 'quiet small',
      role: 'switch',
      'aria-checked': String(extrapolates()),
      title: 'Counts each sampled span as the number of spans that it represents',
      onclick: () => setParams({ extrapolate: extrapolates() ? null : '1' }),
    },
    make('span', { class: 'box' }, extrapolates() && icon('check')),
    'Extrapolate',
  );
}

/**
 * Shows the raw result of a query with pipes.
 * @param {HTMLElement} body
 * @param {ExploreQuery} query
 * @param {{ rows: Row[], partial: boolean }} result
 * @param {AbortSignal} signal
 */
function drawRows(body, query, { rows: found, partial }, signal) {
  if (found.length === 0) return setChildren(body, emptyState(query, signal, partial));
  const columns = [...new Set(found.flatMap((row) => Object.keys(row)))];
  const json = found.map((row) => JSON.stringify(row)).join('\n');
  const head = make(
    'div',
    { class: 'tab-line' },
    make('span', { class: 'second' }, `${pluralize(found.length, 'row')} returned${found.length === 1000 ? '; there may be more' : ''}`),
    button('Copy as JSON', () => void copyText(json, 'the rows'), 'quiet act'),
    make('span', { class: 'push' }),
    extrapolateSwitch(),
    downloadButton('rows', () => found),
    copyQueryButton(async () => ({ query: `${query.filter} | ${query.pipes}`, scope: query })),
  );
  return setChildren(
    body,
    head,
    make(
      'div',
      { class: 'scroll' },
      table(
        null,
        columns.map(fieldLabel),
        found.map((row) =>
          make(
            'tr',
            {},
            columns.map((name) =>
              make('td', { class: WRAPPED_FIELDS.test(name) ? 'wrapped' : 'cut column', title: row[name] ?? '' }, row[name] ?? ''),
            ),
          ),
        ),
      ),
    ),
  );
}
