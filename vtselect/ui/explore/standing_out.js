// Without a filter: what is worse than usual, and since when. The server finds it; a card tells it.

import { showAnswers } from '../shared/answers.js';
import { json } from '../shared/api.js';
import { link } from '../shared/address.js';
import { place } from '../shared/colour.js';
import { fill, make } from '../shared/dom.js';
import { count, counted, duration, isolated, share } from '../shared/format.js';
import { SERVICE, all, is } from '../shared/logsql.js';
import { button } from '../shared/notice.js';
import { day, minute, times } from '../shared/time.js';
import { label } from '../filter/fields.js';
import { writeSelection } from './question.js';

/** @typedef {{ from: bigint, to: bigint }} Range */
/** @typedef {import('./types.js').Finding} Finding */
/** @typedef {import('./types.js').StandingOut & { isAll: boolean, partial: boolean }} Found `isAll`: no closer look follows */

const SHOWN = 5;

/** @param {Range} range @param {'first' | 'full'} depth @param {AbortSignal} signal @returns {Promise<Found>} */
export async function standingOut(range, depth, signal) {
  const { value, partial } = await json('logsql/findings', { query: '*', depth, ...times(range) }, { signal });
  return { ...value, isAll: depth === 'full', partial };
}

/** Where findings begin and end, for the charts. @param {Found} found @returns {import('../shared/marks.js').Mark[]} */
export function jumps({ findings }) {
  return findings.flatMap(({ operation, symptom, since, until, sure }) => {
    if (!sure || (symptom !== 'slower' && symptom !== 'failing')) return [];
    const of = { service: operation.service, name: operation.name ?? '', version: '' };
    const end = until ? [{ ...of, at: BigInt(until), kind: /** @type {const} */ ('recovered') }] : [];
    return [{ ...of, at: BigInt(since), kind: symptom }, ...end];
  });
}

/** @param {HTMLElement} body @param {Range} range @param {Found | null} found Nothing while the server is asked */
export function drawStandingOut(body, range, found, shown = SHOWN) {
  const focused = [...body.querySelectorAll('a')].find((card) => card === document.activeElement)?.href;
  const element = make('section', { class: 'answers standing', 'aria-label': 'Anomalies' });
  const cards = (found?.findings ?? []).map((one) => card(one, range));
  const nothing = [found ? lookedAt(found, range) : 'Comparing …'];
  showAnswers(element, { title: 'Anomalies', against: 'compared with the baseline', nothing }, cards.slice(0, shown));
  const title = element.querySelector('.answers-title');
  const [hidden, note] = [cards.length - shown, (/** @type {string} */ text) => title?.append(make('p', { class: 'second small' }, text))];
  if (hidden > 0) title?.append(button(`${hidden} more`, () => drawStandingOut(body, range, found, cards.length), 'act small'));
  else if (found?.more) note(`and ${count(found.more)} minor ones`);
  if (found && !found.isAll && cards.length > 0) note('Analyzing …');
  fill(body, element);
  cards.find((card) => card.href === focused)?.focus();
}

/** What is said where nothing stands out: no more than was looked at. @param {Found} found @param {Range} range */
export function lookedAt({ judged, unknown, from, isAll, lacks_waits: lacksWaits }, range) {
  if (judged === 0) return isAll ? 'No baseline: no operation has enough history.' : 'Comparing …';
  const among = `${counted(judged, 'operation')} since ${at(BigInt(from), range)}`;
  if (!isAll) return `No anomalies so far in ${among}. Checking queues, repeated calls and attribute values …`;
  return [
    `No significant increase in latency or errors: ${among}.`,
    unknown > 0 && `Not evaluated: ${counted(unknown, 'operation')} with too few spans.`,
    lacksWaits && 'Not evaluated: queue wait times.',
  ]
    .filter(Boolean)
    .join(' ');
}

/** With its day, if the range ends on another one. @param {bigint} moment @param {Range} range */
const at = (moment, range) => (day(moment) === day(range.to) ? minute(moment) : `${day(moment).slice(5)} ${minute(moment)}`);

/** @param {number} calls */
const timesOf = (calls) => (Math.round(calls) === 1 ? 'once' : `${count(Math.round(calls))} times`);

