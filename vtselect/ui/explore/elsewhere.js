// Beside What differs: values of any span in the traces of the selection.

import { json } from '../shared/api.js';
import { link } from '../shared/address.js';
import { place } from '../shared/colour.js';
import { fill, make } from '../shared/dom.js';
import { count, counted, share } from '../shared/format.js';
import { SERVICE, all, is } from '../shared/logsql.js';
import { table } from '../shared/table.js';
import { label, shownValue } from '../filter/fields.js';

/** @typedef {import('./types.js').TraceDifferences} TraceDifferences */

/** @param {import('../shared/api.js').Params} params As for what differs @param {AbortSignal} signal @returns {Promise<TraceDifferences & { partial: boolean }>} */
export async function elsewhere(params, signal) {
  const { value, partial } = await json('logsql/trace_differences', params, { signal, post: true });
  return { ...value, partial };
}

/** @param {TraceDifferences} found @param {HTMLElement} body */
export function drawElsewhere({ selected, rest, values }, body) {
  if (selected === 0) return fill(body);
  const head = make(
    'div',
    { class: 'tab-line' },
    make('h2', {}, 'Other spans of these traces'),
    make('span', { class: 'second' }, `${counted(selected, 'trace')} vs. ${count(rest)} of the same operations`),
  );
  const none = rest ? 'No value in their other spans is significantly more frequent.' : 'There are no other traces to compare with.';
  if (values.length === 0) return fill(body, head, make('p', { class: 'others second' }, none));
  const titles = table(
    'elsewhere',
    [['Service', 'service-cell'], ['Field', 'field-cell'], 'Value', ['selected', 'n share-cell act'], ['rest', 'n share-cell']],
    values.map(row),
  );
  return fill(body, head, titles);
}

/** @param {TraceDifferences['values'][number]} found */
function row({ service, also, of: { field, value }, selected, rest }) {
  const href = link('', { q: all(is(SERVICE, service), is(field, value)), of: 'spans', sort: 'slowest' });
  return make(
    'tr',
    {},
    make(
      'td',
      { class: 'cut', title: also ? `${service} and ${counted(also, 'other service')}` : service },
      make('span', { class: `mark s${place(service)}` }),
      service,
      also > 0 && make('span', { class: 'second' }, ` +${also}`),
    ),
    make('td', { class: 'second cut', title: label(field) }, label(field)),
    make('td', { class: 'cut' }, make('a', { class: 'whole', href, title: value }, make('b', {}, shownValue(field, value)))),
    make('td', { class: 'n' }, make('b', {}, share(selected.hits / selected.all))),
    make('td', { class: 'n second' }, share(rest.hits / rest.all)),
  );
}
