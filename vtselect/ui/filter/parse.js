// Takes a LogsQL filter apart into the conditions that chips show, and writes it again. What it does not know stays text. Pure.

import { quote } from '../shared/logsql.js';

/** @typedef {'=' | '~' | ':' | '>' | '>=' | '<' | '<=' | 'exists'} Comparison */
/** @typedef {{ field: string, comparison: Comparison, value: string, not: boolean }} Condition */
/** @typedef {{ text: string, condition: Condition | null }} Part `text` is LogsQL */

/**
 * @param {string} query
 * @returns {{ parts: Part[], pipes: string }} All parts must hold; `pipes` begins behind the first `|`
 */
export function parse(query) {
  const { words, filter, pipes } = cut(uncommented(query));
  if (words.some(isOr)) return { parts: [{ text: filter.trim(), condition: null }], pipes };
  /** @type {Part[]} */
  const parts = [];
  let not = '';
  for (const word of words) {
    if (word === '*' || word.toLowerCase() === 'and') continue;
    if (word.toLowerCase() === 'not' || word === '!' || word === '-') {
      not = not ? '' : '!';
      continue;
    }
    parts.push(part(not + word));
    not = '';
  }
  return { parts, pipes };
}

/** @param {string} word */
const isOr = (word) => word.toLowerCase() === 'or';

/** @param {string} text @returns {Part} */
export function part(text) {
  const own = uncommented(text);
  return { text: own, condition: condition(own) };
}

/** Words at the top level: quotes and brackets hold together, and so does a field with its value. @param {string} query */
function cut(query) {
  const words = [];
  let word = '';
  let depth = 0;
  let quoted = '';
  for (let at = 0; at < query.length; at++) {
    const sign = query[at] ?? '';
    if (quoted) {
      word += sign;
      if (sign === '\\' && quoted !== '`') word += query[++at] ?? '';
      else if (sign === quoted) quoted = '';
      continue;
    }
    if ('"\'`'.includes(sign)) quoted = sign;
    else if ('([{'.includes(sign)) depth += 1;
    else if (')]}'.includes(sign)) depth -= 1;
    else if (depth === 0 && sign === '|')
      return { words: word ? [...words, word] : words, filter: query.slice(0, at), pipes: query.slice(at + 1).trim() };
    if (depth === 0 && /\s/.test(sign)) {
      // `duration:> 5ms` and `name: x` go on.
      if (word && !/[:=<>~]$/.test(word)) {
        words.push(word);
        word = '';
      }
      continue;
    }
    word += sign;
  }
  return { words: word ? [...words, word] : words, filter: query, pipes: '' };
}

const TEXT = String.raw`"(?:[^"\\]|\\.)*"|'(?:[^'\\]|\\.)*'|` + '`[^`]*`';
const COMMENT = new RegExp(String.raw`(${TEXT})|#[^\n]*`, 'g');

/** A comment would swallow what is written behind it. @param {string} query */
const uncommented = (query) => query.replace(COMMENT, '$1').trim();

const CONDITION = new RegExp(
  String.raw`^([!-]?)(${TEXT}|[\w.\-/@]+(?:\[\])?):(!?)(>=|<=|=|~|>|<|)(${TEXT}|[^\s"'` + '`' + String.raw`(){}\[\],|]+)$`,
);

/** @param {string} text @returns {Condition | null} */
function condition(text) {
  const found = CONDITION.exec(text);
  if (!found) return null;
  const [, before = '', field = '', inner = '', sign = '', value = ''] = found;
  const not = (before !== '') !== (inner !== '');
  const plain = unquote(value);
  if (sign === '' && value === '*') return { field: unquote(field), comparison: 'exists', value: '', not };
  if (sign === '' && plain === '') return { field: unquote(field), comparison: 'exists', value: '', not: !not };
  // `word*` is a prefix, which has no chip.
  if (sign === '' && /\*$/.test(value)) return null;
  return { field: unquote(field), comparison: /** @type {Comparison} */ (sign || ':'), value: plain, not };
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

/** @param {Condition} what */
export function write(what) {
  const before = `${what.not ? '!' : ''}${quote(what.field)}:`;
  if (what.comparison === 'exists') return `${before}*`;
  // An empty value means that there is none.
  if (what.value === '' && what.comparison === '=') return `${what.not ? '' : '!'}${quote(what.field)}:*`;
  // Without a sign before it, a word may be the name of a filter, such as `in`.
  if (what.comparison === ':') return before + JSON.stringify(what.value);
  const value = /^[<>]/.test(what.comparison) && /^[\d.]+[a-zµ]*$/.test(what.value) ? what.value : quote(what.value);
  return `${before}${what.comparison}${value}`;
}

/** @param {Part[]} parts @param {string} [pipes] */
export function join(parts, pipes = '') {
  const texts = parts.map(({ text }) => (parts.length > 1 && cut(text).words.some(isOr) ? `(${text})` : text));
  return [texts.join(' ') || (pipes ? '*' : ''), pipes].filter(Boolean).join(' | ');
}
