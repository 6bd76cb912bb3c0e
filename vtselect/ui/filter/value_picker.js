// A list of all values of a field, such as the services. Picking one replaces the filter on that field.

import { icon, make } from '../shared/dom.js';
import { count } from '../shared/format.js';
import { OptionList } from '../shared/options.js';
import { popup } from '../shared/popup.js';
import { currentRange } from '../shared/time.js';
import { currentFilter, setFilter } from './bar.js';
import { formatCondition, joinTerms, parseTerm } from './parse.js';
import { fetchValues } from './suggest.js';

/** @typedef {import('./parse.js').FilterTerm} FilterTerm */

const MAX_VALUES = 1000;

/**
 * @param {string} label
 * @param {string} field
 * @param {string[]} [dependents] Fields whose filter is removed too, as an operation belongs to its service
 */
export function valuePicker(label, field, dependents = []) {
  /** @param {FilterTerm} term */
  const isReplaced = ({ condition }) => condition?.comparison === '=' && !condition.not && [field, ...dependents].includes(condition.field);
  const button = make('button', { type: 'button', class: 'quiet' }, label, icon('down'));
  return popup(button, (close) => {
    const kept = currentFilter().parts.filter((term) => !isReplaced(term));
    const scope = { query: joinTerms(kept) || '*', range: currentRange() };
    const input = make('input', { 'aria-label': label, placeholder: 'Find', autofocus: true });
    const pick = (/** @type {string} */ value) => {
      close();
      setFilter([...kept, parseTerm(formatCondition({ field, comparison: '=', value, not: false }))]);
    };
    const options = new OptionList(input, pick, label);
    const draw = async () => {
      const typed = input.value;
      options.unselect();
      const { values, hint } = await findValues(scope, field, typed);
      if (typed !== input.value) return;
      const choices = values.map(({ value, hits }) => ({ value, text: value, hint: hits ? count(hits) : '' }));
      options.show(choices, { first: typed !== '', hint });
    };
    input.addEventListener('input', () => void draw());
    void draw();
    return [make('div', { class: 'picker' }, make('span', { class: 'field' }, input), options.list)];
  });
}

/** In alphabetical order. @param {import('./suggest.js').SuggestionScope} scope @param {string} field @param {string} typed */
async function findValues(scope, field, typed) {
  try {
    let found = await fetchValues(scope, field, '', MAX_VALUES);
    // The empty value counts toward the limit, but is not listed.
    const isCut = () => found.length >= MAX_VALUES - 1;
    if (isCut() && typed) found = await fetchValues(scope, field, typed, MAX_VALUES);
    const values = found.filter(({ value }) => value.toLowerCase().includes(typed.toLowerCase()));
    values.sort((a, b) => a.value.localeCompare(b.value));
    if (values.length === 0) return { values, hint: 'None matches in this time range' };
    return { values, hint: isCut() ? 'There are more. Type to find them' : '' };
  } catch (error) {
    return { values: [], hint: error instanceof Error ? error.message : String(error) };
  }
}
