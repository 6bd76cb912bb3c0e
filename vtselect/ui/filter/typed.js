// The UI's one reader of typed text: comparisons, LogsQL, or a text to search for in all fields. Pure.

import { FIELD_PREFIX, isWordKey, readComparison, readComparisons } from './comparison.js';
import { attributeKey } from './fields.js';
import { conditionOn, isResourceKey, isSpanField, namedField, resolveComparison } from './keys.js';
import { anyOfTerm, parseTerm } from './parse.js';
import { listOrTextTerm, textSearchTerm } from './word.js';

/** @typedef {import('./parse.js').FilterTerm} FilterTerm */
/** @typedef {import('./comparison.js').TypedComparison & ReturnType<typeof resolveComparison>} ResolvedComparison */

/** The first field of a LogsQL filter, quoted or not. */
const FIRST_FIELD = new RegExp(String.raw`^(?:[!(-]\s*|not\s+)*(?:"([^"]+)"|((?:${FIELD_PREFIX})?[\w.*]+)):\S`, 'i');
/** A stream filter, all spans with or without pipes, query options, or a filter on several fields. */
const LOGSQL_START =
  /^[!(-]*(\{\s*("?(name|service|\w+_attr:[\w.]+)"?\s*(!?[=~]|(not_)?in\b)|\})|\*\s*(\||$)|options\(|(\w*|"[\w:.]*)\*"?:\S)/;
/** What a list of comparisons cannot express: a filter function, a group, `or`, or a pipe. */
const LOGSQL_SYNTAX = /:\w*\(|^[!-]?\(|\sor\s+\S+:\S|\s\|\s/i;
/** Words without a field are not valid LogsQL for spans: `kind:Pod not found`. */
const SENTENCE = /^[a-z]+:\w+\s[^:|]*$/;

const IN_QUOTES = /^["'`“„‘‚«](.+)["'`”“’‘»]$/s;
/** A `*` as in `GET /cart*`, but not as in `SELECT * FROM` or `count(*)`. */
const WILDCARD = /(?<![ (])\*|\*(?![ )])/;

/**
 * @param {string} text
 * @param {string[]} knownFields LogsQL names. They only decide whether a left side is a field, so their levels do not matter
 * @param {Map<string, string>} [aliases] Fields by the keys that other tools use for them
 * @returns {FilterTerm[]}
 */
export function readTyped(text, knownFields, aliases = new Map()) {
  const typed = text.trim();
  if (typed === '') return [];
  if (isLogsQl(typed, knownFields, aliases)) return [parseTerm(typed)];
  /** @param {import('./comparison.js').TypedComparison} found */
  const resolve = (found) => ({ ...found, ...resolveComparison(found, knownFields, aliases.get(found.key)) });
  const comparisons = readComparisons(typed).map(resolve);
  if (comparisons.length === 0 || !comparisons.every(isCondition)) {
    // In `error.message = dial db:5432`, the value only resembles the rest of a list.
    const whole = readComparison(typed);
    const resolved = whole?.comparison === '=' && !whole.not ? resolve(whole) : null;
    return [resolved?.isKnown && isCondition(resolved) ? textSearchTerm(typed, resolved.conditions) : textTerm(typed)];
  }
  if (comparisons.every(isCertain)) return comparisons.map(conditionTerm);
  // Nothing shows that `Error: code 7: refused` is a list, so its parts must not match as separate texts.
  if (comparisons.length > 1 && !comparisons.some(isCertain)) return [listOrTextTerm(comparisons.map(conditionTerm), typed)];
  return comparisons.map(({ conditions, text }) => (conditions[0]?.not ? anyOfTerm(conditions) : textSearchTerm(text, conditions)));
}

/** True if the comparison is unlikely to be a part of a message. @param {ResolvedComparison} typed */
const isCertain = ({ isKnown, resemblesProse }) => isKnown && !resemblesProse;

/** @param {ResolvedComparison} typed */
const conditionTerm = ({ conditions }) => anyOfTerm(conditions);

/** @param {ResolvedComparison} typed */
function isCondition({ key, comparison, value, not, isQuoted, isKnown, conditions }) {
  if (conditions.length === 0 || (value === '' && !isQuoted)) return false;
  // A key that no span has yet may still arrive. But its negation would match every span, `a~b(` is no regular expression, and
  // `a:b` is usually an address.
  return isKnown || (isWordKey(key) && value !== '' && !not && comparison !== '~' && comparison !== ':');
}

/** True for JSON, printed maps and placeholders, which begin with a brace as TraceQL and stream filters do. @param {string} text */
export const isPastedObject = (text) => /^\{\s*(("[^"]*"|'[^']*'|\w+):\s|"[^"]*":|(?!true|false)\w+\}|\w+=[^"'`(,]*,)/.test(text);

/**
 * True if the text is passed to the server as it is.
 * @param {string} text @param {string[]} knownFields @param {Map<string, string>} [aliases]
 */
export function isLogsQl(text, knownFields, aliases) {
  if (LOGSQL_START.test(text)) return !isPastedObject(text);
  const field = firstField(text);
  if (isSpanField(field)) return !SENTENCE.test(text);
  const isKey =
    namedField(field) !== undefined || aliases?.has(field) || knownFields.some((known) => field !== '' && attributeKey(known) === field);
  return isKey && LOGSQL_SYNTAX.test(text);
}

/** @param {string} text */
function firstField(text) {
  const [, quoted, plain] = FIRST_FIELD.exec(text) ?? [];
  return quoted ?? plain ?? '';
}

/** The left sides for which `readTyped` needs to know whether they are attribute keys. @param {string} text */
export function possibleKeys(text) {
  const typed = text.trim();
  if (isLogsQl(typed, [])) return [];
  const keys = [firstField(typed), ...readComparisons(typed).map(({ key }) => key)];
  return [...new Set(keys)].filter((key) => key !== '' && !isSpanField(key) && !isResourceKey(key));
}

/** @param {string} text */
function textTerm(text) {
  const quoted = IN_QUOTES.exec(text)?.[1];
  if (quoted !== undefined || !WILDCARD.test(text)) return textSearchTerm(quoted ?? text);
  return textSearchTerm(text, [conditionOn('name', { comparison: '=', value: text, not: false, isQuoted: false })]);
}
