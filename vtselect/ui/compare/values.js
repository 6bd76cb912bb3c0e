// Attributes that differ: the first few above the steps, and all as a table.

import { link } from '../shared/address.js';
import { showAnswers } from '../shared/answers.js';
import { make } from '../shared/dom.js';
import { count, counted } from '../shared/format.js';
import { table } from '../shared/table.js';

/** @typedef {import('./types.js').Comparison} Comparison */
/** @typedef {import('./types.js').Value} Value */
/** @typedef {import('./types.js').Step} Step */
/** @typedef {import('./types.js').How} How */

const FIRST = 3;
/** Letters of both values that fit on a card. */
const SHORT = 40;
const MOST = 200;

/** @param {string | null} value */
const text = (value) => make('bdi', {}, value === null ? 'none' : value || 'empty');

/** @param {Value[]} values @param {Step[]} steps @returns {[Value, Step][]} */
const withSteps = (values, steps) => values.map((value) => [value, /** @type {Step} */ (steps[value.step])]);

/** @param {Step} step */
const spanOf = (step) => link(`trace/${step.a.trace}`, { span: step.a.span });

/** Whose attribute it is. @param {Value} value @param {Step} step @param {string} [name] Of the span */
const owner = (value, step, name) => [
  make('span', { class: 'mark' }),
  make('bdi', { class: 'second' }, step.service),
  name && ' ',
  name && make('bdi', {}, name),
  value.more_services > 0 && make('span', { class: 'second' }, ` and ${count(value.more_services)} more`),
];

/** @param {Value} value @param {How} how */
const agreeing = (value, how) => how.usual && make('span', { class: 'second small' }, ` in ${value.agreeing} of ${value.traces}`);

/** @param {Comparison} found @param {How} how */
export function firstValues(found, how) {
  // Of long values a card would show only the beginning, which is often the same.
  const isLong = (/** @type {Value} */ { a, b }) => Number(`${a}${b}`.length > SHORT);
  const near = found.values.filter((value) => value.near).sort((one, other) => isLong(one) - isLong(other));
  if (near.length === 0) return null;
  const element = make('section', { class: 'answers', 'aria-label': 'Attributes that differ' });
  const card = (/** @type {[Value, Step]} */ [value, step]) =>
    make(
      'a',
      { class: `answer s${how.colours.get(step.service) ?? 0}`, href: spanOf(step) },
      make('span', { class: 'cut' }, owner(value, step), ' ', make('b', {}, value.key)),
      make(
        'span',
        { class: 'cut' },
        make('b', {}, text(value.a)),
        how.usual ? ', usually ' : ', other trace: ',
        text(value.b),
        agreeing(value, how),
      ),
    );
  const cards = withSteps(near.slice(0, FIRST), found.steps).map(card);
  showAnswers(
    element,
    { title: 'Other differences', against: `${cards.length} of ${counted(found.values.length, 'attribute')}`, nothing: [] },
    cards,
  );
  return element;
}

/** @param {Comparison} found @param {How} how */
export function valueTable(found, how) {
  const line = (/** @type {[Value, Step]} */ [value, step]) =>
    make(
      'tr',
      { class: `s${how.colours.get(step.service) ?? 0}` },
      make('td', {}, make('a', { href: spanOf(step) }, owner(value, step, value.of_resource ? '' : step.name))),
      make('td', {}, value.key),
      make('td', { class: value.a ? null : 'second' }, text(value.a)),
      make('td', { class: value.b ? null : 'second' }, text(value.b), agreeing(value, how)),
    );
  const { values, steps_with_values: read } = found;
  const said = [
    values.length === 0 && read > 0 && 'No attribute differs.',
    values.length > MOST && `Showing the first ${MOST} of ${count(values.length)}.`,
    read > 0
      ? `Compared: the longest call in each of the ${counted(read, 'common step')} that differ most.`
      : 'The traces have no step in common.',
    how.usual && 'A value is the baseline if more than half of the traces have it.',
  ];
  return [
    values.length > 0 &&
      table('values fixed', ['Step', 'Attribute', how.names.a, how.names.b], withSteps(values.slice(0, MOST), found.steps).map(line)),
    make('p', { class: 'note' }, said.filter(Boolean).join(' ')),
  ];
}
