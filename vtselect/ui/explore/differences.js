// The Differences tab: values that are more frequent in the selection than in the rest.

import { fetchJson } from '../shared/api.js';
import { setParams, getParam } from '../shared/address.js';
import { setChildren, icon, make } from '../shared/dom.js';
import { count, formatPercent } from '../shared/format.js';
import { SERVICE, allOf } from '../shared/logsql.js';
import { button, notice } from '../shared/notice.js';
import { AsyncPanel } from '../shared/panel.js';
import { bindRowKeys } from '../shared/rows.js';
import { standardScore } from '../shared/significance.js';
import { announce } from '../shared/toast.js';
import { addCondition } from '../filter/bar.js';
import { fieldLabel, formatValue } from '../filter/fields.js';
import { formatCondition } from '../filter/parse.js';
import { copyQueryButton } from '../shared/copy_query.js';
import { table } from '../shared/table.js';
import { rangeParams } from '../shared/time.js';
import { drawTraceDifferences, fetchTraceDifferences } from './other_spans.js';
import { fetchSummary } from './summary.js';
import { emptyState } from './empty_state.js';
import { SPAN_TYPES, selectionFilter, writeSelection } from './query.js';

/** @typedef {import('./query.js').ExploreQuery} ExploreQuery */
/** @typedef {import('./query.js').Selection} Selection */
/** @typedef {import('./types.js').Differences} Differences */
/** @typedef {import('./types.js').DifferingField} Field */
/**
 * @typedef {Differences & { select: Selection, perKind: boolean, chosen: boolean, params: import('../shared/api.js').Params, partial: boolean }} DifferencesResult
 *   `chosen`: true if the user selected nothing and the page picked a default
 */

/** With fewer spans, percentages are unreliable. */
const MIN_SAMPLE_SIZE = 20;
const MAX_FIELDS = 40;
/** A comparison of this many blocks takes less than a second. */
const MAX_SAMPLED_BLOCKS = 48;
/** Among the many values of all fields, some differ by fewer standard errors through chance alone. */
const MIN_STANDARD_SCORE = 3;
/** Up to this many values of a field are shown together if they cover nearly all of the selection, such as three customers. */
const MAX_GROUPED_VALUES = 3;

/** @param {HTMLElement} root @param {AbortSignal} signal @returns {(query: ExploreQuery) => void} */
export function tab(root, signal) {
  const [panel, otherSpansPanel] = [new AsyncPanel(make('div', {}), signal), new AsyncPanel(make('div', {}), signal)];
  setChildren(root, make('div', { class: 'differs-both' }, panel.element, otherSpansPanel.element));
  bindRowKeys(panel.element, 'tr:not([hidden]) > .acts > :first-child', signal);
  return (query) => {
    otherSpansPanel.clear();
    void panel.show(
      (requestSignal) => fetchDifferences(query, requestSignal),
      (result, body) => {
        draw(body, query, result, signal);
        if (result.selected > 0)
          void otherSpansPanel.show((requestSignal) => fetchTraceDifferences(result.params, requestSignal), drawTraceDifferences);
      },
    );
  };
}

/**
 * Selects the failed spans if there are enough, otherwise the slowest.
 * @param {ExploreQuery} query
 * @param {AbortSignal} signal
 * @returns {Promise<Selection>}
 */
async function defaultSelection(query, signal) {
  const { total, failed } = await fetchSummary(query, signal);
  return { kind: failed >= MIN_SAMPLE_SIZE || failed > total / 100 ? 'failed' : 'slowest' };
}

/** @param {ExploreQuery} query @param {AbortSignal} signal @returns {Promise<DifferencesResult>} */
async function fetchDifferences(query, signal) {
  const select = query.select ?? (await defaultSelection(query, signal));
  // Compare slow spans with their own operation. Otherwise the result would only name the operation that is always slow.
  const perKind = getParam('kind') ? getParam('kind') === 'own' : select.kind === 'slowest';
  const selection = await selectionFilter(query, select);
  const params = { query: query.filter, selection, per: perKind ? [SERVICE, 'name'] : [], ...rangeParams(query.range) };
  const options = { few: 1, events: 1, max_blocks: getParam('exact') ? 0 : MAX_SAMPLED_BLOCKS };
  const { value, partial } = await fetchJson('logsql/differences', { ...params, ...options }, { signal, post: true });
  return { ...value, select, perKind, chosen: !query.select, params, partial };
}

/** True for fields that define the selection, and therefore differ trivially. @param {string} field @param {Selection} select */
function definesSelection(field, select) {
  if (select.kind === 'failed') return field === 'status_code';
  return field === 'duration' || (select.kind === 'area' && field === '_time');
}

