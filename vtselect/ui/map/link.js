// The calls of one service to another, as a filter of Explore.

import { link } from '../shared/address.js';
import { SERVICE, all, is } from '../shared/logsql.js';
import { filter } from '../filter/bar.js';
import { join } from '../filter/parse.js';
import { OTHER_ADDRESSES } from './calls.js';
import { isSlow, stateOf } from './state.js';

/** @typedef {import('./types.js').Call} Call */

/** By these a span names what it calls, if that records no spans. */
const NAMED_BY = [
  'peer.service',
  'service.peer.name',
  'server.address',
  'network.peer.address',
  'db.namespace',
  'db.name',
  'db.system.name',
  'db.system',
];

/** @param {Call} call */
function callsFilter({ caller, callee, connection, unanswered, failed }) {
  const clients = `${is(SERVICE, caller)} kind:=3`;
  if (callee === OTHER_ADDRESSES) return `${clients} "span_attr:server.address":*`;
  // The callee's spans would not show what failed.
  if (unanswered && failed > 0 && unanswered.calls >= failed / 2) return `${clients} ${is('span_attr:server.address', unanswered.address)}`;
  switch (connection) {
    case 'from_outside':
      return `${is(SERVICE, callee)} !parent_span_id:*`;
    case 'database':
    case 'to_outside':
      return `${is(SERVICE, caller)} kind:in(3,4) (${NAMED_BY.map((name) => is(`span_attr:${name}`, callee)).join(' or ')})`;
    default:
      return `${is(SERVICE, callee)} parent_span_id:in(${is(SERVICE, caller)} | fields span_id)`;
  }
}

/** @param {Call} call */
export function callsLink(call) {
  // A service may record what it was called for as any kind of span.
  const isRequest = call.connection === 'from_outside' || (call.caller === call.callee && call.connection === 'messaging');
  return link('', {
    q: all(callsFilter(call), join(filter().parts)),
    of: isRequest ? null : 'spans',
    select: stateOf(call) === 'bad' ? 'failed' : isSlow(call) ? 'slowest' : null,
  });
}
