// Builds the Explore link for the calls from one service to another.

import { pageUrl } from '../shared/address.js';
import { SERVICE, allOf, fieldEquals } from '../shared/logsql.js';
import { currentFilter } from '../filter/bar.js';
import { joinTerms } from '../filter/parse.js';
import { OTHER_ADDRESSES } from './calls.js';
import { isSlow, callHealth, losesMoreTime, serverFailures } from './state.js';

/** @typedef {import('./types.js').Call} Call */

const PEER = 'derived:peer';
/** The derived peer of a producer is its queue, but the map names the service that the span records. */
const CALLEE_FIELDS = [PEER, 'span_attr:peer.service', 'span_attr:service.peer.name'];
const SYSTEM_FIELDS = ['span_attr:db.system', 'span_attr:db.system.name'];
const DATABASE_FIELDS = [...SYSTEM_FIELDS, 'span_attr:db.name', 'span_attr:db.namespace'];
const PORT_KEYS = ['server.port', 'net.peer.port', 'network.peer.port', 'net.sock.peer.port'];
const QUALIFIER_FIELDS = [...SYSTEM_FIELDS, ...PORT_KEYS.map((key) => `span_attr:${key}`)];

/** @param {string} caller @param {string[]} names */
function peerFilter(caller, names) {
  const alternatives = names.flatMap((name) => CALLEE_FIELDS.map((field) => fieldEquals(field, name)));
  return `${fieldEquals(SERVICE, caller)} kind:in(3,4) (${alternatives.join(' or ')})`;
}

/**
 * A name that several nodes share is followed by the port, the system or `database` in parentheses.
 * @param {string} caller
 * @param {string} callee
 */
function databaseFilter(caller, callee) {
  const [, name, qualifier] = /^(.+) \(([^()]+)\)$/.exec(callee) ?? [];
  if (!name || !qualifier) return peerFilter(caller, [callee]);
  const named = peerFilter(caller, [callee, name]);
  if (qualifier === 'database') return `${named} (${DATABASE_FIELDS.map((field) => `"${field}":*`).join(' or ')})`;
  const qualified = QUALIFIER_FIELDS.map((field) => fieldEquals(field, qualifier));
  return `${named} (${[fieldEquals(PEER, callee), ...qualified].join(' or ')})`;
}

/** @param {Call} call */
function callsFilter(call) {
  const { caller, callee, connection, unanswered } = call;
  const failed = serverFailures(call);
  const clients = `${fieldEquals(SERVICE, caller)} kind:=3`;
  if (callee === OTHER_ADDRESSES) return `${clients} "${PEER}":*`;
  // The callee did not record most of the failed calls, so filter on the caller's spans.
  if (unanswered && failed > 0 && unanswered.calls >= failed / 2) return `${clients} ${fieldEquals(PEER, unanswered.address)}`;
  // Only the caller's spans contain the time that is lost on the way.
  if (losesMoreTime(call) && callHealth(call) !== 'bad')
    return `${clients} span_id:in(${fieldEquals(SERVICE, callee)} kind:=2 | fields parent_span_id)`;
  switch (connection) {
    case 'from_outside':
      return `${fieldEquals(SERVICE, callee)} !parent_span_id:*`;
    case 'database':
      return databaseFilter(caller, callee);
    case 'to_outside':
      return peerFilter(caller, [callee]);
    default:
      return `${fieldEquals(SERVICE, callee)} parent_span_id:in(${fieldEquals(SERVICE, caller)} | fields span_id)`;
  }
}

/** @param {Call} call */
export function callsLink(call) {
  // A callee may record a call as any kind of span.
  const isRequest = call.connection === 'from_outside' || (call.caller === call.callee && call.connection === 'messaging');
  return pageUrl('', {
    q: allOf(callsFilter(call), joinTerms(currentFilter().parts)),
    // The filter needs the spans of both sides.
    ...(call.crosses_environments && { env: null }),
    of: isRequest ? null : 'spans',
    select: callHealth(call) === 'bad' ? 'failed' : isSlow(call) || losesMoreTime(call) ? 'slowest' : null,
  });
}
