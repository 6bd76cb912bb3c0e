// What the list of a search does not show: the different values that contain the text, and the matches outside the time range.

import { setParams } from '../shared/address.js';
import { fetchJson } from '../shared/api.js';
import { make } from '../shared/dom.js';
import { pluralize } from '../shared/format.js';
import { matchTimes, rangeIncluding } from '../shared/latest.js';
import { allOf, textPattern } from '../shared/logsql.js';
import { button } from '../shared/notice.js';
import { formatDateTime, rangeParams, toIso } from '../shared/time.js';
import { valueFilter } from '../erase/values.js';
import { currentFilter, setFilter } from '../filter/bar.js';
import { fieldLabel } from '../filter/fields.js';
import { parseTerm } from '../filter/parse.js';
import { searchedText, searchedValue } from '../filter/searched.js';
import { listFilter, suggestionScope } from './query.js';

/** @typedef {import('./query.js').ExploreQuery} ExploreQuery */
/** @typedef {import('../erase/types.js').MatchedValue} MatchedValue */

/** The user has not asked for these searches, so they must not occupy the server for long. */
const TIMEOUT = '10s';
const MAX_SHOWN_VALUES = 8;

/** Filters whose search outside the range failed. On a large store it runs until the timeout, so a refresh must not repeat it. */
const unfinishedFilters = new Set();
const UNFINISHED_NOTE = 'The search outside this time range did not finish. There may be more matches.';

/** @param {import('../shared/dom.js').Child[]} content */
const note = (...content) => make('p', { class: 'note row' }, content);

/** Offers each value that contains the searched text, unless there is only one. @param {ExploreQuery} query @param {AbortSignal} signal */
export async function valuesNote(query, signal) {
  const text = currentFilter().parts.map(searchedText).findLast(Boolean);
  if (!text) return null;
  const response = await listFilter(query)
    .then((filter) =>
      fetchJson('logsql/matches', { query: filter, ...rangeParams(query.range), timeout: TIMEOUT }, { signal, auxiliary: true }),
    )
    .catch(() => null);
  if (!response) return note('The matching values could not be listed. The text may be part of several.');
  /** @type {import('../erase/types.js').MatchedValues} */
  const { values, truncated } = response.value;
  // The other conditions of the filter have matching values too.
  const pattern = new RegExp(textPattern(text), 'i');
  const containing = values.filter(({ value, excerpt }) => pattern.test(excerpt ?? value));
  const isIncomplete = truncated || response.partial;
  if (!isIncomplete && new Set(containing.map(({ value }) => value)).size < 2) return null;
  const filters = [...new Set(containing.map(valueFilter))];
  const buttons = filters.slice(0, MAX_SHOWN_VALUES).map((filter) =>
    valueButton(
      filter,
      containing.filter((matched) => valueFilter(matched) === filter),
    ),
  );
  return make(
    'div',
    { class: 'note row matched-values', role: 'group', 'aria-label': 'Matching values' },
    `The text occurs in ${isIncomplete ? 'at least ' : ''}${pluralize(filters.length, 'value')}:`,
    buttons,
    (isIncomplete || filters.length > buttons.length) && 'This list is incomplete.',
  );
}

/** @param {string} filter @param {MatchedValue[]} places The same value in each of its fields, most frequent first */
function valueButton(filter, places) {
  const { value = '', excerpt, spans = 0 } = places[0] ?? {};
  const narrow = () => setFilter([...currentFilter().parts.filter(({ text }) => text !== filter), parseTerm(filter)]);
  const title = `${excerpt ?? value}\nin ${places.map(({ field }) => fieldLabel(field)).join(', ')}`;
  return make(
    'button',
    { type: 'button', class: 'quiet', title, onclick: narrow },
    make('bdi', { class: 'mono cut act' }, excerpt === undefined ? value : `…${value}…`),
    // A span may have the value in several fields, so their counts cannot be added.
    ` ${places.length > 1 ? 'at least ' : ''}${pluralize(spans, 'span')}`,
  );
}

/**
 * Says whether the searched text or value also occurs at other times.
 * @param {ExploreQuery} query
 * @param {string[]} listed Trace IDs. A listed trace may have started before the range
 * @param {AbortSignal} signal
 */
export async function otherTimesNote(query, listed, signal) {
  if (query.select || !currentFilter().parts.some(searchedValue)) return null;
  const { range } = query;
  const filter = allOf(suggestionScope(query).query, query.only);
  if (unfinishedFilters.has(filter)) return note(UNFINISHED_NOTE);
  const outside = allOf(filter, `!trace_id:in(${listed.join(',')})`, `!_time:[${toIso(range.from)}, ${toIso(range.to)})`);
  // A range that ends now gets the newer spans with its next refresh.
  const params = { end: range.last ? toIso(range.from) : null, timeout: TIMEOUT };
  try {
    const times = await matchTimes(outside, params, signal);
    if (!times) return null;
    return note(
      `There are also matches outside this time range. The latest is from ${formatDateTime(times.last)}.`,
      button('Include them', () => setParams(rangeIncluding(times, range)), 'quiet act'),
    );
  } catch {
    if (!signal.aborted) unfinishedFilters.add(filter);
    return note(UNFINISHED_NOTE);
  }
}
