// A part of a filter as people say it: "service = shop", "text contains timeout". Pure.

import { label, shownValue } from './fields.js';
import { wordOf, wordSearch } from './word.js';

/** @typedef {import('./parse.js').Part} Part */

/** What the map asks for when one clicks on calls. */
const CALLED_BY = /^parent_span_id:in\("resource_attr:service\.name":=(.+) \| fields span_id\)$/;

const SIGNS = { '=': ['=', '≠'], '~': ['matches', 'does not match'], ':': ['contains', 'does not contain'] };

/** Nothing where only LogsQL can say it. @param {Part} one @returns {{ name: string, sign: string, value: string } | null} */
export function wordsOf({ text, condition }) {
  if (!condition) {
    const [caller, search] = [CALLED_BY.exec(text)?.[1], wordSearch(text)];
    if (search) return { name: 'text', sign: search.not ? 'does not contain' : 'contains', value: search.word };
    return caller ? { name: 'called by', sign: '', value: caller.replace(/^"|"$/g, '') } : null;
  }
  const { field, comparison, not, value } = condition;
  const name = label(field);
  if (comparison === 'exists') return { name, sign: not ? 'is missing' : 'exists', value: '' };
  const word = comparison === '~' ? wordOf(value) : '';
  const signs = SIGNS[/** @type {keyof typeof SIGNS} */ (word ? ':' : comparison)] ?? [comparison, `not ${comparison}`];
  return { name, sign: signs[not ? 1 : 0] ?? '', value: word || shownValue(field, value) };
}

/** @param {Part} one */
export function spoken(one) {
  const words = wordsOf(one);
  return words ? [words.name, words.sign, words.value].filter(Boolean).join(' ') : one.text;
}
