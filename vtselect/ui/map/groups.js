// Which services are shown as one box: those whose names begin with the same word, or those of a namespace.

import { rows } from '../shared/api.js';
import { SERVICE, quote } from '../shared/logsql.js';
import { times } from '../shared/time.js';

/** @typedef {Map<string, string>} Groups The group of each service that has one */

/** The first that a service has counts. */
const NAMESPACES = ['resource_attr:service.namespace', 'resource_attr:k8s.namespace.name'];

/** A word that all begin with tells none apart: the next one counts. @param {string[]} services @returns {Groups} */
export function byName(services) {
  const words = new Map(services.map((service) => [service, service.split(/(?<=[-_./: ])/)]));
  const all = [...words.values()];
  let shared = 0;
  while (all.length > 1 && all.every((name) => name.length > shared + 1 && name[shared] === all[0]?.[shared])) shared += 1;
  const begin = (/** @type {string[]} */ name) => name.slice(0, shared + 1).join('');
  return ofSeveral([...words].map(([service, name]) => [service, begin(name).replace(/[-_./: ]$/, '')]));
}

/** @param {import('../shared/time.js').Range} range @param {AbortSignal} signal @returns {Promise<Groups>} */
export async function byNamespace(range, signal) {
  const query = `* | stats by (${[SERVICE, ...NAMESPACES].map(quote).join(', ')}) count() spans | sort by (spans)`;
  const found = await rows(query, times(range), { signal });
  // Of a service's namespaces, the last one stays: that with the most spans.
  return ofSeveral([...new Map(found.rows.map((row) => [row[SERVICE] ?? '', NAMESPACES.map((field) => row[field]).find(Boolean) ?? '']))]);
}

/** A group of one would only hide its name. @param {[string, string][]} members @returns {Groups} */
function ofSeveral(members) {
  /** @type {Map<string, number>} */
  const sizes = new Map();
  for (const [, group] of members) sizes.set(group, (sizes.get(group) ?? 0) + 1);
  return new Map(members.filter(([, group]) => group && (sizes.get(group) ?? 0) > 1));
}
