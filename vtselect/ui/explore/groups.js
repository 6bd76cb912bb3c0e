// The tab Groups: rate, failures and durations by any one or two fields. A query with pipes of its own shows its result here.

import { rows } from '../shared/api.js';
import { change, get, listed, several } from '../shared/address.js';
import { course as drawCourse, durationCourse, timeStep } from '../shared/chart.js';
import { place } from '../shared/colour.js';
import { OF_STEPS, coursesOf, keyOf } from '../shared/courses.js';
import { fill, icon, make } from '../shared/dom.js';
import { count, counted, duration, rate, share, writeDuration } from '../shared/format.js';
import { SERVICE, quote } from '../shared/logsql.js';
import { button } from '../shared/notice.js';
import { Part } from '../shared/part.js';
import { walkRows } from '../shared/rows.js';
import { copy } from '../shared/say.js';
import { seconds, times, toMs } from '../shared/time.js';
import { addCondition } from '../filter/bar.js';
import { fieldPicker } from '../filter/field_picker.js';
import { label, shownValue } from '../filter/fields.js';
import { copyQuery } from '../shared/copy_query.js';
import { numeric, table } from '../shared/table.js';
import { nothing } from './nothing.js';
import { narrowed } from './question.js';

/** @typedef {import('./question.js').Question} Question */
/** @typedef {Record<string, string>} Row */
/** @typedef {import('../shared/courses.js').Step} Step */

const MOST = 200;
const STEPS = 30;

/** @param {HTMLElement} root @param {AbortSignal} signal @returns {(asked: Question) => void} */
export function tab(root, signal) {
  const part = new Part(root, signal);
  walkRows(part.element, 'tr:not([hidden]) > .acts > :first-child', signal);
  return (asked) => {
    if (asked.pipes)
      void part.show(
        (stop) => piped(asked, stop),
        (found, body) => drawRows(body, asked, found, signal),
      );
    else
      void part.show(
        (stop) => grouped(asked, stop),
        (found, body) => drawGroups(body, asked, found, signal),
      );
  };
}

const fieldsBy = () => several(get('by') || `${SERVICE},name`).slice(0, 2);

/** @param {Question} asked */
async function groupQuery(asked) {
  const by = fieldsBy().map(quote).join(', ');
  return `${await narrowed(asked)} | stats by (${by}) ${OF_STEPS} | sort by (total desc) limit ${MOST}`;
}

/** @param {Question} asked @param {AbortSignal} signal */
async function grouped(asked, signal) {
  const step = timeStep(toMs(asked.range.to) - toMs(asked.range.from), STEPS);
  const fields = fieldsBy();
  const steps = `${await narrowed(asked)} | stats by (_time:${writeDuration(step * 1e6)}, ${fields.map(quote).join(', ')}) ${OF_STEPS} | limit 20000`;
  const [groups, courses] = await Promise.all([
    rows(await groupQuery(asked), times(asked.range), { signal }),
    rows(steps, times(asked.range), { signal }),
  ]);
  return { groups: groups.rows, courses: coursesOf(courses.rows, fields, step, asked.range), partial: groups.partial };
}

