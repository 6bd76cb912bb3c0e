// Parses a LogsQL filter into the terms shown as chips, and serializes them. Unsupported syntax is kept as text. Pure.

import { quote } from '../shared/logsql.js';
import { ANY_FIELD, EVENT_NAME } from './fields.js';

/** @typedef {'=' | '~' | ':' | '>' | '>=' | '<' | '<=' | 'exists'} Comparison */
/** @typedef {{ field: string, comparison: Comparison, value: string, not: boolean }} Condition */
/** @typedef {{ text: string, condition: Condition | null }} FilterTerm `text` is LogsQL */

/**
 * @param {string} query
 * @returns {{ parts: FilterTerm[], pipes: string }} `parts` are combined with AND; `pipes` starts after the first `|`
 */
export function parseFilter(query) {
  const { words, filter, pipes } = tokenize(stripComments(query));
  if (words.some(isOr)) return { parts: [{ text: filter.trim(), condition: null }], pipes };
  /** @type {FilterTerm[]} */
  const parts = [];
  let not = '';
  for (const word of words) {
    if (word === '*' || word.toLowerCase() === 'and') continue;
    if (word.toLowerCase() === 'not' || word === '!' || word === '-') {
      not = not ? '' : '!';
      continue;
    }
    parts.push(parseTerm(not + word));
    not = '';
  }
  return { parts, pipes };
}

/** @param {string} word */
const isOr = (word) => word.toLowerCase() === 'or';

/** @param {string} text @returns {FilterTerm} */
export function parseTerm(text) {
  const stripped = stripComments(text);
  return { text: stripped, condition: parseCondition(stripped) };
}

/** Splits at top-level whitespace. Quotes, brackets, and a field with its value stay together. @param {string} query */
function tokenize(query) {
  const words = [];
  let word = '';
  let depth = 0;
  let quoted = '';
  for (let index = 0; index < query.length; index++) {
    const char = query[index] ?? '';
    if (quoted) {
      word += char;
      if (char === '\\' && quoted !== '`') word += query[++index] ?? '';
      else if (char === quoted) quoted = '';
      continue;
    }
    if ('"\'`'.includes(char)) quoted = char;
    else if ('([{'.includes(char)) depth += 1;
    else if (')]}'.includes(char)) depth -= 1;
    else if (depth === 0 && char === '|')
      return { words: word ? [...words, word] : words, filter: query.slice(0, index), pipes: query.slice(index + 1).trim() };
    if (depth === 0 && /\s/.test(char)) {
      // `duration:> 5ms` and `name: x` continue after the space.
      if (word && !/[:=<>~]$/.test(word)) {
        words.push(word);
        word = '';
      }
      continue;
    }
    word += char;
  }
  return { words: word ? [...words, word] : words, filter: query, pipes: '' };
}

const STRING_LITERAL = String.raw`"(?:[^"\\]|\\.)*"|'(?:[^'\\]|\\.)*'|` + '`[^`]*`';
const COMMENT = new RegExp(String.raw`(${STRING_LITERAL})|#[^\n]*`, 'g');

/** Removes comments, which would swallow anything appended to the query. @param {string} query */
const stripComments = (query) => query.replace(COMMENT, '$1').trim();

const CONDITION = new RegExp(
  String.raw`^([!-]?)(${STRING_LITERAL}|\*|[\w.\-/@]+(?:\[\])?):(!?)(>=|<=|=|~|>|<|)(${STRING_LITERAL}|[^\s"'` +
    '`' +
    String.raw`(){}\[\],|]+)$`,
);

/** In the name of an event, this stands for any number. */
const ANY_NUMBER = '<N>';
const EVENT_PATTERN = new RegExp(String.raw`^(!?)"${EVENT_NAME}":pattern_match_full\((${STRING_LITERAL})\)$`);

/** @param {string} text @returns {Condition | null} */
function parseCondition(text) {
  const [, negation, pattern] = EVENT_PATTERN.exec(text) ?? [];
  if (pattern?.includes(ANY_NUMBER)) return { field: EVENT_NAME, comparison: '=', value: unquote(pattern), not: negation === '!' };
  const found = CONDITION.exec(text);
  if (!found) return null;
  const [, prefix = '', field = '', inner = '', operator = '', value = ''] = found;
  const not = (prefix !== '') !== (inner !== '');
  const plain = unquote(value);
  if (operator === '' && value === '*') return { field: unquote(field), comparison: 'exists', value: '', not };
  if (operator === '' && plain === '') return { field: unquote(field), comparison: 'exists', value: '', not: !not };
  // `word*` is a prefix, which has no chip.
  if (operator === '' && /\*$/.test(value)) return null;
  return { field: unquote(field), comparison: /** @type {Comparison} */ (operator || ':'), value: plain, not };
}

/** @param {string} text */
function unquote(text) {
  if (text.startsWith('`')) return text.slice(1, -1);
  if (text.startsWith("'")) return text.slice(1, -1).replace(/\\(.)/g, '$1');
  if (!text.startsWith('"')) return text;
  try {
    return JSON.parse(text);
  } catch {
    return text.slice(1, -1);
  }
}

/** @param {Condition} condition */
export function formatCondition(condition) {
  const prefix = `${condition.not ? '!' : ''}${condition.field === ANY_FIELD ? ANY_FIELD : quote(condition.field)}:`;
  if (condition.comparison === 'exists') return `${prefix}*`;
  // An empty value means that the field is absent.
  if (condition.value === '' && condition.comparison === '=') return `${condition.not ? '' : '!'}${quote(condition.field)}:*`;
  if (condition.field === EVENT_NAME && condition.comparison === '=' && condition.value.includes(ANY_NUMBER))
    return `${prefix}pattern_match_full(${JSON.stringify(condition.value)})`;
  // Without an operator, an unquoted word could be read as a filter name such as `in`.
  if (condition.comparison === ':') return prefix + JSON.stringify(condition.value);
  const value = /^[<>]/.test(condition.comparison) && /^[\d.]+[a-zµ]*$/.test(condition.value) ? condition.value : quote(condition.value);
  return `${prefix}${condition.comparison}${value}`;
}

/** One term for the same condition on alternative fields. If it is negated, none of them may match. @param {Condition[]} conditions */
export function anyOfTerm(conditions) {
  const [first] = conditions;
  if (first && conditions.length === 1) return parseTerm(formatCondition(first));
  const alternatives = conditions.map((condition) => formatCondition({ ...condition, not: false }));
  return parseTerm(`${first?.not ? '!' : ''}(${alternatives.join(' or ')})`);
}

/** Inverse of `anyOfTerm` for several conditions; empty for any other text. @param {string} text @returns {Condition[]} */
export function parseAnyOf(text) {
  const [, negation, inner = ''] = /^(!?)\((.*)\)$/s.exec(text) ?? [];
  const parsed = tokenize(inner).words.flatMap((word) => parseCondition(word) ?? []);
  const conditions = parsed.map((condition) => ({ ...condition, not: negation === '!' }));
  return anyOfTerm(conditions).text === text ? conditions : [];
}

/** @param {FilterTerm[]} parts @param {string} [pipes] */
export function joinTerms(parts, pipes = '') {
  const texts = parts.map(({ text }) => (parts.length > 1 && tokenize(text).words.some(isOr) ? `(${text})` : text));
  return [texts.join(' ') || (pipes ? '*' : ''), pipes].filter(Boolean).join(' | ');
}
