// The tab Errors: failed spans by operation, exception and message, with an example of each.

import { rows } from '../shared/api.js';
import { link } from '../shared/address.js';
import { course as drawCourse, timeStep } from '../shared/chart.js';
import { place } from '../shared/colour.js';
import { fill, make } from '../shared/dom.js';
import { count, counted, writeDuration } from '../shared/format.js';
import { SERVICE, all } from '../shared/logsql.js';
import { button, notice } from '../shared/notice.js';
import { Part } from '../shared/part.js';
import { walkRows } from '../shared/rows.js';
import { fromMs, moment, times, toMs, when } from '../shared/time.js';
import { addCondition } from '../filter/bar.js';
import { copyQuery } from '../shared/copy_query.js';
import { table } from '../shared/table.js';
import { facts } from './facts.js';
import { nothing } from './nothing.js';
import { narrowed } from './question.js';

/** @typedef {import('./question.js').Question} Question */
/** @typedef {{ service: string, name: string, type: string, message: string, hits: number, first: string, last: string, example: { trace_id: string, span_id: string }, steps: Map<number, number> }} Kind */

const TYPE = 'event:event_attr:exception.type:0';
const STEPS = 30;
const SHOWN = 100;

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

/** @param {Question} asked */
const stepOf = (asked) => timeStep(toMs(asked.range.to) - toMs(asked.range.from), STEPS);

/** All spans count: what failed first is often a call to others, which is no request. @param {Question} asked */
async function queryOf(asked) {
  const among = await narrowed({ ...asked, filter: asked.typed, select: asked.select?.kind === 'area' ? asked.select : null });
  return (
    `${all(among, 'status_code:=2')} | collapse_nums at status_message` +
    ` | stats by (_time:${writeDuration(stepOf(asked) * 1e6)}, "${SERVICE}", name, "${TYPE}", status_message) count() hits, min(_time) first, max(_time) last, row_max(_time, trace_id, span_id) example`
  );
}

/** @param {Question} asked @param {AbortSignal} signal */
async function read(asked, signal) {
  const { rows: found, partial } = await rows(await queryOf(asked), times(asked.range), { signal });
  const isEmpty = found.length === 0 && (await facts({ ...asked, filter: asked.typed }, signal)).total === 0;
  return { partial, kinds: gather(found), isEmpty };
}

/** Adds up the steps of time of each kind. @param {Record<string, string>[]} found @returns {Kind[]} */
export function gather(found) {
  /** @type {Map<string, Kind>} */
  const kinds = new Map();
  for (const row of found) {
    const [service = '', name = '', type = '', message = ''] = [row[SERVICE], row.name, row[TYPE], row.status_message];
    const key = JSON.stringify([service, name, type, message]);
    const hits = Number(row.hits);
    const { first = '', last = '' } = row;
    const kind = kinds.get(key) ?? {
      service,
      name,
      type,
      message,
      hits: 0,
      first,
      last: '',
      example: { trace_id: '', span_id: '' },
      steps: new Map(),
    };
    kind.hits += hits;
    kind.steps.set(toMs(moment(row._time ?? '') ?? 0n), hits);
    if (first < kind.first) kind.first = first;
    if (last > kind.last) {
      kind.last = last;
      kind.example = JSON.parse(row.example ?? '{}');
    }
    kinds.set(key, kind);
  }
  // Of equally many, those with an exception are nearer to the cause.
  return [...kinds.values()].sort((a, b) => b.hits - a.hits || Number(b.type !== '') - Number(a.type !== ''));
}

/** @param {HTMLElement} body @param {Question} asked @param {{ kinds: Kind[], isEmpty: boolean }} found @param {AbortSignal} signal */
function draw(body, asked, { kinds, isEmpty }, signal) {
  if (isEmpty) return fill(body, nothing({ ...asked, of: 'spans', select: null, only: '' }, signal));
  if (kinds.length === 0) return fill(body, notice('Nothing failed here'));
  const step = stepOf(asked);
  const total = kinds.reduce((sum, kind) => sum + kind.hits, 0);
  return fill(
    body,
    make(
      'div',
      { class: 'tab-line' },
      make(
        'span',
        { class: 'second' },
        `${count(total)} failed spans of ${counted(kinds.length, 'kind')}`,
        kinds.length > SHOWN && `; the ${SHOWN} most frequent are shown`,
      ),
      make('span', { class: 'push' }),
      copyQuery(async () => ({ query: await queryOf(asked), asked })),
    ),
    make(
      'div',
      { class: 'scroll' },
      table(
        'errors',
        [['Failed', 'n first'], 'Over time', 'Operation', 'Message', 'First', 'Last', ''],
        kinds.slice(0, SHOWN).map((kind) => row(kind, asked, step)),
      ),
    ),
  );
}

/** @param {Kind} kind @param {Question} asked @param {number} step */
function row(kind, asked, step) {
  const steps = [];
  const [from, to] = [toMs(asked.range.from), toMs(asked.range.to)];
  const first = [...kind.steps.keys()][0] ?? from;
  for (let at = first + Math.floor((from - first) / step) * step; at < to; at += step)
    steps.push({ all: kind.steps.get(at) ?? 0, failed: kind.steps.get(at) ?? 0 });
  const time = (/** @type {string} */ text) => when(moment(text) ?? fromMs(0));
  return make(
    'tr',
    {},
    make('td', { class: 'n first' }, make('b', {}, count(kind.hits))),
    make('td', { class: 'course-cell' }, drawCourse(steps, `${kind.hits} failures over time`)),
    make(
      'td',
      { class: 'what cut' },
      make(
        'a',
        {
          class: 'whole',
          href: link(`trace/${kind.example.trace_id}`, { span: kind.example.span_id, from: null }),
          title: 'Opens the latest example',
        },
        make('span', { class: `mark s${place(kind.service)}` }),
        make('span', { class: 'second' }, kind.service),
        ' ',
        make('b', {}, kind.name),
      ),
    ),
    make(
      'td',
      { class: 'message cut', title: `${kind.type} ${kind.message}` },
      kind.type && make('span', { class: 'second' }, `${kind.type} `),
      kind.message || make('span', { class: 'second' }, 'no message'),
    ),
    make('td', { class: 'second' }, time(kind.first)),
    make('td', { class: 'second' }, time(kind.last)),
    make(
      'td',
      { class: 'acts' },
      button('Keep only', () => keep(kind), 'over'),
    ),
  );
}

/** @param {Kind} kind */
function keep(kind) {
  addCondition({ field: SERVICE, comparison: '=', value: kind.service, not: false });
  addCondition({ field: 'name', comparison: '=', value: kind.name, not: false });
  addCondition({ field: 'status_code', comparison: '=', value: 'error', not: false });
}
