// Where nothing was found: which filter is to blame, or else when the latest span came.

import { rows } from '../shared/api.js';
import { change } from '../shared/address.js';
import { fill, make } from '../shared/dom.js';
import { counted } from '../shared/format.js';
import { latest } from '../shared/latest.js';
import { all } from '../shared/logsql.js';
import { button, notice, unreadable } from '../shared/notice.js';
import { times } from '../shared/time.js';
import { filter, setFilter } from '../filter/bar.js';
import { join } from '../filter/parse.js';
import { spoken } from '../filter/spoken.js';
import { KINDS } from './question.js';

/** @typedef {import('./question.js').Question} Question */

/** @param {Question} asked @param {AbortSignal} signal @param {boolean} isPartial */
export function nothing(asked, signal, isPartial) {
  if (isPartial) return unreadable();
  const why = make('div', { role: 'status' });
  void explain(asked, signal).then(
    (found) => fill(why, found),
    () => {},
  );
  return notice(asked.pipes ? 'The query returned no rows' : `No ${KINDS[asked.of].one}s found`, why);
}

/** @param {Question} asked @param {AbortSignal} signal */
async function explain(asked, signal) {
  /** @param {string} query @param {Record<string, string>} [within] */
  const number = async (query, within = times(asked.range)) =>
    Number((await rows(`${query} | stats count() spans`, within, { signal })).rows[0]?.spans ?? 0);
  const { parts } = filter();
  const { one } = KINDS[asked.of];
  if (asked.select || asked.only)
    return make(
      'p',
      { class: 'row' },
      'Nothing in the selection matches.',
      button('Clear the selection', () => change({ select: null, only: null })),
    );
  const found = asked.pipes ? await number(asked.filter) : 0;
  if (found > 0)
    return make(
      'p',
      { class: 'row' },
      button('Remove the pipes', () => change({ q: join(parts) })),
      `${counted(found, one)} match the filter, but the pipes return no rows.`,
    );
  // Each filter left out by itself: the first that helps is named, with what it would show.
  const without = await Promise.all(
    parts.slice(0, 8).map((_, at) => number(all(join(parts.toSpliced(at, 1)) || '*', KINDS[asked.of].filter))),
  );
  const helps = parts.flatMap((part, at) =>
    without[at]
      ? [
          make(
            'p',
            { class: 'row' },
            button(`Without ${spoken(part)}`, () => setFilter(parts.toSpliced(at, 1))),
            `there are ${counted(without[at], one)}`,
          ),
        ]
      : [],
  );
  if (helps.length) return helps;
  if (asked.of !== 'spans') {
    const spans = await number(asked.typed);
    if (spans > 0)
      return make(
        'p',
        { class: 'row' },
        button('All spans', () => change({ of: 'spans' })),
        `There are ${counted(spans, 'span')} that are not ${one}s.`,
      );
  }
  return latest(asked.typed, signal);
}
