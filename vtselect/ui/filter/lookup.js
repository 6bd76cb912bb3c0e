// Reads typed text with the server's knowledge of keys. It asks about all stored spans, so that the time range cannot change the meaning.

import { queryRows } from '../shared/api.js';
import { quote } from '../shared/logsql.js';
import { isWordKey } from './comparison.js';
import { correctQuery } from './corrections.js';
import { attributeFields, attributeKey } from './fields.js';
import { isSpanField, namedField } from './keys.js';
import { anyOfTerm, parseTerm } from './parse.js';
import { isLogsQl, possibleKeys, readTyped } from './typed.js';

/** Short, because the user is waiting. */
const LOOKUP_TIMEOUT = '5s';
/** A pasted log line may have many keys, and each takes two requests. */
const MAX_KEYS = 10;

/**
 * Returns a function that tells what a key stands for, and asks the server once for each key.
 * @param {(filter: string) => Promise<boolean>} [hasMatch] Tests a filter on the spans that will be searched
 */
export function keyLookup(hasMatch = hasStoredMatch) {
  /** @type {Map<string, Promise<[string[], [string, string][]]>>} */
  const answers = new Map();
  return (/** @type {string} */ key) => {
    const answer = answers.get(key) ?? Promise.all([existingAttribute(key, hasMatch), aliasOf(key)]);
    answers.set(key, answer);
    return answer;
  };
}

/** The terms for a typed text, with typos in LogsQL corrected. @param {string} text @param {ReturnType<typeof keyLookup>} [lookUpKey] */
export async function lookUpTyped(text, lookUpKey = keyLookup()) {
  const answers = await Promise.all(possibleKeys(text).slice(0, MAX_KEYS).map(lookUpKey));
  const knownFields = answers.flatMap(([fields]) => fields);
  const aliases = new Map(answers.flatMap(([, alias]) => alias));
  const terms = readTyped(text, knownFields, aliases);
  if (!isLogsQl(text.trim(), knownFields, aliases)) return terms;
  return Promise.all(terms.map(async (term) => parseTerm(await correctQuery(term.text))));
}

/** The fields of the key, if any span has one of them. @param {string} key @param {(filter: string) => Promise<boolean>} hasMatch */
async function existingAttribute(key, hasMatch) {
  const fields = attributeFields(key);
  const exists = anyOfTerm(fields.map((field) => ({ field, comparison: 'exists', value: '', not: false })));
  return (await hasMatch(exists.text)) ? fields : [];
}

/** False after a failure: the key then counts as unknown, and matches as text too. @param {string} filter */
async function hasStoredMatch(filter) {
  const options = { auxiliary: true, allEnvironments: true };
  const found = await queryRows(`${filter} | limit 1 | fields _time`, { timeout: LOOKUP_TIMEOUT }, options).catch(() => null);
  return Boolean(found?.rows.length);
}

/** The field that other tools call by this key, such as `name` for `operationName`. @param {string} key @returns {Promise<[string, string][]>} */
async function aliasOf(key) {
  if (!isWordKey(key) || namedField(key)) return [];
  const field = parseTerm(await correctQuery(`${quote(key)} = 1`)).condition?.field ?? '';
  // For any other key with a dot, the server guesses a level.
  return isSpanField(field) && attributeKey(field) !== key ? [[key, field]] : [];
}

/** False only if the server knows that it has no span of the trace. @param {string} traceId Hexadecimal */
export async function mayHaveTrace(traceId) {
  const options = { auxiliary: true, allEnvironments: true };
  const found = await queryRows(`trace_id:in(${traceId}) | limit 1 | fields _time`, {}, options).catch(() => null);
  return !found || found.partial || found.rows.length > 0;
}
