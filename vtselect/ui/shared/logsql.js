// Writes LogsQL: names and values with their quotes.

export const SERVICE = 'resource_attr:service.name';

/** A name, or a value behind a sign such as `=`: as a word where it is one, else in quotes. No word is reserved there. @param {string} text */
export const quote = (text) => (/^[A-Za-z_][\w.]*$/.test(text) ? text : JSON.stringify(text));

/** `field:="value"`. @param {string} field @param {string} value */
export const is = (field, value) => `${quote(field)}:=${quote(value)}`;

/** Holds for spans without the field, or with an empty one. @param {string} field */
export const lacks = (field) => `!${quote(field)}:*`;

/** An `or`, as which one in a text counts too: brackets too many do no harm. */
const OR = /[\s)\]}"'`]or[\s([{"'`!-]/i;

/** Filters that must all hold; empty ones do not count. @param {(string | false | null | undefined)[]} filters */
export function all(...filters) {
  const found = filters.map((filter) => (filter || '').trim()).filter((filter) => filter && filter !== '*');
  if (found.length < 2) return found[0] ?? '*';
  return found.map((filter) => (OR.test(filter) ? `(${filter})` : filter)).join(' ');
}
