// The empty state: says where the filter does match, and offers other readings of it that have results.

import { queryRows } from '../shared/api.js';
import { pageUrl, setParams } from '../shared/address.js';
import { setChildren, make } from '../shared/dom.js';
import { pluralize } from '../shared/format.js';
import { latestSpanHint, matchTimes, rangeIncluding } from '../shared/latest.js';
import { allOf } from '../shared/logsql.js';
import { button, emptyNotice, unreadableNotice } from '../shared/notice.js';
import { formatDateTime, rangeParams, toIso } from '../shared/time.js';
import { currentFilter, setFilter } from '../filter/bar.js';
import { joinTerms } from '../filter/parse.js';
import { describeTerm } from '../filter/describe.js';
import { acrossTrace, asText, withSimilarKeys } from '../filter/alternatives.js';
import { ANY_FIELD } from '../filter/fields.js';
import { fetchFilterFields } from '../filter/suggest.js';
import { searchParts, searchedValue } from '../filter/searched.js';
import { textSearchTerm, wordFromRegExp } from '../filter/word.js';
import { extractIds } from '../frame/ids.js';
import { SPAN_TYPES, countTraces, describeTraceCount } from './query.js';
import { sampleTraces } from './span_type.js';

/** @typedef {import('./query.js').ExploreQuery} ExploreQuery */
/** @typedef {import('../filter/parse.js').FilterTerm} FilterTerm */
/** @typedef {import('../shared/dom.js').Child} Child */

/** Each variant of a term takes a query. */
const MAX_VARIED_TERMS = 8;

/** @param {ExploreQuery} query @param {AbortSignal} signal @param {boolean} isPartial */
export function emptyState(query, signal, isPartial) {
  if (isPartial) return unreadableNotice();
  const reason = make('div', { role: 'status' });
  void explain(query, signal, (...lines) => setChildren(reason, ...lines)).catch(() => {});
  return emptyNotice(query.pipes ? 'The query returned no rows' : `No ${SPAN_TYPES[query.of].one}s found`, reason);
}

/** @param {string} logsql @param {ExploreQuery} query @param {AbortSignal} signal */
async function countSpans(logsql, query, signal) {
  const { rows } = await queryRows(`${logsql} | stats count() spans`, rangeParams(query.range), { signal, auxiliary: true });
  return Number(rows[0]?.spans ?? 0);
}

/** @param {ExploreQuery} query @param {AbortSignal} signal @param {(...lines: (Child | Child[])[]) => void} show */
async function explain(query, signal, show) {
  const hidden = await hiddenMatches(query, signal);
  if (hidden) {
    show(hidden);
    return;
  }
  const { parts } = currentFilter();
  const [readings, removals] = await Promise.all([otherReadings(parts, query, signal), removalOffers(parts, query, signal)]);
  const [partial, latest] = [make('div', {}), make('div', {})];
  show(readings, latest, partial, removals, traceIdHint(parts));
  // These search all stored spans, so they come last.
  await Promise.all([
    partOffers(parts, query, signal).then((offers) => setChildren(partial, offers)),
    latestSpanHint(query.typed, signal).then((hint) => setChildren(latest, hint)),
  ]);
}

