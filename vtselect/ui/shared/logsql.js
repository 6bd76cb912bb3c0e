// Builds LogsQL, quoting names and values.

export const SERVICE = 'resource_attr:service.name';

/**
 * Quotes a name, or a value after an operator such as `=`, unless it is a plain word. No word is reserved in these positions.
 * @param {string} text
 */
export const quote = (text) => (/^[A-Za-z_][\w.]*$/.test(text) ? text : JSON.stringify(text));

/** `field:="value"`. @param {string} field @param {string} value */
export const fieldEquals = (field, value) => `${quote(field)}:=${quote(value)}`;

/** How a span ended: `failed`, `refused` or `ok`. The server derives it, also where the sender left the status unset. */
export const OUTCOME = 'derived:outcome';
export const FAILED_FILTER = fieldEquals(OUTCOME, 'failed');
/** The words with which users search for failed spans. */
export const FAILURE_WORDS = /^(errors?|failed|failures?)$/i;

/** Matches spans in which the field is absent or empty. @param {string} field */
export const fieldMissing = (field) => `!${quote(field)}:*`;

/** Detects `or`. It also matches inside strings, but extra parentheses are harmless. */
const OR_PATTERN = /[\s)\]}"'`]or[\s([{"'`!*-]/i;

/** Combines filters with AND, ignoring empty ones. @param {(string | false | null | undefined)[]} filters */
export function allOf(...filters) {
  const found = filters.map((filter) => (filter || '').trim()).filter((filter) => filter && filter !== '*');
  if (found.length < 2) return found[0] ?? '*';
  return found.map((filter) => (OR_PATTERN.test(filter) ? `(${filter})` : filter)).join(' ');
}

/** Writes the error of each span to `pattern`, without its numbers unless it is a status code. */
export const ERROR_PATTERN_PIPES = 'copy "derived:error" as pattern | collapse_nums if (!pattern:~"^HTTP [0-9]+$") at pattern';

/** Escapes a string for a regular expression. @param {string} text */
export const escapeRegExp = (text) => text.replace(/[.*+?^${}()|[\]\\]/g, '\\$&');

/** Editors and chat programs replace straight quotes with typographic ones. Each class begins with the straight one. */
export const QUOTE_CLASSES = [`['‘’‚]`, '["“”„]'];

/**
 * A regular expression for a searched text. Any whitespace matches any other, because an input has only one line.
 * Straight and typographic quotes match each other.
 * @param {string} text
 */
export function textPattern(text) {
  const pattern = escapeRegExp(text).replace(/[ \t\n\r\f]+/g, '\\s+');
  return QUOTE_CLASSES.reduce((result, quotes) => result.replace(new RegExp(quotes, 'g'), quotes), pattern);
}
