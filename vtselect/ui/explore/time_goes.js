// The tab Where time goes: the critical paths of the first traces of the list, added up by operation.

import { json, rows } from '../shared/api.js';
import { change, get, link } from '../shared/address.js';
import { place } from '../shared/colour.js';
import { fill, make } from '../shared/dom.js';
import { count, counted, digits, duration, share } from '../shared/format.js';
import { is, SERVICE } from '../shared/logsql.js';
import { button, notice } from '../shared/notice.js';
import { Part } from '../shared/part.js';
import { walkRows } from '../shared/rows.js';
import { times } from '../shared/time.js';
import { copyQuery } from '../shared/copy_query.js';
import { table } from '../shared/table.js';
import { criticalPath } from '../trace/critical.js';
import { nameOf, operation, readOutline, serviceOf } from '../trace/outline.js';
import { mainRoot, treeOf } from '../trace/tree.js';
import { nothing } from './nothing.js';
import { narrowed } from './question.js';

/** @typedef {import('./question.js').Question} Question */
/** @typedef {{ service: string, name: string, time: number, calls: number, traces: number }} Spent */

const TRACES = 100;
/** A single trace can be larger than all others together. */
const MOST_SPANS = 20_000;

/** @param {HTMLElement} root @param {AbortSignal} signal @returns {(asked: Question) => void} */
export function tab(root, signal) {
  const part = new Part(root, signal);
  walkRows(part.element, 'a.whole', signal);
  return (asked) =>
    void part.show(
      (stop) => read(asked, stop),
      (found, body) => draw(body, asked, found, signal),
    );
}

/** @param {Question} asked @param {AbortSignal} signal */
async function read(asked, signal) {
  const query = await narrowed(asked);
  const order = get('sort') || (asked.select?.kind === 'slowest' ? 'slowest' : 'newest');
  const [listed, counted] = await Promise.all([
    json('logsql/traces', { query, ...times(asked.range), order, limit: TRACES }, { signal }),
    rows(`${query} | stats count_uniq(trace_id) traces`, times(asked.range), { signal }),
  ]);
  /** @type {import('./types.js').ListedTrace[]} */
  const traces = listed.value.traces;
  const read = traces.filter((one) => one.spans <= MOST_SPANS);
  const outline = read.length
    ? await json('ui/outline', { trace_id: read.map((one) => one.trace_id) }, { signal })
    : { value: { traces: [], names: [], services: [] }, partial: false };
  return {
    spent: addUp(outline.value),
    order,
    read: read.length,
    left: traces.length - read.length,
    all: Number(counted.rows[0]?.traces ?? 0),
    partial: listed.partial || outline.partial,
  };
}

/** @param {{ traces: any[], names: string[], services: string[] }} outline @returns {Spent[]} */
export function addUp(outline) {
  /** @type {Map<number, Spent>} */
  const found = new Map();
  for (const one of outline.traces) {
    const trace = readOutline({ ...one, names: outline.names, services: outline.services });
    const tree = treeOf(trace);
    const { time } = criticalPath(trace, tree, mainRoot(trace, tree));
    const seen = new Set();
    time.forEach((spent, span) => {
      if (spent <= 0) return;
      const key = operation(trace, span);
      const sum = found.get(key) ?? { service: serviceOf(trace, span), name: nameOf(trace, span), time: 0, calls: 0, traces: 0 };
      sum.time += spent;
      sum.calls += 1;
      if (!seen.has(key)) sum.traces += 1;
      seen.add(key);
      found.set(key, sum);
    });
  }
  return [...found.values()].sort((a, b) => b.time - a.time);
}

/** @param {HTMLElement} body @param {Question} asked @param {Awaited<ReturnType<typeof read>>} found @param {AbortSignal} signal */
function draw(body, asked, { spent, order, read: traces, left, all }, signal) {
  if (traces === 0) {
    const large = `${counted(left, 'trace')} with more than ${count(MOST_SPANS)} spans: open one to see where its time goes`;
    fill(
      body,
      left
        ? notice(
            large,
            make(
              'p',
              { class: 'row' },
              button('Traces', () => change({ tab: 'traces' })),
            ),
          )
        : nothing(asked, signal),
    );
    return;
  }
  const total = spent.reduce((sum, one) => sum + one.time, 0);
  fill(
    body,
    make(
      'div',
      { class: 'tab-line second' },
      `What the ${order} ${count(traces)} of ${counted(all, 'trace')} waited for.`,
      left > 0 && ` ${counted(left, 'trace')} with more than ${count(MOST_SPANS)} spans left out.`,
      make('span', { class: 'push' }),
      copyQuery(async () => ({ query: await narrowed(asked), asked })),
    ),
    make(
      'div',
      { class: 'scroll' },
      table(
        'spent',
        ['Operation', ['Share of time', 'n'], ['', 'bar-cell wide'], ['Per trace', 'n'], ['Calls per trace', 'n'], ['In traces', 'n']],
        spent.slice(0, 50).map((one) =>
          make(
            'tr',
            {},
            make(
              'td',
              { class: 'what cut' },
              make(
                'a',
                {
                  class: 'whole',
                  href: link('', { q: `${is(SERVICE, one.service)} ${is('name', one.name)}`, of: 'spans', sort: 'slowest' }),
                },
                make('span', { class: `mark s${place(one.service)}` }),
                make('span', { class: 'second' }, one.service),
                ' ',
                make('b', {}, one.name),
              ),
            ),
            make('td', { class: 'n' }, make('b', {}, share(one.time / total))),
            make(
              'td',
              { class: 'bar-cell wide' },
              make('i', { class: 'length', style: { width: `${(one.time / (spent[0]?.time ?? 1)) * 100}%` } }),
            ),
            make('td', { class: 'n' }, duration(one.time / traces)),
            make('td', { class: 'n' }, digits(one.calls / traces)),
            make('td', { class: 'n second' }, share(one.traces / traces)),
          ),
        ),
      ),
    ),
  );
}
