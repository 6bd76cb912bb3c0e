// Calls as a table: the same as the map, and the neighbours of a service.

import { place } from '../shared/colour.js';
import { make } from '../shared/dom.js';
import { count, duration, rate, share } from '../shared/format.js';
import { numeric, table, withBefore } from '../shared/table.js';
import { range, seconds } from '../shared/time.js';
import { callsLink } from './link.js';
import { isSlow, stateOf, waitsLonger, worstFirst } from './state.js';

/** @typedef {import('./types.js').Call} Call */

/** Those at an end of calls that record no spans. @param {Call[]} calls */
export function silentOf(calls) {
  const isCalleeSilent = (/** @type {Call} */ call) => call.connection === 'database' || call.connection === 'to_outside';
  const silent = new Set(calls.flatMap((call) => [call.caller, call.callee]));
  for (const call of calls) {
    if (call.connection !== 'from_outside') silent.delete(call.caller);
    if (!isCalleeSilent(call)) silent.delete(call.callee);
  }
  return silent;
}

/** What fails or is slow comes first. @param {Call[]} calls */
export function callTable(calls) {
  const [long, silent] = [seconds(range()), silentOf(calls)];
  const hasWaits = calls.some((call) => call.wait_p95 !== undefined);
  const service = (/** @type {string} */ name) => [
    make('span', { class: silent.has(name) ? 'mark' : `mark s${place(name)}` }),
    make('b', {}, name || 'unnamed'),
  ];
  const row = (/** @type {Call} */ call) =>
    make(
      'tr',
      {},
      make('td', {}, make('a', { class: 'whole', href: callsLink(call) }, service(call.caller))),
      make('td', {}, service(call.callee)),
      make('td', { class: 'n wide' }, count(call.calls)),
      make('td', { class: 'n wide' }, rate(call.calls / long)),
      make('td', { class: `n ${stateOf(call) === 'bad' ? 'failed' : ''}` }, share(call.failed / call.calls)),
      make('td', { class: 'n wide' }, duration(call.p50)),
      time(call.p95, isSlow(call) ? call.before?.p95 : undefined),
      hasWaits && time(call.wait_p95, waitsLonger(call) ? call.before?.wait_p95 : undefined),
    );
  const titles = ['Caller', 'Callee', ['Calls', 'n wide'], ['Per second', 'n wide'], ['Failed', 'n'], ['p50', 'n wide']];
  const last = numeric('p95', ...(hasWaits ? ['p95 queue wait'] : []));
  return make('div', { class: 'scroll' }, table('calls', [...titles, ...last], calls.toSorted(worstFirst).map(row)));
}

/** @param {number | undefined} now @param {number | undefined} shorter What it was before, if that is worth telling */
function time(now, shorter) {
  const text = now === undefined ? '' : duration(now);
  return make('td', { class: 'n' }, shorter === undefined ? text : withBefore(duration(shorter), make('b', { class: 'warning' }, text)));
}