/** What hides the spans that match the filter in this range, if there are any. @param {ExploreQuery} query @param {AbortSignal} signal */
async function hiddenMatches(query, signal) {
  const { parts } = currentFilter();
  const { one } = SPAN_TYPES[query.of];
  if (query.select || query.only)
    return make(
      'p',
      { class: 'row' },
      'Nothing in the selection matches.',
      button('Clear the selection', () => setParams({ select: null, only: null })),
    );
  const found = query.pipes ? await countSpans(query.filter, query, signal) : 0;
  if (found > 0)
    return make(
      'p',
      { class: 'row' },
      button('Remove the pipes', () => setParams({ q: joinTerms(parts) })),
      `${pluralize(found, one)} match the filter, but the pipes return no rows.`,
    );
  if (query.of !== 'spans') {
    const spans = await countSpans(query.typed, query, signal);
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
  return null;
}

/**
 * Offers the filters that the user may have meant, if they match spans of any type.
 * @param {FilterTerm[]} parts @param {ExploreQuery} query @param {AbortSignal} signal
 */
async function otherReadings(parts, query, signal) {
  const known = parts.length > 0 ? await fetchFilterFields({ query: '*', range: query.range }).catch(() => []) : [];
  const fields = known.map(({ value }) => value);
  /** @param {FilterTerm[]} terms @param {string} label @param {string} reason */
  const offer = async (terms, label, reason) => {
    const traces = await countTraces(joinTerms(terms), query, signal).catch(() => 0);
    const apply = () => setFilter(terms, undefined, { of: null });
    return traces > 0 && make('p', { class: 'row' }, button(label, apply), `${reason}: ${describeTraceCount(traces)}.`);
  };
  const replacements = parts.slice(0, MAX_VARIED_TERMS).flatMap((term, index) => {
    /** @param {string} reason */
    const offerInstead = (reason) => (/** @type {FilterTerm} */ other) => offer(parts.with(index, other), describeTerm(other), reason);
    return [
      ...withSimilarKeys(term, fields).map(offerInstead('A similar key matches')),
      ...asText(term).map(offerInstead('It occurs as text')),
    ];
  });
  const across = acrossTrace(parts);
  const acrossOffer = across && offer(across, 'Search across each trace', 'The conditions match different spans of the same trace');
  return Promise.all([acrossOffer, ...replacements]);
}

/**
 * Offers the parts of the last searched text that match, in the time range or else outside it.
 * @param {FilterTerm[]} parts @param {ExploreQuery} query @param {AbortSignal} signal
 */
function partOffers(parts, query, signal) {
  const index = parts.findLastIndex(searchedValue);
  const searched = parts[index];
  return searchParts(searched ? searchedValue(searched) : '', async (text) => {
    const term = textSearchTerm(text);
    const terms = parts.with(index, term);
    /** @param {string} reason @param {import('../shared/address.js').ParamChanges} [range] */
    const offer = (reason, range) =>
      make(
        'p',
        { class: 'row' },
        button(describeTerm(term), () => setFilter(terms, undefined, { of: null, ...range })),
        reason,
      );
    const traces = await countTraces(joinTerms(terms), query, signal).catch(() => 0);
    if (traces > 0) return offer(`This part matches: ${describeTraceCount(traces)}.`);
    const times = await matchTimes(joinTerms(terms), {}, signal).catch(() => null);
    if (!times) return null;
    return offer(`This part matches outside the time range, last at ${formatDateTime(times.last)}.`, rangeIncluding(times, query.range));
  });
}

/**
 * Tries the query without each term in turn, and offers the removals that give results.
 * @param {FilterTerm[]} parts @param {ExploreQuery} query @param {AbortSignal} signal
 */
function removalOffers(parts, query, signal) {
  const { one, filter } = SPAN_TYPES[query.of];
  return Promise.all(
    parts.slice(0, MAX_VARIED_TERMS).map(async (term, index) => {
      const others = parts.toSpliced(index, 1);
      const spans = await countSpans(allOf(joinTerms(others), filter), query, signal).catch(() => 0);
      const remove = button(`Without ${describeTerm(term)}`, () => setFilter(others));
      return spans > 0 && make('p', { class: 'row' }, remove, `there are ${pluralize(spans, one)}`);
    }),
  );
}

/** An ID that is no trace is searched as a text. The trace's page explains why a trace may be missing. @param {FilterTerm[]} parts */
function traceIdHint(parts) {
  const condition = parts.length === 1 ? parts[0]?.condition : null;
  const [id] = condition?.field === ANY_FIELD ? extractIds(wordFromRegExp(condition.value)) : [];
  if (!id?.trace) return null;
  return make('p', {}, make('a', { href: pageUrl(`trace/${id.trace}`, { from: null }) }, 'Look it up as a trace ID'));
}
