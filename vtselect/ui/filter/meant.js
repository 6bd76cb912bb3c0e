// What was meant by a mistyped filter. The server says it: it knows LogsQL, and what other tools call the fields.

import { json } from '../shared/api.js';
import { quote } from '../shared/logsql.js';
import { part } from './parse.js';
import { fieldOf } from './typed.js';

/** An error's text, and the query that its last line proposes, if it does. @param {string} message */
export function proposalIn(message) {
  const [, said = message, meant = ''] = /^(.*)\ndid you mean: (.*)$/s.exec(message) ?? [];
  return { said, meant };
}

/** The query as it was meant. Where the server cannot be asked, whoever runs the query tells that. @param {string} query @returns {Promise<string>} */
export const corrected = (query) =>
  json('logsql/corrected_query', { query }).then(
    ({ value }) => value.query,
    () => query,
  );

/** The field that is meant by the name in front of a comparison. @param {string} name @param {string[]} known Fields that spans have */
export async function fieldMeant(name, known) {
  return fieldOf(name, known) ?? part(await corrected(`${quote(name)} = 1`)).condition?.field ?? name;
}