/** Fields that are set as a result of a failure: they show how it failed, rarely why. */
const FAILURE_EFFECT_FIELDS =
  /^(status_message|span_attr:(error\.type|error|exception|outcome|status|http\.request\.resend_count|.+\.(status|error)_code)|event:.*)$/;

/** @param {Field} field @param {Selection} select */
const isEffect = (field, select) => select.kind === 'failed' && FAILURE_EFFECT_FIELDS.test(field.name);

/** A small sample has its own warning. @param {Field} field @param {Differences} totals */
function mayBeChance(field, { selected, rest, sample = { selected, rest } }) {
  if (Math.min(sample.selected, sample.rest) < MIN_SAMPLE_SIZE) return false;
  return !field.top.some(
    (value) => standardScore(value.selected / selected, sample.selected, value.rest / rest, sample.rest) >= MIN_STANDARD_SCORE,
  );
}

/** Fields that duplicate others or are unique to each span. */
const HIDDEN_FIELDS = /^(_stream|_stream_id|_time|_msg|start_time_unix_nano|end_time_unix_nano)$/;

/** @param {HTMLElement} body @param {ExploreQuery} query @param {DifferencesResult} result @param {AbortSignal} signal */
function draw(body, query, result, signal) {
  if (result.selected + result.rest === 0)
    return setChildren(body, emptyState({ ...query, select: null, only: '' }, signal, result.partial));
  const fields = result.fields.filter((field) => !HIDDEN_FIELDS.test(field.name));
  const defining = fields.filter((field) => definesSelection(field.name, result.select));
  const moreFrequent = fields.filter((field) => !field.spread && !defining.includes(field) && (field.top[0]?.difference ?? 0) > 0);
  const byChance = moreFrequent.filter((field) => mayBeChance(field, result));
  const differing = moreFrequent.filter((field) => !byChance.includes(field));
  const chanceNote = byChance.length > 0 && `Differences that may be chance: ${fieldLabels(byChance)}. `;
  const ranked = [
    ...differing.filter((field) => !isEffect(field, result.select)),
    ...differing.filter((field) => isEffect(field, result.select)),
  ];
  const highCardinality = fields.filter((field) => field.spread && !defining.includes(field));
  const noun = `${SPAN_TYPES[query.of].one}s`;
  const head = make(
    'div',
    { class: 'tab-line' },
    make(
      'span',
      { class: 'second' },
      result.chosen && 'Nothing is selected: ',
      make('b', { class: 'act' }, `${count(result.selected)} ${selectionLabel(result.select, result.perKind)}`),
      ` vs. ${count(result.rest)} other ${noun}`,
    ),
    result.selected < MIN_SAMPLE_SIZE && result.selected > 0 && make('span', { class: 'warning' }, 'Small sample: low confidence'),
    result.sample &&
      make('span', { class: 'second' }, `Estimated from ${count(result.sample.selected)} and ${count(result.sample.rest)} of them`),
    result.sample && actionButton('Compare all', { exact: '1' }),
    getParam('exact') && actionButton('Allow a sample', { exact: null }),
    make('span', { class: 'push' }),
    perOperationSwitch(result),
    copyQueryButton(async () => ({ query: allOf(query.filter, await selectionFilter(query, result.select)), scope: query })),
  );
  if (result.selected === 0) return setChildren(body, head, noneSelected(result));
  if (ranked.length === 0)
    return setChildren(
      body,
      head,
      notice(
        'No value is more frequent in the selection',
        chanceNote && make('p', {}, chanceNote),
        actionButton('Show traces', { tab: 'traces', select: writeSelection(result.select) }),
      ),
    );
  announce(`${fieldLabel(ranked[0]?.name ?? '')} ${ranked[0]?.top[0]?.value} differs most`);
  return setChildren(
    body,
    head,
    make(
      'div',
      { class: 'scroll' },
      table(
        'differs',
        [
          ['Field', 'field-cell'],
          ['Value', 'value-cell'],
          ['selected', 'n share-cell act'],
          ['rest', 'n share-cell'],
          ['', 'pair'],
          ['', 'acts'],
        ],
        ranked.slice(0, MAX_FIELDS).flatMap((field) => fieldRows(field, result) ?? []),
      ),
    ),
    make(
      'p',
      { class: 'others second' },
      ranked.length > MAX_FIELDS && `Not shown: ${count(ranked.length - MAX_FIELDS)} more with a smaller difference. `,
      chanceNote,
      highCardinality.length > 0 && `Different on nearly every span: ${fieldLabels(highCardinality)}. `,
      defining.length > 0 && `Not compared: ${fieldLabels(defining)}, which defined the selection.`,
    ),
  );
}

