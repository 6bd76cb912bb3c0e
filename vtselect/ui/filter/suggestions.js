// The suggestions below the filter input: services, operations, fields, and the values of a field or those that contain a text.

import { fetchJson } from '../shared/api.js';
import { make } from '../shared/dom.js';
import { count } from '../shared/format.js';
import { OUTCOME, SERVICE, textPattern } from '../shared/logsql.js';
import { rangeParams } from '../shared/time.js';
import { readComparisons } from './comparison.js';
import { describeTerm } from './describe.js';
import { attributeFields, attributeKey, fieldLabel, formatValue, isEnumField, isVisibleField } from './fields.js';
import { isResourceKey, keyOf, resolveComparison } from './keys.js';
import { anyOfTerm } from './parse.js';
import { fetchFilterFields, fetchValues, mergeHits } from './suggest.js';
import { isLogsQl, readTyped } from './typed.js';
import { anyFieldContains, wordFromRegExp } from './word.js';

/** @typedef {import('./parse.js').Condition} Condition */
/** @typedef {import('./suggest.js').SuggestionScope} SuggestionScope */
/** @typedef {{ key: string } | { term: import('./parse.js').FilterTerm } | { typed: string }} Suggestion A key still needs a value */
/** @typedef {import('../shared/options.js').Option<Suggestion>} SuggestionOption */
/** @typedef {{ options: SuggestionOption[], hint?: string, searchedText?: string }} Suggestions `searchedText`: set if Enter searches text */

/** Short, because the user is waiting while typing. */
const SEARCH_TIMEOUT = '5s';
const MAX_MATCHED_VALUES = 6;

/** @param {string} text Trimmed @param {SuggestionScope} scope @returns {Promise<Suggestions>} */
export async function fetchSuggestions(text, scope) {
  const fields = await fetchFilterFields(scope);
  const known = fields.map(({ value }) => value);
  if (isLogsQl(text, known)) return { options: [], hint: 'Press Enter to add this LogsQL filter' };
  const [typed, ...others] = readComparisons(text);
  if (others.length > 0) return { options: [], hint: 'Press Enter to add these filters' };
  const target = typed && resolveComparison({ ...typed, comparison: '=', value: '' }, known);
  if (typed && target?.isKnown) {
    const targetFields = target.conditions.map(({ field }) => field);
    return suggestValues(typed, targetFields, scope, known);
  }
  const [services, names] = await Promise.all([fetchValues(scope, SERVICE, text), text ? fetchValues(scope, 'name', text) : []]);
  const isFailureWord = 'failed errors status outcome'.includes(text.toLowerCase());
  const mostUsed = [
    ...(isFailureWord ? [valueOption(OUTCOME, 'failed')] : []),
    ...services.slice(0, text ? 5 : 4).map(({ value, hits }) => valueOption(SERVICE, value, hits)),
    ...names.slice(0, 5).map(({ value, hits }) => valueOption('name', value, hits)),
  ].map((option) => ({ ...option, group: 'Most used' }));
  const keys = mergeHits(fields.map(({ value, hits }) => ({ value: keyOf(value), hits })))
    .filter(({ value }) => value.toLowerCase().includes(text.toLowerCase()))
    .slice(0, 40)
    .map(({ value, hits }) => ({ value: { key: value }, text: value, hint: count(hits), group: 'Fields, with span counts' }));
  const terms = readTyped(text, known);
  const asTyped = terms.map((term) => ({ value: { typed: text }, text: describeTerm(term), hint: 'Enter' }));
  return { options: [...asTyped, ...mostUsed, ...keys], searchedText: wordFromRegExp(terms[0]?.condition?.value ?? '') };
}

/**
 * @param {import('./comparison.js').TypedComparison} typed
 * @param {string[]} fields The fields that its left side stands for
 * @param {SuggestionScope} scope
 * @param {string[]} known The fields that occur in the scope
 * @returns {Promise<Suggestions>}
 */
async function suggestValues(typed, fields, scope, known) {
  const [first = ''] = fields;
  if (first === 'duration') return { options: [], hint: 'A duration such as 500ms or 1.5s, then Enter' };
  const hint = 'Press Enter to use the typed value';
  if (typed.comparison !== '=') return { options: [], hint };
  // Only the UI knows the names of enum values, so they are filtered here.
  const isEnum = isEnumField(first);
  const present = fields.filter((field) => !attributeKey(field) || known.includes(field));
  const found = await Promise.all(present.map((field) => fetchValues(scope, field, isEnum ? '' : typed.value)));
  const options = mergeHits(found.flat())
    .filter(({ value }) => !isEnum || formatValue(first, value).startsWith(typed.value))
    .sort((a, b) => Number(b.value === typed.value) - Number(a.value === typed.value))
    .slice(0, 12)
    .map(({ value, hits }) => ({
      value: { term: equalsTerm(fields, value, typed.not) },
      text: formatValue(first, value),
      hint: count(hits),
    }));
  return { options, hint };
}

/**
 * The most frequent values that contain the text, in any field.
 * @param {string} text @param {SuggestionScope['range']} range @param {AbortSignal} signal
 * @returns {Promise<SuggestionOption[]>}
 */
export async function fetchMatchedValues(text, range, signal) {
  const params = { query: anyFieldContains(text), ...rangeParams(range), limit: MAX_MATCHED_VALUES, timeout: SEARCH_TIMEOUT };
  /** @type {{ field: string, value: string, spans: number, excerpt?: string }[]} */
  const values = (await fetchJson('logsql/matches', params, { signal, auxiliary: true })).value.values;
  const pattern = new RegExp(textPattern(text), 'i');
  // Services and operations are already listed.
  // No field equals an excerpt, and the selected environment matches without containing the text.
  return values
    .filter(({ value, excerpt }) => excerpt === undefined && pattern.test(value))
    .filter(({ field }) => isVisibleField(field) && field !== SERVICE && field !== 'name')
    .map(({ field, value, spans }) => ({ ...valueOption(field, value, spans), group: 'Values with this text' }));
}

/** @param {string} field @param {string} value @param {number} [spans] @returns {SuggestionOption} */
function valueOption(field, value, spans) {
  const key = isResourceKey(attributeKey(field)) ? '' : attributeKey(field);
  return {
    value: { term: equalsTerm(key ? attributeFields(key) : [field], value, false) },
    text: [make('span', { class: 'second' }, `${key || fieldLabel(field)} = `), formatValue(field, value)],
    hint: spans === undefined ? '' : count(spans),
  };
}

/** @param {string[]} fields @param {string} value @param {boolean} not */
const equalsTerm = (fields, value, not) => anyOfTerm(fields.map((field) => ({ field, comparison: '=', value, not })));
