// The filter of a page as chips, with an input that suggests more. It is stored in the URL: `q`, and `off` for disabled filters.

import { setParams, getParam, pagePath, onUrlChange } from '../shared/address.js';
import { setChildren, icon, make } from '../shared/dom.js';
import { bindKeys } from '../shared/keys.js';
import { drawAfterPopups, popupItem, popup } from '../shared/popup.js';
import { refreshNow } from '../shared/time.js';
import { FilterField } from './field.js';
import { joinTerms, parseAnyOf, parseFilter, parseTerm, formatCondition } from './parse.js';
import { parseListOrText, withoutException } from './word.js';
import { describeTerm, termLabels } from './describe.js';

/** @typedef {import('./parse.js').FilterTerm} FilterTerm */
/** @typedef {import('./parse.js').Condition} Condition */
/** @typedef {import('./suggest.js').SuggestionScope} SuggestionScope */

/** The active terms, the disabled terms and the pipes. */
export function currentFilter() {
  const { parts, pipes } = parseFilter(getParam('q'));
  return { parts, off: parseFilter(getParam('off')).parts, pipes };
}

/**
 * @param {FilterTerm[]} parts
 * @param {FilterTerm[]} [off]
 * @param {import('../shared/address.js').ParamChanges} [extraParams] Other URL parameters to change at the same time
 */
export function setFilter(parts, off = currentFilter().off, extraParams = {}) {
  refreshNow();
  const before = currentFilter();
  // The span type that Explore detected for a filter also suits a narrower one.
  const isNarrower = before.parts.every((term) => parts.some(({ text }) => text === term.text));
  setParams({ q: joinTerms(parts, before.pipes), off: joinTerms(off), auto: isNarrower ? getParam('auto') : null, ...extraParams });
}

/** Adds a condition to the filter in the URL, unless it is already there. @param {Condition} condition */
export function addCondition(condition) {
  const { parts } = currentFilter();
  const text = formatCondition(condition);
  if (!parts.some((term) => term.text === text)) setFilter([...parts, parseTerm(text)]);
}

/**
 * @param {{ within: () => SuggestionScope, hint: string }} config `within`: the scope of suggestions
 * @param {AbortSignal} signal
 */
export function filterBar(config, signal) {
  const chips = make('div', { class: 'chips' });
  const field = new FilterField(
    config,
    (added, replaced) => {
      const { parts, off } = currentFilter();
      const index = parts.findIndex((term) => term.text === replaced?.text);
      // Explore counts only requests by default, which would hide the spans that a query with pipes asks for.
      const hasPipes = added.some(({ text }) => parseFilter(text).pipes !== '');
      const extraParams = hasPipes && pagePath() === '' ? { of: 'spans' } : {};
      setFilter(index < 0 ? [...parts, ...added] : parts.toSpliced(index, 1, ...added), off, extraParams);
    },
    () => {
      const { parts } = currentFilter();
      if (parts.length) setFilter(parts.slice(0, -1));
    },
  );
  const draw = () => {
    const { parts, off } = currentFilter();
    setChildren(
      chips,
      parts.map((term, index) =>
        chip(term, {
          replace: (other) => setFilter(other ? parts.with(index, other) : parts.toSpliced(index, 1)),
          turnOff: () => setFilter(parts.toSpliced(index, 1), [...off, term]),
          edit: () => field.edit(term),
        }),
      ),
      off.map((term, index) =>
        disabledChip(
          term,
          () => setFilter([...parts, term], off.toSpliced(index, 1)),
          () => setFilter(parts, off.toSpliced(index, 1)),
        ),
      ),
    );
  };
  draw();
  onUrlChange(() => drawAfterPopups(chips, draw), signal);
  bindKeys('Filter', [{ keys: '/', description: 'Add a filter', run: () => field.input.focus() }], signal);
  return make('div', { class: 'filter' }, chips, field.element);
}

/** @param {FilterTerm} term */
function chipLabel(term) {
  const words = termLabels(term);
  if (!words) return [make('span', { class: 'mono cut' }, term.text)];
  return [make('span', { class: 'second' }, words.name), words.sign, words.value && make('b', { class: 'cut' }, words.value)];
}

/**
 * @param {FilterTerm} term
 * @param {{ replace: (other: FilterTerm | null) => void, turnOff: () => void, edit: () => void }} actions
 */
function chip(term, actions) {
  const { condition } = term;
  const plain = withoutException(term);
  const alternatives = plain.condition ?? parseListOrText(term)?.condition ?? parseAnyOf(plain.text)[0];
  const negated = condition
    ? formatCondition({ ...condition, not: !condition.not })
    : alternatives && (alternatives.not ? term.text.slice(1) : `!${term.text}`);
  const text = make('button', { type: 'button', title: term.text }, chipLabel(term));
  popup(
    text,
    (close) => [
      negated &&
        popupItem(alternatives?.not ? 'Include matches' : 'Exclude matches', () => {
          close();
          actions.replace(parseTerm(negated));
        }),
      popupItem('Edit', () => {
        close();
        actions.edit();
      }),
      popupItem('Disable', () => {
        close();
        actions.turnOff();
      }),
    ],
    'Edit this filter',
  );
  return make(
    'span',
    { class: 'chip' },
    text,
    make(
      'button',
      { type: 'button', class: 'second', 'aria-label': `Remove ${describeTerm(term)}`, onclick: () => actions.replace(null) },
      icon('close'),
    ),
  );
}

/** @param {FilterTerm} term @param {() => void} turnOn @param {() => void} remove */
function disabledChip(term, turnOn, remove) {
  return make(
    'span',
    { class: 'chip off' },
    make('button', { type: 'button', title: 'Enable', onclick: turnOn }, chipLabel(term), make('span', { class: 'unseen' }, 'is disabled')),
    make('button', { type: 'button', class: 'second', 'aria-label': `Remove ${describeTerm(term)}`, onclick: remove }, icon('close')),
  );
}
