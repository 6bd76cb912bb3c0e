// Groups services into one box, by the first word of their names or by namespace.

import { queryRows } from '../shared/api.js';
import { SERVICE, quote } from '../shared/logsql.js';
import { rangeParams } from '../shared/time.js';

/** @typedef {Map<string, string>} ServiceGroups The group of each service that has one */

/** In order of precedence. */
const NAMESPACE_FIELDS = ['resource_attr:service.namespace', 'resource_attr:k8s.namespace.name'];

/** Skips leading words that all services share. @param {string[]} services @returns {ServiceGroups} */
export function groupByName(services) {
  const words = new Map(services.map((service) => [service, service.split(/(?<=[-_./: ])/)]));
  const all = [...words.values()];
  let shared = 0;
  while (all.length > 1 && all.every((name) => name.length > shared + 1 && name[shared] === all[0]?.[shared])) shared += 1;
  const prefixOf = (/** @type {string[]} */ name) => name.slice(0, shared + 1).join('');
  return dropSingletons([...words].map(([service, name]) => [service, prefixOf(name).replace(/[-_./: ]$/, '')]));
}

/** @param {import('../shared/time.js').TimeRange} range @param {AbortSignal} signal @returns {Promise<ServiceGroups>} */
export async function groupByNamespace(range, signal) {
  const query = `* | stats by (${[SERVICE, ...NAMESPACE_FIELDS].map(quote).join(', ')}) count() spans | sort by (spans)`;
  const found = await queryRows(query, rangeParams(range), { signal, auxiliary: true });
  // For a service in several namespaces the last row wins, which has the most spans.
  return dropSingletons([
    ...new Map(found.rows.map((row) => [row[SERVICE] ?? '', NAMESPACE_FIELDS.map((field) => row[field]).find(Boolean) ?? ''])),
  ]);
}

/** Drops groups of one service, which would only hide its name. @param {[string, string][]} members @returns {ServiceGroups} */
function dropSingletons(members) {
  /** @type {Map<string, number>} */
  const sizes = new Map();
  for (const [, group] of members) sizes.set(group, (sizes.get(group) ?? 0) + 1);
  return new Map(members.filter(([, group]) => group && (sizes.get(group) ?? 0) > 1));
}
