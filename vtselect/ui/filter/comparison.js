// Splits typed text into comparisons, as people write and paste them: `a = 1`, `a=='x' b>2`, `a: x`, `"a": "x",`. Pure.

/** @typedef {import('./parse.js').Comparison} Comparison */
/**
 * @typedef {object} TypedComparison
 * @property {string} text The comparison as typed
 * @property {string} key
 * @property {Comparison} comparison
 * @property {string} value Without its quotes
 * @property {boolean} not
 * @property {boolean} isQuoted True if the value is in quotes
 * @property {boolean} resemblesProse True for forms that messages also have: `error: timeout`, `user=ann has no cart`
 */

/** Editors and chat programs replace straight quotes with typographic ones. */
const QUOTED = String.raw`"(?:[^"\\]|\\.)*"|'[^']*'|[“„][^“”]*[”“]|[‘‚][^‘’]*[’‘]|«[^»]*»|` + '`[^`]*`';
const OPERATOR = String.raw`:?(?:===?|!==?|!~|=~|>=|<=|[=~><≠≥≤])|:`;
const WORD_KEY = String.raw`[\p{L}_@][\p{L}\d_.\-/@]*`;
/** The start of the LogsQL name of an attribute or a computed field. */
export const FIELD_PREFIX = String.raw`(?:(?:resource|scope|span|event:event|link:link)_attr|event(?=:event_)|link(?=:link_)|derived|genai):`;

const COMPARISON = new RegExp(String.raw`^([!-]?)(${QUOTED}|(?:${FIELD_PREFIX})?[^=~<>!:≠≥≤]+)\s?(${OPERATOR})(.*)$`, 'su');
const TAG = new RegExp(
  String.raw`([!-]?(?:${QUOTED}|${WORD_KEY})\s*(?:${OPERATOR})\s*(?:${QUOTED}|[^\s"]+?))(?:,?\s+(?:(?:and|&&)\s+)?|$)`,
  'giuy',
);
/** In `message = user=ann retry=true`, the value is the list. */
const VALUE_WITH_TAGS = /^\S+ = [\w.-]+=/;
const QUOTED_VALUE = new RegExp(`^(${QUOTED})[,;]?$`, 'su');
const IS_WORD_KEY = new RegExp(`^${WORD_KEY}$`, 'u');

/** @type {Record<string, Comparison>} */
const SPELLINGS = { '==': '=', '===': '=', '≠': '=', '=~': '~', '≥': '>=', '≤': '<=' };

/** True if the text has the usual form of an attribute key. @param {string} text */
export const isWordKey = (text) => IS_WORD_KEY.test(text);

/** The content of a text in quotes, or null. @param {string} text */
function unquote(text) {
  const quoted = QUOTED_VALUE.exec(text)?.[1];
  if (quoted === undefined) return null;
  return quoted.startsWith('"') ? quoted.slice(1, -1).replaceAll('\\"', '"') : quoted.slice(1, -1);
}

/** Reads one comparison, whose value may still be empty. `> 1s` refers to the duration. @param {string} text @returns {TypedComparison | null} */
export function readComparison(text) {
  const found = COMPARISON.exec(/^[<>]=?\s*[\d.]/.test(text) ? `duration ${text}` : text);
  if (!found) return null;
  const [, negation, left = '', operator = '', right = ''] = found;
  const quotedValue = unquote(right.trim());
  const value = quotedValue ?? right.trim();
  const isSpaced = /^\s/.test(right);
  // `a: x` is how YAML, JSON and logs write equality. `a:x` is LogsQL's search for a word.
  const sign = operator === ':' ? (isSpaced ? '=' : ':') : operator.replace(/^:?!?/, '');
  const hasBareSpaces = quotedValue === null && /\s/.test(value);
  return {
    text,
    key: unquote(left.trim()) ?? left.trim(),
    comparison: SPELLINGS[sign] ?? /** @type {Comparison} */ (sign),
    value,
    not: (negation !== '') !== /[!≠]/.test(operator),
    isQuoted: quotedValue !== null,
    resemblesProse: operator === ':' ? hasBareSpaces || !/^[^"]*[._]/.test(left) : hasBareSpaces && !isSpaced,
  };
}

/** Reads a list of comparisons, such as Jaeger's tags. In `query = SELECT a WHERE b=1`, the spaces belong to the value. @param {string} text */
export function readComparisons(text) {
  const tags = [...text.matchAll(TAG)];
  const isList = tags.length > 1 && !VALUE_WITH_TAGS.test(text) && tags.map(([whole]) => whole).join('') === text;
  return (isList ? tags.map(([, tag = '']) => tag) : [text]).flatMap((tag) => readComparison(tag) ?? []);
}
