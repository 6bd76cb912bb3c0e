// The Errors tab: failed spans grouped by operation, exception and message, each with an example. New groups come first,
// then those with an exception.

import { fetchJson } from '../shared/api.js';
import { pageUrl } from '../shared/address.js';
import { countSparkline as drawCourse } from '../shared/chart.js';
import { setChildren, make } from '../shared/dom.js';
import { count, pluralize, formatPercent } from '../shared/format.js';
import { FAILED_FILTER, ERROR_PATTERN_PIPES, SERVICE, allOf } from '../shared/logsql.js';
import { operationLabel } from '../shared/names.js';
import { button, emptyNotice, unreadableNotice } from '../shared/notice.js';
import { AsyncPanel } from '../shared/panel.js';
import { bindRowKeys } from '../shared/rows.js';
import { rangeParams, formatDateTime } from '../shared/time.js';
import { currentFilter, setFilter } from '../filter/bar.js';
import { formatCondition, parseTerm } from '../filter/parse.js';
import { copyQueryButton } from '../shared/copy_query.js';
import { table } from '../shared/table.js';
import { fetchSummary } from './summary.js';
import { emptyState } from './empty_state.js';
import { errorConditions } from './error_filter.js';
import { selectionFilter } from './query.js';

/** @typedef {import('./query.js').ExploreQuery} ExploreQuery */
/** @typedef {import('./types.js').ErrorsResponse} ErrorsResponse */
/** @typedef {ErrorsResponse['kinds'][number]} ErrorGroup */

/** The same grouping in LogsQL, for "Copy query". */
const GROUPING_PIPES = `${ERROR_PATTERN_PIPES} | stats by ("${SERVICE}", name, pattern) count() hits`;

/** @param {HTMLElement} root @param {AbortSignal} signal @returns {(query: ExploreQuery) => void} */
export function tab(root, signal) {
  const panel = new AsyncPanel(root, signal);
  bindRowKeys(panel.element, 'a.whole', signal);
  return (query) =>
    void panel.show(
      (requestSignal) => fetchErrors(query, requestSignal),
      (found, body) => draw(body, query, found, signal),
    );
}

/** Covers all span types: the first failure is often in a client span, which is not a request. @param {ExploreQuery} query */
async function errorFilter(query) {
  // To tell which errors are new, the server also needs the spans that succeeded.
  const selection = query.select?.kind === 'failed' ? '' : await selectionFilter(query);
  return allOf(query.typed, selection, query.only);
}

/** @param {ExploreQuery} query @param {AbortSignal} signal @returns {Promise<ErrorsResponse & { isEmpty: boolean, partial: boolean }>} */
async function fetchErrors(query, signal) {
  const { value, partial } = await fetchJson('logsql/errors', { query: await errorFilter(query), ...rangeParams(query.range) }, { signal });
  const isEmpty = value.spans === 0 && (await fetchSummary({ ...query, filter: query.typed }, signal)).total === 0;
  return { ...value, partial, isEmpty };
}

/** @param {HTMLElement} body @param {ExploreQuery} query @param {ErrorsResponse & { isEmpty: boolean, partial: boolean }} found @param {AbortSignal} signal */
function draw(body, query, { kinds, all_kinds: allKinds, spans, succeeded, isEmpty, partial }, signal) {
  if (isEmpty) return setChildren(body, emptyState({ ...query, of: 'spans', select: null, only: '' }, signal, partial));
  if (kinds.length === 0)
    return setChildren(body, partial ? unreadableNotice() : emptyNotice(query.select ? 'No errors in the selection' : 'No errors'));
  return setChildren(
    body,
    make(
      'div',
      { class: 'tab-line' },
      make(
        'span',
        { class: 'second' },
        `${pluralize(spans, 'failed span')} of ${pluralize(allKinds, 'kind')}`,
        allKinds > kinds.length && `; the first ${kinds.length} are shown`,
        succeeded.hits > 0 &&
          `. Of the latest ${pluralize(succeeded.all, 'trace')} with a failure, ${formatPercent(succeeded.hits / succeeded.all)} still succeeded.`,
      ),
      make('span', { class: 'push' }),
      copyQueryButton(async () => ({ query: `${allOf(await errorFilter(query), FAILED_FILTER)} | ${GROUPING_PIPES}`, scope: query })),
    ),
    make(
      'div',
      { class: 'scroll' },
      table(
        'errors',
        [['Failed', 'n first'], 'Over time', 'Operation', 'Message', 'First seen', 'Last seen', ''],
        kinds.map((group) => row(group, kinds)),
      ),
    ),
  );
}

/** @param {ErrorGroup} group @param {ErrorGroup[]} all */
function row(group, all) {
  const { operation, example, exception, message } = group;
  const steps = group.steps.map((spans) => ({ all: spans, failed: spans }));
  const href = example && pageUrl(`trace/${example.trace_id}`, { span: example.span_id, from: null });
  const first = formatDateTime(BigInt(group.first));
  return make(
    'tr',
    {},
    make('td', { class: 'n first' }, make('b', {}, count(group.spans))),
    make('td', { class: 'course-cell' }, drawCourse(steps, `${group.spans} failures over time`)),
    make(
      'td',
      { class: 'what cut' },
      make(
        'a',
        { class: 'whole', href, title: 'Open the latest example' },
        operationLabel(operation.service, operation.name, { bold: true }),
      ),
    ),
    make(
      'td',
      { class: 'message cut', title: [exception, message].filter(Boolean).join(': ') },
      exception && make('span', { class: 'second' }, message ? `${exception}: ` : exception),
      message || (!exception && make('span', { class: 'second' }, 'no message')),
      group.varies && make('span', { class: 'second' }, ' (numbers vary)'),
    ),
    make('td', { class: 'second' }, group.new ? make('b', { class: 'failed' }, `new since ${first}`) : first),
    make('td', { class: 'second' }, formatDateTime(BigInt(group.last))),
    make(
      'td',
      { class: 'acts' },
      button('Include', () => includeInFilter(errorConditions(group, all)), 'over'),
    ),
  );
}

/** Also selects all span types, so that the other tabs count the same spans as the row. @param {import('../filter/parse.js').Condition[]} conditions */
function includeInFilter(conditions) {
  const { parts, off } = currentFilter();
  const added = [...new Set(conditions.map(formatCondition))].filter((text) => !parts.some((term) => term.text === text));
  setFilter([...parts, ...added.map(parseTerm)], off, { of: 'spans', auto: null });
}
