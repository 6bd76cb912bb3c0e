// Lists the values that made the filter match, so that the user notices other people's data before erasing it.

import { make } from '../shared/dom.js';
import { pluralize } from '../shared/format.js';
import { button, toSentence } from '../shared/notice.js';

/** @typedef {import('./types.js').MatchedValue} MatchedValue */
/** @typedef {import('./types.js').MatchedValues} MatchedValues */

/**
 * LogsQL for the spans that have the value. It names no field, because a person's address may be in several.
 * @param {MatchedValue} matched
 */
export const valueFilter = ({ value, excerpt }) => `*:${excerpt === undefined ? '=' : ''}${JSON.stringify(value)}`;

/**
 * @param {MatchedValues} matched
 * @param {(value: MatchedValue) => void} narrow
 */
export function matchedValues({ values, truncated, left_out: leftOut = [] }, narrow) {
  const distinct = new Set(values.map(({ value }) => value)).size;
  const canNarrow = distinct > 1 || truncated;
  const row = (/** @type {MatchedValue} */ matched) =>
    make(
      'li',
      {},
      make('bdi', { class: 'mono value' }, markedValue(matched)),
      make('span', { class: 'second' }, make('bdi', {}, matched.field), `, ${pluralize(matched.spans, 'span')}`),
      canNarrow && button('Only this value', () => narrow(matched), 'act'),
    );
  const heading = `The filter matches ${truncated ? 'at least ' : ''}${pluralize(distinct, 'value')}:`;
  return [
    distinct > 0 && make('p', { class: distinct > 1 ? 'warning' : null }, heading),
    // A long list scrolls, so the keyboard must reach it.
    distinct > 0 && make('ul', { class: 'values', 'aria-label': 'Matching values', tabindex: 0 }, values.map(row)),
    ...leftOut.map((reason) => make('p', { class: 'warning' }, toSentence(reason))),
  ];
}

/** The value, or the text around the match in a long one. @param {MatchedValue} matched */
function markedValue({ value, excerpt }) {
  if (excerpt === undefined) return [value];
  const start = excerpt.indexOf(value);
  return [excerpt.slice(0, start), make('mark', {}, value), excerpt.slice(start + value.length)];
}
