// The suspect that an alert's link names in the parameter `suspect`.

import { getParam, pageUrl } from '../shared/address.js';
import { make } from '../shared/dom.js';
import { bidiIsolate } from '../shared/format.js';
import { SERVICE, fieldEquals } from '../shared/logsql.js';

/** @typedef {import('./types.js').Finding} Finding */

/** A suspect is a service, a peer that sends no spans, or a host. The link does not say which. */
const SUSPECT_FIELDS = [SERVICE, 'derived:peer', 'resource_attr:k8s.node.name', 'resource_attr:host.name', 'resource_attr:host.id'];

/** In another time range than the alert's, its finding may be the evidence of another one. @param {Finding} finding */
export function hasLinkedSuspect(finding) {
  const name = getParam('suspect');
  return name !== '' && [finding, ...finding.evidence].some(({ suspect }) => suspect === name);
}

/** Only the first cards are visible. @param {Finding[]} findings */
export const linkedSuspectFirst = (findings) => findings.toSorted((a, b) => Number(hasLinkedSuspect(b)) - Number(hasLinkedSuspect(a)));

/** Offers the suspect's spans if it has no finding, as when a long incident has become the baseline. @param {Finding[]} findings */
export function missingSuspectNote(findings) {
  const name = getParam('suspect');
  if (!name || findings.some(hasLinkedSuspect)) return null;
  const filter = SUSPECT_FIELDS.map((field) => fieldEquals(field, name)).join(' or ');
  return make(
    'p',
    { class: 'note suspect', role: 'status' },
    `The alert suspects ${bidiIsolate(name)}, which has no anomaly in this time range. The incident may have begun earlier. `,
    make('a', { class: 'act', href: pageUrl('', { q: `(${filter})`, of: 'spans' }) }, 'Show its spans'),
  );
}
