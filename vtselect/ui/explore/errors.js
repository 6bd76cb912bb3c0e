// The tab Errors: failed spans by operation, exception and message, with an example of each. New kinds come first.

import { json } from '../shared/api.js';
import { link } from '../shared/address.js';
import { course as drawCourse } from '../shared/chart.js';
import { place } from '../shared/colour.js';
import { fill, make } from '../shared/dom.js';
import { count, counted, share } from '../shared/format.js';
import { SERVICE, all } from '../shared/logsql.js';
import { button, notice } from '../shared/notice.js';
import { Part } from '../shared/part.js';
import { walkRows } from '../shared/rows.js';
import { times, when } from '../shared/time.js';
import { addCondition } from '../filter/bar.js';
import { copyQuery } from '../shared/copy_query.js';
import { table } from '../shared/table.js';
import { facts } from './facts.js';
import { nothing } from './nothing.js';
import { narrowed } from './question.js';

/** @typedef {import('./question.js').Question} Question */
/** @typedef {import('./types.js').Errors} Errors */
/** @typedef {Errors['kinds'][number]} Kind */

/** The same kinds as LogsQL counts them: for those who copy it. */
const KINDS = `collapse_nums at status_message | stats by ("${SERVICE}", name, "event:event_attr:exception.type:0", status_message) count() hits`;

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

/** All spans count: what failed first is often a call to others, which is no request. @param {Question} asked */
const among = (asked) => narrowed({ ...asked, filter: asked.typed, select: asked.select?.kind === 'area' ? asked.select : null });

/** @param {Question} asked @param {AbortSignal} signal @returns {Promise<Errors & { isEmpty: boolean, partial: boolean }>} */
async function read(asked, signal) {
  const { value, partial } = await json('logsql/errors', { query: await among(asked), ...times(asked.range) }, { signal });
  const isEmpty = value.spans === 0 && (await facts({ ...asked, filter: asked.typed }, signal)).total === 0;
  return { ...value, partial, isEmpty };
}

/** @param {HTMLElement} body @param {Question} asked @param {Errors & { isEmpty: boolean, partial: boolean }} found @param {AbortSignal} signal */
function draw(body, asked, { kinds, all_kinds: allKinds, spans, succeeded, isEmpty, partial }, signal) {
  if (isEmpty) return fill(body, nothing({ ...asked, of: 'spans', select: null, only: '' }, signal, partial));
  if (kinds.length === 0) return fill(body, notice('No errors'));
  return fill(
    body,
    make(
      'div',
      { class: 'tab-line' },
      make(
        'span',
        { class: 'second' },
        `${counted(spans, 'failed span')} of ${counted(allKinds, 'kind')}`,
        allKinds > kinds.length && `; the first ${kinds.length} are shown`,
        succeeded.hits > 0 &&
          `. Of the latest ${counted(succeeded.all, 'trace')} with a failure, ${share(succeeded.hits / succeeded.all)} still succeeded.`,
      ),
      make('span', { class: 'push' }),
      copyQuery(async () => ({ query: `${all(await among(asked), 'status_code:=2')} | ${KINDS}`, asked })),
    ),
    make(
      'div',
      { class: 'scroll' },
      table('errors', [['Failed', 'n first'], 'Over time', 'Operation', 'Message', 'First seen', 'Last seen', ''], kinds.map(row)),
    ),
  );
}

/** @param {Kind} kind */
function row(kind) {
  const { operation, example, exception, message } = kind;
  const steps = kind.steps.map((spans) => ({ all: spans, failed: spans }));
  const href = example && link(`trace/${example.trace_id}`, { span: example.span_id, from: null });
  const first = when(BigInt(kind.first));
  return make(
    'tr',
    {},
    make('td', { class: 'n first' }, make('b', {}, count(kind.spans))),
    make('td', { class: 'course-cell' }, drawCourse(steps, `${kind.spans} failures over time`)),
    make(
      'td',
      { class: 'what cut' },
      make(
        'a',
        { class: 'whole', href, title: 'Open the latest example' },
        make('span', { class: `mark s${place(operation.service)}` }),
        make('span', { class: 'second' }, operation.service),
        ' ',
        make('b', {}, operation.name ?? ''),
      ),
    ),
    make(
      'td',
      { class: 'message cut', title: `${exception} ${message}` },
      exception && make('span', { class: 'second' }, `${exception} `),
      message || make('span', { class: 'second' }, 'no message'),
      kind.varies && make('span', { class: 'second' }, ' (numbers vary)'),
    ),
    make('td', { class: 'second' }, kind.new ? make('b', { class: 'failed' }, `new since ${first}`) : first),
    make('td', { class: 'second' }, when(BigInt(kind.last))),
    make(
      'td',
      { class: 'acts' },
      button('Include', () => keep(operation), 'over'),
    ),
  );
}

/** @param {Kind['operation']} operation */
function keep({ service, name }) {
  addCondition({ field: SERVICE, comparison: '=', value: service, not: false });
  addCondition({ field: 'name', comparison: '=', value: name ?? '', not: false });
  addCondition({ field: 'status_code', comparison: '=', value: 'error', not: false });
}
