// Traces for tests, written as a tree: what it costs to read a test decides whether its numbers are right.

import { readOutline } from '../../vtselect/ui/trace/outline.js';

/**
 * @typedef {[what: string, start: number, end: number, ...children: Made[]]} Made
 * `shop GET /cart !` is the operation `GET /cart` of `shop`, failed; `>` is a producer, `<` a consumer, `?` has a parent that is not stored.
 * What the server would say is written, too: `=` is on the critical path, and siblings with `*` are a group
 */

const KINDS = { '>': 4, '<': 5 };

/** @param {Made[]} roots Times in ms @returns {import('../../vtselect/ui/trace/types.js').Outline} */
export function outline(...roots) {
  /** @type {{ id: string, up: string, start: number, duration: number, kind: number, status: number, name: string, service: string, mark: string }[]} */
  const list = [];
  const add = (/** @type {Made} */ made, /** @type {string} */ up) => {
    const [what, start, end, ...children] = made;
    const [service = '', ...words] = what.split(' ');
    const mark = /^[!<>?=*]$/.test(words.at(-1) ?? '') ? (words.pop() ?? '') : '';
    const id = (list.length + 1).toString(16).padStart(16, '0');
    list.push({
      id,
      up: mark === '?' ? 'lost' : up,
      start: start * 1e6,
      duration: (end - start) * 1e6,
      kind: KINDS[/** @type {'>'} */ (mark)] ?? 1,
      status: mark === '!' ? 2 : 0,
      name: words.join(' '),
      service,
      mark,
    });
    for (const child of children) add(child, id);
  };
  for (const root of roots) add(root, '');
  list.sort((a, b) => a.start - b.start);
  const places = new Map(list.map((span, at) => [span.id, at]));
  const names = [...new Set(list.map((span) => span.name))];
  const services = [...new Set(list.map((span) => span.service))];
  const parents = [...new Set(list.filter((span) => span.mark === '*').map((span) => span.up))];
  const failure = list.findIndex((span) => span.mark === '!');
  return {
    trace_id: '0af7651916cd43dd8448eb211c80319c',
    start: '1763000000000000000',
    spans: {
      id: list.map((span) => span.id),
      parent: list.map((span) => (span.up === '' ? -1 : (places.get(span.up) ?? -2))),
      start: list.map((span) => span.start),
      duration: list.map((span) => span.duration),
      kind: list.map((span) => span.kind),
      status: list.map((span) => span.status),
      name: list.map((span) => names.indexOf(span.name)),
      service: list.map((span) => services.indexOf(span.service)),
      attribute: list.map(() => -1),
      passed: list.map((span) => (span.mark === '=' ? 0 : -1)),
      group: list.map((span) => (span.mark === '*' ? parents.indexOf(span.up) : -1)),
    },
    groups: parents.map(() => ({ service: '', name: '', total: 0, shortest: 0, longest: 0, failed: 0, in_turn: true })),
    explained: { root: 0, first_failure: failure < 0 ? null : failure, request_end: null, clocks: [], causes: [], waits: [] },
    names,
    services,
    attributes: [],
  };
}

/** @param {Made[]} roots */
export const made = (...roots) => readOutline(outline(...roots));

/** @param {import('../../vtselect/ui/trace/types.js').Trace} trace @param {string} name */
export const at = (trace, name) => trace.name.indexOf(trace.names.indexOf(name));

/** Calls of one operation, one after the other. @param {string} what @param {number} count @param {number} from @param {number} each @returns {Made[]} */
export const repeat = (what, count, from, each) =>
  Array.from({ length: count }, (_, n) => [`${what} *`, from + n * each, from + (n + 1) * each]);
