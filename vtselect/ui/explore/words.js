// A word alone, which the server refuses: spans have no message that it could be looked for in. Where else there is one.

import { rows } from '../shared/api.js';
import { make } from '../shared/dom.js';
import { counted } from '../shared/format.js';
import { SERVICE, all, quote } from '../shared/logsql.js';
import { button } from '../shared/notice.js';
import { times } from '../shared/time.js';
import { filter, setFilter } from '../filter/bar.js';
import { label } from '../filter/fields.js';
import { join, part } from '../filter/parse.js';
import { KINDS } from './question.js';

/** @typedef {import('./question.js').Question} Question */

/** Fields of which people know words. */
const WORDED = [SERVICE, 'name', 'status_message', 'status_code'];

/** @param {Question} asked @param {AbortSignal} signal */
export async function wordWithField(asked, signal) {
  const { parts } = filter();
  const at = parts.findIndex(({ text }) => /^("[^"]+"|[\w.-]+)$/.test(text));
  const word = parts[at]?.text ?? '';
  if (!word) return [];
  const { one, filter: ofKind } = KINDS[asked.of];
  const fields = WORDED.filter((field) => field !== 'status_code' || /^(error|ok|unset)$/i.test(word));
  const ways = fields.map((field) => parts.with(at, part(`${quote(field)}:${word}`)));
  /** None where another word has no field either. @param {string} query */
  const number = async (query) => {
    const found = await rows(`${query} | stats count() spans`, times(asked.range), { signal }).catch(() => null);
    return Number(found?.rows[0]?.spans ?? 0);
  };
  const found = await Promise.all(ways.map((way) => number(all(join(way), ofKind))));
  const lines = found.flatMap((spans, way) => {
    const [field = '', to = parts] = [fields[way], ways[way]];
    return spans > 0
      ? [
          make(
            'p',
            { class: 'row' },
            button(`${label(field)} contains ${word}`, () => setFilter(to)),
            `in ${counted(spans, one)}`,
          ),
        ]
      : [];
  });
  return lines.length ? [make('p', {}, 'Choose the field to search for this word:'), ...lines] : [];
}
