// Part of the Differences tab: values of any other span in the selected traces.

import { fetchJson } from '../shared/api.js';
import { pageUrl } from '../shared/address.js';
import { colorIndex } from '../shared/color.js';
import { setChildren, make } from '../shared/dom.js';
import { count, pluralize, formatPercent } from '../shared/format.js';
import { SERVICE, allOf, fieldEquals } from '../shared/logsql.js';
import { table } from '../shared/table.js';
import { fieldLabel, formatValue } from '../filter/fields.js';
import { formatCondition } from '../filter/parse.js';

/** @typedef {import('./types.js').TraceDifferences} TraceDifferences */

/**
 * @param {import('../shared/api.js').Params} params The same as for the differences request
 * @param {AbortSignal} signal
 * @returns {Promise<TraceDifferences & { partial: boolean }>}
 */
export async function fetchTraceDifferences(params, signal) {
  const { value, partial } = await fetchJson('logsql/trace_differences', params, { signal, post: true });
  return { ...value, partial };
}

/** @param {TraceDifferences} found @param {HTMLElement} body */
export function drawTraceDifferences({ selected, rest, values }, body) {
  if (selected === 0) return setChildren(body);
  const head = make(
    'div',
    { class: 'tab-line' },
    make('h2', {}, 'Other spans of these traces'),
    make('span', { class: 'second' }, `${pluralize(selected, 'trace')} vs. ${count(rest)} of the same operations`),
  );
  const emptyText = rest ? 'No value in their other spans is significantly more frequent.' : 'There are no other traces to compare with.';
  if (values.length === 0) return setChildren(body, head, make('p', { class: 'others second' }, emptyText));
  const valueTable = table(
    'elsewhere',
    [['Service', 'service-cell'], ['Field', 'field-cell'], 'Value', ['selected', 'n share-cell act'], ['rest', 'n share-cell']],
    values.map(row),
  );
  return setChildren(body, head, valueTable);
}

/** @param {TraceDifferences['values'][number]} found */
function row({ service, also, of: { field, value }, selected, rest }) {
  const condition = formatCondition({ field, comparison: '=', value, not: false });
  const href = pageUrl('', { q: allOf(fieldEquals(SERVICE, service), condition), of: 'spans', sort: 'slowest' });
  return make(
    'tr',
    {},
    make(
      'td',
      { class: 'cut', title: also ? `${service} and ${pluralize(also, 'other service')}` : service },
      make('span', { class: `mark s${colorIndex(service)}` }),
      service,
      also > 0 && make('span', { class: 'second' }, ` +${also}`),
    ),
    make('td', { class: 'second cut', title: fieldLabel(field) }, fieldLabel(field)),
    make(
      'td',
      { class: 'wrapped' },
      make('a', { class: 'whole', href, title: value }, make('b', { class: 'value-text' }, formatValue(field, value))),
    ),
    make('td', { class: 'n' }, make('b', {}, formatPercent(selected.hits / selected.all))),
    make('td', { class: 'n second' }, formatPercent(rest.hits / rest.all)),
  );
}