/** @param {HTMLElement} body @param {Question} asked @param {{ groups: Row[], courses: Map<string, Step[]>, partial: boolean }} found @param {AbortSignal} signal */
function drawGroups(body, asked, { groups, courses, partial }, signal) {
  const fields = fieldsBy();
  const within = () => ({ query: asked.filter, range: asked.range });
  const pickers = fields.map((field, at) =>
    fieldPicker(make('button', { type: 'button', class: 'quiet' }, make('b', {}, label(field)), icon('down')), within, (other) =>
      change({ by: listed(fields.with(at, other)) }),
    ),
  );
  const second =
    fields.length < 2
      ? fieldPicker(make('button', { type: 'button', class: 'quiet act' }, icon('plus'), 'and by'), within, (other) =>
          change({ by: listed([...fields, other]) }),
        )
      : button('Remove second field', () => change({ by: listed(fields.slice(0, 1)) }), 'quiet act');
  const head = make(
    'div',
    { class: 'tab-line' },
    make('span', { class: 'second' }, 'Group by'),
    pickers[0],
    pickers[1] && make('span', { class: 'second' }, 'and'),
    pickers[1],
    second,
    groups.length === MOST && make('span', { class: 'second' }, `top ${MOST}`),
    make('span', { class: 'push' }),
    copyQuery(async () => ({ query: await groupQuery(asked), asked })),
  );
  if (groups.length === 0) return fill(body, head, nothing(asked, signal, partial));
  return fill(
    body,
    head,
    make(
      'div',
      { class: 'scroll' },
      table(
        'groups',
        [
          ...fields.map(label),
          ...numeric('Count', 'Per second', 'Failed', 'p50', 'p95'),
          ['Count over time', 'course-cell'],
          ['Durations', 'course-cell'],
          '',
        ],
        groups.map((row) => groupRow(row, fields, asked, courses.get(keyOf(row, fields)) ?? [])),
      ),
    ),
  );
}

/** @param {Row} row @param {string[]} fields @param {Question} asked @param {Step[]} steps */
function groupRow(row, fields, asked, steps) {
  const [total, failed] = [Number(row.total), Number(row.failed)];
  const keep = () => {
    for (const field of fields) addCondition({ field, comparison: row[field] ? '=' : 'exists', value: row[field] ?? '', not: !row[field] });
  };
  return make(
    'tr',
    {},
    fields.map((field) =>
      make(
        'td',
        { class: 'cut' },
        field === SERVICE && make('span', { class: `mark s${place(row[field] ?? '')}` }),
        shownValue(field, row[field] ?? ''),
      ),
    ),
    make('td', { class: 'n' }, count(total)),
    make('td', { class: 'n' }, rate(total / seconds(asked.range))),
    make('td', { class: `n ${failed ? 'failed' : 'second'}` }, share(failed / total)),
    make('td', { class: 'n' }, duration(row.p50 ?? '')),
    make('td', { class: 'n' }, duration(row.p95 ?? '')),
    make('td', { class: 'course-cell' }, drawCourse(steps, `${count(total)} over time`)),
    make('td', { class: 'course-cell' }, durationCourse(steps)),
    make('td', { class: 'acts' }, button('Include', keep, 'over')),
  );
}

/** @param {Question} asked @param {AbortSignal} signal */
async function piped(asked, signal) {
  return rows(`${asked.filter} | ${asked.pipes}`, { ...times(asked.range), limit: 1000 }, { signal });
}

/** What a query with pipes gives, as it is. @param {HTMLElement} body @param {Question} asked @param {{ rows: Row[], partial: boolean }} result @param {AbortSignal} signal */
function drawRows(body, asked, { rows: found, partial }, signal) {
  if (found.length === 0) return fill(body, nothing(asked, signal, partial));
  const columns = [...new Set(found.flatMap((row) => Object.keys(row)))];
  const json = found.map((row) => JSON.stringify(row)).join('\n');
  const head = make(
    'div',
    { class: 'tab-line' },
    make('span', { class: 'second' }, `${counted(found.length, 'row')} returned${found.length === 1000 ? '; there may be more' : ''}`),
    button('Copy as JSON', () => void copy(json, 'the rows'), 'quiet act'),
    make('span', { class: 'push' }),
    copyQuery(async () => ({ query: `${asked.filter} | ${asked.pipes}`, asked })),
  );
  return fill(
    body,
    head,
    make(
      'div',
      { class: 'scroll' },
      table(
        null,
        columns.map(label),
        found.map((row) =>
          make(
            'tr',
            {},
            columns.map((name) => make('td', { class: 'cut column', title: row[name] ?? '' }, row[name] ?? '')),
          ),
        ),
      ),
    ),
  );
}
