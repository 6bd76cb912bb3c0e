// Describes a filter term in plain words: "service = shop", "text contains timeout". Pure.

import { fieldLabel, formatValue } from './fields.js';
import { parseInTrace } from './alternatives.js';
import { withoutException, wordFromRegExp } from './word.js';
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
  const caller = CALLED_BY.exec(term.text)?.[1];
  if (caller) return { name: 'called by', sign: '', value: caller.replace(/^"|"$/g, '') };
  const inTrace = parseInTrace(term);
  const inner = inTrace && termLabels(inTrace);
  if (inner) return { ...inner, name: `in the trace: ${inner.name}` };
  const tag = parseTag(term);
  if (!tag) return null;
  const { field, comparison, not, value } = tag.condition;
  if (tag.text) return { name: 'field or text', sign: OPERATOR_LABELS['~'][not ? 1 : 0] ?? '', value: tag.text };
  const keys = tag.keys.length > 2 ? `one of ${tag.keys.length} fields` : tag.keys.join(' or ');
  const name = withoutException(term).condition ? fieldLabel(field) : keys;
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
