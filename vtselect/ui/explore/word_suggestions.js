// Offers a search in all fields for the bare words of a query. The server rejects bare words, because spans have no message field.

import { make } from '../shared/dom.js';
import { FAILED_FILTER, FAILURE_WORDS } from '../shared/logsql.js';
import { button } from '../shared/notice.js';
import { currentFilter, setFilter } from '../filter/bar.js';
import { describeTerm } from '../filter/describe.js';
import { parseTerm } from '../filter/parse.js';
import { readTyped } from '../filter/typed.js';

/** @typedef {import('../filter/parse.js').FilterTerm} FilterTerm */

/** @param {FilterTerm} term */
const isBareWord = ({ text }) => /^("[^"]+"|[\p{L}\d_][\p{L}\d_.@/-]*)$/u.test(text);

export function wordSuggestions() {
  const { parts } = currentFilter();
  const words = parts.filter(isBareWord);
  if (words.length === 0) return [];
  const others = parts.filter((term) => !isBareWord(term));
  const choices = [words.flatMap(({ text }) => readTyped(text, []))];
  if (words.every(({ text }) => FAILURE_WORDS.test(text))) choices.push([parseTerm(FAILED_FILTER)]);
  const buttons = choices.map((terms) => button(terms.map(describeTerm).join(', '), () => setFilter([...others, ...terms])));
  return [make('p', { class: 'row' }, 'Search for:', buttons)];
}