/** @type {Record<Finding['symptom'], { now: (value: number) => string, usual: (value: number) => string, of: string }>} */
const WORDS = {
  slower: { now: duration, usual: duration, of: 'calls' },
  failing: { now: (part) => `${share(part)} fail`, usual: share, of: 'calls' },
  repeated: { now: (calls) => `called ${timesOf(calls)}`, usual: timesOf, of: 'its callers' },
  waiting: { now: (nanos) => `${duration(nanos)} in queue`, usual: duration, of: 'messages' },
};

/** @param {Finding} found @param {Range} range */
function card(found, range) {
  const { operation, symptom, until } = found;
  const colour = until ? '' : symptom === 'failing' ? 'failed' : 'warning';
  const lines = [extent(found, range), detail(found), values(found, short)].filter(Boolean);
  const victims = found.victims.map(({ service, name }) => `${service} ${name ?? ''}`).join(', ');
  const told = [`${operation.service} ${operation.name ?? ''}`, extent(found, range), detail(found), values(found, label)];
  return make(
    'a',
    { class: 'answer', href: target(found, range), title: [...told, victims && `Affects ${victims}`].filter(Boolean).join('\n') },
    make(
      'span',
      { class: 'cut' },
      make('span', { class: `mark s${place(operation.service)}` }),
      operation.service,
      ' ',
      make('b', {}, operation.name ?? ''),
    ),
    make(
      'span',
      { class: 'numbers' },
      make('b', { class: colour }, WORDS[symptom].now(found.now)),
      ' ',
      make('span', {}, `usually ${WORDS[symptom].usual(found.usual)}`),
    ),
    lines.map((line, at) => make('span', { class: `cut small ${at ? '' : 'second'}` }, line)),
  );
}

/** When, how many, and who feels it. @param {Finding} found @param {Range} range */
function extent({ since, until, symptom, affected, sure, victims, operation }, range) {
  const others = new Set(victims.map((victim) => victim.service).filter((service) => service !== operation.service));
  return [
    until ? `${at(BigInt(since), range)} to ${at(BigInt(until), range)}, ended` : `since ${at(BigInt(since), range)}`,
    !sure && 'low confidence',
    symptom === 'failing'
      ? `${count(affected.hits)} of ${count(affected.all)}`
      : `${share(affected.hits / affected.all)} of ${WORDS[symptom].of}`,
    others.size > 0 && `affects ${[...others].map(isolated).join(', ')}`,
  ]
    .filter(Boolean)
    .join(' · ');
}

/** Whom it calls, how often, and what is said. @param {Finding} found */
function detail({ peer, message, repeats, operation, symptom }) {
  const isOwn = repeats?.operation.name === operation.name && repeats.operation.service === operation.service;
  const again =
    repeats && `${isOwn ? 'tried' : isolated(repeats.operation.name ?? '')} ${timesOf(repeats.now)}, usually ${timesOf(repeats.usual)}`;
  return [peer && `${symptom === 'waiting' ? 'queue ' : ''}${isolated(peer)}`, again, message && isolated(message)]
    .filter(Boolean)
    .join(' · ');
}

/** The values that explain it. @param {Finding} found @param {(field: string, value: string) => string} name What a field is called */
function values({ within, values: telling }, name) {
  const only = within ? [{ field: within.field, values: [within.value] }] : [];
  const told = [...only, ...telling].map(({ field, values }) =>
    `${name(field, values[0] ?? '')} ${values.map(isolated).join(', ')}`.trim(),
  );
  return told.join(' · ');
}

/** The word of a field that says most, unless the value has it: "region" of `cloud.region`. @param {string} field @param {string} value */
function short(field, value) {
  const words = label(field).split('.');
  const word = words.findLast((word) => !['name', 'id', 'type', 'text', 'address'].includes(word)) ?? label(field);
  return value.includes(word) ? '' : word;
}

/** What differs in the affected spans; an example where no span tells by itself whether it is affected. @param {Finding} found @param {Range} range */
function target({ operation, symptom, within, since, until, border, example }, range) {
  if (example && (symptom === 'waiting' || symptom === 'repeated'))
    return link(`trace/${example.trace_id}`, { span: example.span_id, from: null });
  const during = { from: BigInt(since), to: until ? BigInt(until) : range.to };
  const slow = writeSelection({ kind: 'area', ...during, least: symptom === 'slower' ? Number(border.toPrecision(3)) : 0, most: Infinity });
  return link('', {
    q: all(is(SERVICE, operation.service), operation.name && is('name', operation.name), within && is(within.field, within.value)),
    of: operation.request ? null : 'spans',
    select: symptom === 'failing' ? 'failed' : slow,
    tab: 'differs',
  });
}
