// Attributes that differ: the top few as cards above the steps, and all of them as a table.

import { pageUrl } from '../shared/address.js';
import { showInsights } from '../shared/insights.js';
import { make } from '../shared/dom.js';
import { count, pluralize } from '../shared/format.js';
import { table } from '../shared/table.js';

/** @typedef {import('./types.js').Comparison} Comparison */
/** @typedef {import('./types.js').AttributeDifference} AttributeDifference */
/** @typedef {import('./types.js').Step} Step */
/** @typedef {import('./types.js').CompareOptions} CompareOptions */

const MAX_CARDS = 3;
/** Number of characters of both values that fit on a card. */
const CARD_CHARS = 40;
const MAX_ROWS = 200;

/** @param {string | null} value */
const valueText = (value) => make('bdi', {}, value === null ? 'none' : value || 'empty');

/** @param {AttributeDifference[]} values @param {Step[]} steps @returns {[AttributeDifference, Step][]} */
const withSteps = (values, steps) => values.map((value) => [value, /** @type {Step} */ (steps[value.step])]);

/** @param {Step} step */
const spanUrl = (step) => pageUrl(`trace/${step.a.trace}`, { span: step.a.span });

/**
 * The service and span that the attribute belongs to.
 * @param {AttributeDifference} value
 * @param {Step} step
 * @param {string} [name] Span name
 */
const ownerLabel = (value, step, name) => [
  make('span', { class: 'mark' }),
  make('bdi', { class: 'second' }, step.service),
  name && ' ',
  name && make('bdi', {}, name),
  value.more_services > 0 && make('span', { class: 'second' }, ` and ${count(value.more_services)} more`),
];

/** @param {AttributeDifference} value @param {CompareOptions} options */
const agreementLabel = (value, options) =>
  options.usual && make('span', { class: 'second small' }, ` in ${value.agreeing} of ${value.traces}`);

/** @param {Comparison} comparison @param {CompareOptions} options */
export function topDifferenceCards(comparison, options) {
  // A card shows only the start of long values, which is often identical.
  const isLong = (/** @type {AttributeDifference} */ { a, b }) => Number(`${a}${b}`.length > CARD_CHARS);
  const relevant = comparison.values.filter((value) => value.near).sort((left, right) => isLong(left) - isLong(right));
  if (relevant.length === 0) return null;
  const element = make('section', { class: 'answers', 'aria-label': 'Attributes that differ' });
  const card = (/** @type {[AttributeDifference, Step]} */ [value, step]) =>
    make(
      'a',
      { class: `answer s${options.colors.get(step.service) ?? 0}`, href: spanUrl(step) },
      make('span', { class: 'cut' }, ownerLabel(value, step), ' ', make('b', {}, value.key)),
      make(
        'span',
        { class: 'cut' },
        make('b', {}, valueText(value.a)),
        options.usual ? ', usually ' : ', other trace: ',
        valueText(value.b),
        agreementLabel(value, options),
      ),
    );
  const cards = withSteps(relevant.slice(0, MAX_CARDS), comparison.steps).map(card);
  showInsights(
    element,
    { title: 'Other differences', against: `${cards.length} of ${pluralize(comparison.values.length, 'attribute')}`, nothing: [] },
    cards,
  );
  return element;
}

/** @param {Comparison} comparison @param {CompareOptions} options */
export function valueTable(comparison, options) {
  const row = (/** @type {[AttributeDifference, Step]} */ [value, step]) =>
    make(
      'tr',
      { class: `s${options.colors.get(step.service) ?? 0}` },
      make('td', {}, make('a', { href: spanUrl(step) }, ownerLabel(value, step, value.of_resource ? '' : step.name))),
      make('td', {}, value.key),
      make('td', { class: value.a ? null : 'second' }, valueText(value.a)),
      make('td', { class: value.b ? null : 'second' }, valueText(value.b), agreementLabel(value, options)),
    );
  const { values, steps_with_values: comparedSteps } = comparison;
  const notes = [
    values.length === 0 && comparedSteps > 0 && 'No attribute of the compared calls differs.',
    values.length > MAX_ROWS && `Showing the first ${MAX_ROWS} of ${count(values.length)}.`,
    comparedSteps > 0
      ? `Compared: the longest call in each of the ${pluralize(comparedSteps, 'common step')} that differ most.`
      : 'The traces have no step in common.',
    options.usual && 'A value is the baseline if more than half of the traces have it.',
  ];
  return [
    values.length > 0 &&
      table(
        'values fixed',
        ['Step', 'Attribute', options.names.a, options.names.b],
        withSteps(values.slice(0, MAX_ROWS), comparison.steps).map(row),
      ),
    make('p', { class: 'note' }, notes.filter(Boolean).join(' ')),
  ];
}
