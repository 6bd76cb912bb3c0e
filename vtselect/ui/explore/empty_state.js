// The empty state: names the filter that excludes everything, or else the time of the latest span.

import { queryRows } from '../shared/api.js';
import { setParams } from '../shared/address.js';
import { setChildren, make } from '../shared/dom.js';
import { pluralize } from '../shared/format.js';
import { latestSpanHint } from '../shared/latest.js';
import { allOf } from '../shared/logsql.js';
import { button, emptyNotice, unreadableNotice } from '../shared/notice.js';
import { rangeParams, toIso } from '../shared/time.js';
import { currentFilter, setFilter } from '../filter/bar.js';
import { joinTerms } from '../filter/parse.js';
import { describeTerm } from '../filter/describe.js';
import { SPAN_TYPES } from './query.js';
import { sampleTraces } from './span_type.js';

/** @typedef {import('./query.js').ExploreQuery} ExploreQuery */

/** @param {ExploreQuery} query @param {AbortSignal} signal @param {boolean} isPartial */
export function emptyState(query, signal, isPartial) {
  if (isPartial) return unreadableNotice();
  const reason = make('div', { role: 'status' });
  void explain(query, signal).then(
    (found) => setChildren(reason, found),
    () => {},
  );
  return emptyNotice(query.pipes ? 'The query returned no rows' : `No ${SPAN_TYPES[query.of].one}s found`, reason);
}

/** @param {ExploreQuery} query @param {AbortSignal} signal */
async function explain(query, signal) {
  /** @param {string} logsql @param {Record<string, string>} [timeParams] */
  const countSpans = async (logsql, timeParams = rangeParams(query.range)) =>
    Number((await queryRows(`${logsql} | stats count() spans`, timeParams, { signal, auxiliary: true })).rows[0]?.spans ?? 0);
  const { parts } = currentFilter();
  const { one } = SPAN_TYPES[query.of];
  if (query.select || query.only)
    return make(
      'p',
      { class: 'row' },
      'Nothing in the selection matches.',
      button('Clear the selection', () => setParams({ select: null, only: null })),
    );
  const found = query.pipes ? await countSpans(query.filter) : 0;
  if (found > 0)
    return make(
      'p',
      { class: 'row' },
      button('Remove the pipes', () => setParams({ q: joinTerms(parts) })),
      `${pluralize(found, one)} match the filter, but the pipes return no rows.`,
    );
  if (query.of !== 'spans') {
    const spans = await countSpans(query.typed);
    if (spans > 0)
      return make(
        'p',
        { class: 'row' },
        button('All spans', () => setParams({ of: 'spans' })),
        `There are ${pluralize(spans, 'span')} that are not ${one}s.`,
      );
  }
  const [running] = await sampleTraces(query.typed, { from: query.range.from, to: query.range.from + 1n }, signal, 1);
  if (running)
    return make(
      'p',
      { class: 'row' },
      button('Extend the time range', () => setParams({ range: null, from: toIso(BigInt(running.start)), to: toIso(query.range.to) })),
      'A matching span started before it.',
    );
  // Try the query without each filter in turn, and offer the removals that give results.
  const countsWithout = await Promise.all(
    parts.slice(0, 8).map((_, index) => countSpans(allOf(joinTerms(parts.toSpliced(index, 1)) || '*', SPAN_TYPES[query.of].filter))),
  );
  const suggestions = parts.flatMap((term, index) =>
    countsWithout[index]
      ? [
          make(
            'p',
            { class: 'row' },
            button(`Without ${describeTerm(term)}`, () => setFilter(parts.toSpliced(index, 1))),
            `there are ${pluralize(countsWithout[index], one)}`,
          ),
        ]
      : [],
  );
  if (suggestions.length) return suggestions;
  return latestSpanHint(query.typed, signal);
}
