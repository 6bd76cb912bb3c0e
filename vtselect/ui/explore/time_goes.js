// The tab Where time goes: the critical paths of the first traces of the list by operation, beside those of usual traces.

import { json } from '../shared/api.js';
import { change, get, link } from '../shared/address.js';
import { place } from '../shared/colour.js';
import { fill, make } from '../shared/dom.js';
import { count, counted, digits, duration, share } from '../shared/format.js';
import { all, is, SERVICE } from '../shared/logsql.js';
import { button, notice } from '../shared/notice.js';
import { Part } from '../shared/part.js';
import { walkRows } from '../shared/rows.js';
import { times } from '../shared/time.js';
import { copyQuery } from '../shared/copy_query.js';
import { numeric, table } from '../shared/table.js';
import { nothing } from './nothing.js';
import { countTraces, describeTraceCount, narrowed, selected } from './question.js';

/** @typedef {import('./question.js').Question} Question */
/** @typedef {import('./types.js').TimeGoes & { order: string, all: number, partial: boolean }} Found `all`: the traces of the list */

/** More than usual is marked from this part of a trace's time on. */
const MUCH = 0.1;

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

/** @param {Question} asked @param {AbortSignal} signal @returns {Promise<Found>} */
async function read(asked, signal) {
  const order = get('sort') || (asked.select?.kind === 'slowest' ? 'slowest' : 'newest');
  const selection = all(await selected(asked), asked.only);
  const [{ value, partial }, listed] = await Promise.all([
    json('logsql/time_goes', { query: asked.filter, selection, order, ...times(asked.range) }, { signal }),
    countTraces(await narrowed(asked), asked, signal),
  ]);
  return { ...value, order, all: listed, partial };
}

/** @param {HTMLElement} body @param {Question} asked @param {Found} found @param {AbortSignal} signal */
function draw(body, asked, found, signal) {
  const large = `${counted(found.too_large, 'trace')} too large to aggregate`;
  if (found.traces === 0) {
    const way = button('Traces', () => change({ tab: 'traces' }));
    const open = () => notice(`${large}: open one to see its time breakdown`, make('p', { class: 'row' }, way));
    return fill(body, found.too_large ? open() : nothing(asked, signal, found.partial));
  }
  const others = `${counted(found.usual_traces, 'trace')} of the same operations`;
  const usually = (/** @type {string} */ title) => (found.usual_traces ? numeric(title) : []);
  return fill(
    body,
    make(
      'div',
      { class: 'tab-line second' },
      `Time breakdown of the ${found.order} ${count(found.traces)} of ${describeTraceCount(found.all)}`,
      found.usual_traces
        ? `, compared with ${others} ${found.usual_before ? 'before this time range' : 'that are not selected'}.`
        : '. There are no other traces to compare with.',
      found.too_large > 0 && ` Excluded: ${large}.`,
      make('span', { class: 'push' }),
      copyQuery(async () => ({ query: await narrowed(asked), asked })),
    ),
    make(
      'div',
      { class: 'scroll' },
      table(
        'spent',
        [
          'Operation',
          ...usually('Above baseline'),
          ['Share of time', 'n'],
          ['', 'bar-cell wide'],
          ['Per trace', 'n'],
          ...usually('usually'),
          ['Calls per trace', 'n'],
          ...usually('usually'),
          ['In traces', 'n'],
        ],
        found.operations.map((spent) => row(spent, found)),
      ),
    ),
  );
}

/** @param {Found['operations'][number]} spent @param {Found} found */
function row({ service, name, now, usual }, found) {
  const more = now.time - usual.time;
  const most = Math.max(...found.operations.map((spent) => spent.now.time));
  const usually = (/** @type {string} */ text) => found.usual_traces > 0 && make('td', { class: 'n second' }, usual.calls ? text : '–');
  const difference = `${more < 0 ? '−' : '+'} ${duration(Math.abs(more))}`;
  return make(
    'tr',
    {},
    make(
      'td',
      { class: 'what cut' },
      make(
        'a',
        { class: 'whole', href: link('', { q: `${is(SERVICE, service)} ${is('name', name)}`, of: 'spans', sort: 'slowest' }) },
        make('span', { class: `mark s${place(service)}` }),
        make('span', { class: 'second' }, service),
        ' ',
        make('b', {}, name),
      ),
    ),
    found.usual_traces > 0 &&
      make('td', { class: 'n second' }, more > MUCH * found.time ? make('b', { class: 'warning' }, difference) : difference),
    make('td', { class: 'n' }, make('b', {}, share(now.time / found.time))),
    make('td', { class: 'bar-cell wide' }, make('i', { class: 'length', style: { width: `${(now.time / most) * 100}%` } })),
    make('td', { class: 'n' }, duration(now.time)),
    usually(duration(usual.time)),
    make('td', { class: 'n' }, digits(now.calls)),
    usually(digits(usual.calls)),
    make('td', { class: 'n second' }, share(now.traces)),
  );
}