/** A button that changes URL parameters. @param {string} text @param {Record<string, string | null>} params */
const actionButton = (text, params) =>
  make(
    'p',
    { class: 'row' },
    button(text, () => setParams(params)),
  );

/** @param {DifferencesResult} found */
function noneSelected({ select, perKind }) {
  if (select.kind === 'failed') return notice('None of them failed', actionButton('Explain the slowest 5 %', { select: 'slowest' }));
  if (perKind) return notice('None is slow for its operation', actionButton('Explain the slowest overall', { kind: 'all' }));
  return notice('None of them is in the selection', actionButton('Clear the selection', { select: null, only: null }));
}

/** @param {Field[]} fields */
const fieldLabels = (fields) => fields.map((field) => fieldLabel(field.name)).join(', ');

/** @param {Selection} select @param {boolean} perKind */
function selectionLabel(select, perKind) {
  const slow = perKind ? ', slow for their operation' : '';
  return { failed: `failed${slow}`, slowest: `slowest${slow}`, area: `selected${slow}` }[select.kind];
}

/** @param {DifferencesResult} result */
function perOperationSwitch(result) {
  return make(
    'button',
    {
      type: 'button',
      class: 'quiet small',
      role: 'switch',
      'aria-checked': String(result.perKind),
      title: 'A span counts as slow if it is above the 95th percentile of its own operation',
      onclick: () => setParams({ kind: result.perKind ? 'all' : 'own' }),
    },
    make('span', { class: 'box' }, result.perKind && icon('check')),
    'Slow for its operation',
  );
}

/** Number of top values that together cover the selection, or 1 if a few do not. @param {Field} field @param {DifferencesResult} result */
function countCoveringValues(field, result) {
  const candidates = field.top.slice(0, MAX_GROUPED_VALUES).filter((value) => value.difference > 0);
  let [selected, rest] = [0, 0];
  const last = candidates.findIndex((value) => {
    selected += value.selected / result.selected;
    rest += value.rest / Math.max(result.rest, 1);
    return selected > 0.9 && rest < 0.5;
  });
  return Math.max(last, 0) + 1;
}

/** Rows for the values that differ most. A click shows the others. @param {Field} field @param {DifferencesResult} result */
function fieldRows(field, result) {
  const [first, ...others] = field.top;
  if (!first) return null;
  const rows = others.map((value) => row(field, value, result, null));
  const more = rows.slice(countCoveringValues(field, result) - 1);
  for (const hiddenRow of more) hiddenRow.hidden = true;
  const toggle = more.length
    ? make(
        'button',
        {
          type: 'button',
          class: 'over',
          'aria-expanded': 'false',
          onclick: () => {
            const open = toggle?.getAttribute('aria-expanded') !== 'true';
            toggle?.setAttribute('aria-expanded', String(open));
            for (const hiddenRow of more) hiddenRow.hidden = !open;
          },
        },
        icon('right'),
        make('span', {}, fieldLabel(field.name)),
      )
    : make('span', { class: 'lonely' }, fieldLabel(field.name));
  return make('tbody', { class: isEffect(field, result.select) ? 'effect' : '' }, row(field, first, result, toggle), rows);
}

/** @param {Field} field @param {Field['top'][number]} value @param {DifferencesResult} result @param {HTMLElement | null} name */
function row(field, value, result, name) {
  const [selected, rest] = [value.selected / result.selected, value.rest / Math.max(result.rest, 1)];
  const condition = { field: field.name, comparison: /** @type {const} */ ('='), value: value.value, not: false };
  const bar = (/** @type {number} */ fraction) => make('i', { style: { width: `${fraction * 100}%` } });
  const strong = selected - rest > 0.2;
  const select = result.select.kind;
  return make(
    'tr',
    {},
    make('td', { class: 'field-cell second cut' }, name),
    make(
      'td',
      { class: 'value-cell wrapped', title: value.value },
      make(strong ? 'b' : 'span', { class: 'value-text' }, formatValue(field.name, value.value)),
    ),
    make('td', { class: 'n' }, make(strong ? 'b' : 'span', {}, formatPercent(selected))),
    make('td', { class: 'n second' }, formatPercent(rest)),
    make('td', { class: 'pair' }, bar(selected), bar(rest)),
    make(
      'td',
      { class: 'acts' },
      button('Include', () => addCondition(condition), ''),
      button('Exclude', () => addCondition({ ...condition, not: true }), ''),
      button(
        'Traces',
        () => setParams({ tab: 'traces', only: formatCondition(condition), select: select === 'area' ? getParam('select') : select }),
        '',
      ),
    ),
  );
}
