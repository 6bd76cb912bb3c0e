// Corrections for mistyped filters. They come from the server, which knows LogsQL and the field names of other tools.

import { fetchJson } from '../shared/api.js';

/** Splits an error into its message and the query suggested on its last line, if any. @param {string} message */
export function splitSuggestion(message) {
  const [, said = message, meant = ''] = /^(.*)\ndid you mean: (.*)$/s.exec(message) ?? [];
  return { said, meant };
}

/**
 * Returns the corrected query, or the original if the request fails. Running the query then reports the error.
 * @param {string} query
 * @returns {Promise<string>}
 */
export const correctQuery = (query) =>
  fetchJson('logsql/corrected_query', { query }).then(
    ({ value }) => value.query,
    () => query,
  );
