// Without a filter: the operations whose failures or durations changed most against the period before.

import { showAnswers } from '../shared/answers.js';
import { rows } from '../shared/api.js';
import { link } from '../shared/address.js';
import { place } from '../shared/colour.js';
import { fill, make } from '../shared/dom.js';
import { duration, share } from '../shared/format.js';
import { SERVICE, is } from '../shared/logsql.js';
import { iso, times } from '../shared/time.js';
import { KINDS } from './question.js';

/** @typedef {import('./question.js').Question} Question */
/** @typedef {{ service: string, name: string, total: number, failed: number, p95: number }} Operation */
/** @typedef {{ now: Operation, before: Operation, failures: number, durations: number }} Changed By which factors */

const LEAST_REQUESTS = 100;
const LEAST_FACTOR = 1.5;
const SHOWN = 5;

/** @typedef {{ changed: Changed[], compared: number }} Comparison The largest change first; how many operations had enough requests at both times */

/** @param {Question} asked @param {AbortSignal} signal @returns {Promise<Comparison & { partial: boolean }>} */
export async function standingOut(asked, signal) {
  const length = asked.range.to - asked.range.from;
  const query = `${KINDS.requests.filter} | stats by ("${SERVICE}", name) count() total, count() if (status_code:=2) failed, quantile(0.95, duration) p95 | filter total:>=${LEAST_REQUESTS}`;
  const [now, before] = await Promise.all([
    rows(query, times(asked.range), { signal }),
    rows(query, { start: iso(asked.range.from - length), end: iso(asked.range.from) }, { signal }),
  ]);
  return { ...compare(now.rows.map(read), before.rows.map(read)), partial: now.partial || before.partial };
}

/** @param {Record<string, string>} row @returns {Operation} */
const read = (row) => ({
  service: row[SERVICE] ?? '',
  name: row.name ?? '',
  total: Number(row.total),
  failed: Number(row.failed),
  p95: Number(row.p95),
});

/** @param {Operation[]} now @param {Operation[]} before @returns {Comparison} */
export function compare(now, before) {
  const known = new Map(before.map((one) => [JSON.stringify([one.service, one.name]), one]));
  const compared = now.flatMap((one) => {
    const old = known.get(JSON.stringify([one.service, one.name]));
    if (!old) return [];
    // Half a failure more on both sides: from none to one is no infinite change.
    const part = (/** @type {Operation} */ of) => (of.failed + 0.5) / (of.total + 1);
    const failures = one.failed >= 5 ? part(one) / part(old) : 1;
    return [{ now: one, before: old, failures, durations: one.p95 / Math.max(old.p95, 1) }];
  });
  const most = (/** @type {Changed} */ one) => Math.max(one.failures, one.durations);
  const changed = compared
    .filter((one) => most(one) >= LEAST_FACTOR)
    .sort((a, b) => most(b) - most(a))
    .slice(0, SHOWN);
  return { changed, compared: compared.length };
}

/** @param {HTMLElement} body @param {Comparison | null} found Nothing while the server is asked */
export function drawStandingOut(body, found) {
  const element = make('section', { class: 'answers', 'aria-label': 'Standing out' });
  let nothing = 'No operation fails more or takes longer than before.';
  if (!found) nothing = 'Comparing …';
  else if (found.compared === 0) nothing = `Nothing to compare: no operation had ${LEAST_REQUESTS} requests both now and before.`;
  showAnswers(
    element,
    { title: 'Standing out', against: 'against the time before', nothing: [nothing] },
    (found?.changed ?? []).map(entry),
  );
  fill(body, element);
}

/** @param {Changed} one */
function entry({ now, before, failures, durations }) {
  const isFailing = failures >= durations;
  const href = link('', {
    q: `${is(SERVICE, now.service)} ${is('name', now.name)}`,
    select: isFailing ? 'failed' : 'slowest',
    tab: 'differs',
  });
  const text = isFailing
    ? [make('b', { class: 'failed' }, `${share(now.failed / now.total)} failed`), `, before ${share(before.failed / before.total)}`]
    : [make('b', { class: 'warning' }, `95 % under ${duration(now.p95)}`), `, before ${duration(before.p95)}`];
  return make(
    'a',
    { class: 'answer', href },
    make('span', { class: 'cut' }, make('span', { class: `mark s${place(now.service)}` }), now.service, ' ', make('b', {}, now.name)),
    make('span', { class: 'cut' }, text),
  );
}
