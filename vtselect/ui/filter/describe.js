// Describes a filter term in plain words: "service = shop", "text contains timeout". Pure.

import { fieldLabel, formatValue } from './fields.js';
import { wordFromRegExp, parseWordSearch } from './word.js';
import { parseTag } from './tags.js';

/** @typedef {import('./parse.js').FilterTerm} FilterTerm */

/** The filter that the map builds when the user clicks on calls. */
const CALLED_BY = /^parent_span_id:in\("resource_attr:service\.name":=(.+) \| fields span_id\)$/;

const OPERATOR_LABELS = { '=': ['=', '≠'], '~': ['matches', 'does not match'], ':': ['contains', 'does not contain'] };

/**
 * Returns null if only LogsQL can express the term.
 * @param {FilterTerm} term
 * @returns {{ name: string, sign: string, value: string } | null}
 */
export function termLabels(term) {
  const { text } = term;
  const condition = term.condition ?? parseTag(text);
  if (!condition) {
    const [caller, search] = [CALLED_BY.exec(text)?.[1], parseWordSearch(text)];
    if (search) return { name: 'text', sign: search.not ? 'does not contain' : 'contains', value: search.word };
    return caller ? { name: 'called by', sign: '', value: caller.replace(/^"|"$/g, '') } : null;
  }
  const { field, comparison, not, value } = condition;
  const name = fieldLabel(field);
  if (comparison === 'exists') return { name, sign: not ? 'is missing' : 'exists', value: '' };
  const word = comparison === '~' ? wordFromRegExp(value) : '';
  const operators = OPERATOR_LABELS[/** @type {keyof typeof OPERATOR_LABELS} */ (word ? ':' : comparison)] ?? [
    comparison,
    `not ${comparison}`,
  ];
  return { name, sign: operators[not ? 1 : 0] ?? '', value: word || formatValue(field, value) };
}

/** @param {FilterTerm} term */
export function describeTerm(term) {
  const words = termLabels(term);
  return words ? [words.name, words.sign, words.value].filter(Boolean).join(' ') : term.text;
}
