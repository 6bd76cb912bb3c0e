// The remote members of a federation, and the archive.

import { make } from '../shared/dom.js';
import { table } from '../shared/table.js';

/** @typedef {import('./types.js').MemberStatus} MemberStatus */

/** @param {MemberStatus[]} members */
export function memberTable(members) {
  if (members.length === 0) return null;
  const rows = members.map((member) =>
    make(
      'tr',
      {},
      make('td', {}, make('b', {}, member.name)),
      make('td', {}, member.url),
      make('td', { class: member.is_up ? null : 'failed' }, member.is_up ? 'up' : 'unavailable'),
      make('td', { class: 'second' }, describeUse(member)),
    ),
  );
  const content = make('div', { class: 'scroll' }, table(null, ['Member', 'URL', 'State', 'Used for'], rows));
  return make('section', { class: 'members', 'aria-label': 'Federation' }, make('h2', {}, 'Federation'), content);
}

/** @param {MemberStatus} member */
function describeUse({ role, from, until }) {
  if (role === 'archive') return 'lookups by trace ID';
  return ['all spans', from && `from ${from}`, until && `until ${until}`].filter(Boolean).join(' ');
}

/** @param {MemberStatus[]} members */
export const memberWarnings = (members) =>
  members
    .filter((member) => !member.is_up)
    .map(({ name, url, error }) => ({
      text: `member ${name} at ${url} is unavailable${error ? `: ${error}` : ''}`,
      runbook: 'VtFederationMemberDown',
    }));
