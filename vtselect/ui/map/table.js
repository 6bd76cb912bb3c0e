// Calls as a table: the same as the map, and the neighbours of a service.

import { place } from '../shared/colour.js';
import { make } from '../shared/dom.js';
import { count, duration, rate, share } from '../shared/format.js';
import { table } from '../shared/table.js';
import { range, seconds } from '../shared/time.js';
import { callsLink } from './link.js';
import { isSlow, stateOf } from './state.js';

const TITLES = ['Caller', 'Called', 'Calls', 'Per second', 'Failed', 'Half under', '95 % under'];

/** @param {import('./types.js').Call[]} calls */
export function callTable(calls) {
  const long = seconds(range());
  const service = (/** @type {string} */ name) => [make('span', { class: `mark s${place(name)}` }), make('b', {}, name)];
  return make(
    'div',
    { class: 'scroll' },
    table(
      'calls',
      TITLES.map((title, at) => (at > 1 ? [title, 'n'] : title)),
      calls
        .toSorted((a, b) => b.calls - a.calls)
        .map((call) =>
          make(
            'tr',
            {},
            make('td', {}, make('a', { class: 'whole', href: callsLink(call) }, service(call.caller))),
            make('td', {}, service(call.callee)),
            make('td', { class: 'n' }, count(call.calls)),
            make('td', { class: 'n' }, rate(call.calls / long)),
            make('td', { class: `n ${stateOf(call) === 'bad' ? 'failed' : ''}` }, share(call.failed / call.calls)),
            make('td', { class: 'n' }, duration(call.p50)),
            make('td', { class: `n ${isSlow(call) ? 'warning' : ''}` }, duration(call.p95)),
          ),
        ),
    ),
  );
}
