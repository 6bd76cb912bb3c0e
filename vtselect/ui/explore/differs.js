// The tab What differs: which values are more frequent in the selection than in the rest.

import { json } from '../shared/api.js';
import { change, get } from '../shared/address.js';
import { fill, icon, make } from '../shared/dom.js';
import { count, share } from '../shared/format.js';
import { SERVICE, all } from '../shared/logsql.js';
import { button, notice } from '../shared/notice.js';
import { Part } from '../shared/part.js';
import { walkRows } from '../shared/rows.js';
import { announce } from '../shared/say.js';
import { addCondition } from '../filter/bar.js';
import { label, shownValue } from '../filter/fields.js';
import { write } from '../filter/parse.js';
import { copyQuery } from '../shared/copy_query.js';
import { table } from '../shared/table.js';
import { times } from '../shared/time.js';
import { drawElsewhere, elsewhere } from './elsewhere.js';
import { facts } from './facts.js';
import { nothing } from './nothing.js';
import { KINDS, selected, writeSelection } from './question.js';

/** @typedef {import('./question.js').Question} Question */
/** @typedef {import('./question.js').Selection} Selection */
/** @typedef {import('./types.js').Differences} Differences */
/** @typedef {import('./types.js').DifferingField} Field */
/** @typedef {Differences & { select: Selection, perKind: boolean, chosen: boolean, params: import('../shared/api.js').Params, partial: boolean }} Found `chosen`: nobody selected, so the page did */

/** Under so many, a share says little. */
const FEW = 20;
const SHOWN = 40;
/** So many values of a field that are nearly all of the selection are shown together: three customers, say. */
const TOGETHER = 3;

/** @param {HTMLElement} root @param {AbortSignal} signal @returns {(asked: Question) => void} */
export function tab(root, signal) {
  const [part, others] = [new Part(make('div', {}), signal), new Part(make('div', {}), signal)];
  fill(root, make('div', { class: 'differs-both' }, part.element, others.element));
  walkRows(part.element, 'tr:not([hidden]) > .acts > :first-child', signal);
  return (asked) => {
    others.clear();
    void part.show(
      (stop) => read(asked, stop),
      (found, body) => {
        draw(body, asked, found, signal);
        if (found.selected > 0) void others.show((stop) => elsewhere(found.params, stop), drawElsewhere);
      },
    );
  };
}

/** Failures where there are some, else the slowest. @param {Question} asked @param {AbortSignal} signal @returns {Promise<Selection>} */
async function usual(asked, signal) {
  const { total, failed } = await facts(asked, signal);
  return { kind: failed >= FEW || failed > total / 100 ? 'failed' : 'slowest' };
}

/** @param {Question} asked @param {AbortSignal} signal @returns {Promise<Found>} */
async function read(asked, signal) {
  const select = asked.select ?? (await usual(asked, signal));
  // Of what is slow, that which is not always so: else the answer to "why slow" is the operation that always is.
  const perKind = get('kind') ? get('kind') === 'own' : select.kind === 'slowest';
  const selection = await selected(asked, select);
  const params = { query: asked.filter, selection, per: perKind ? [SERVICE, 'name'] : [], ...times(asked.range) };
  const { value, partial } = await json('logsql/differences', { ...params, few: 1 }, { signal, post: true });
  return { ...value, select, perKind, chosen: !asked.select, params, partial };
}

/** Fields that made the selection differ by themselves. @param {string} field @param {Selection} select */
function madeIt(field, select) {
  if (select.kind === 'failed') return field === 'status_code';
  return field === 'duration' || (select.kind === 'area' && field === '_time');
}

/** Failing sets these: they say how it failed, and seldom why. */
const EFFECTS =
  /^(status_message|span_attr:(error\.type|error|http\.request\.resend_count|http\.response\.status_code|http\.status_code|rpc\.grpc\.status_code)|event:.*)$/;

/** @param {Field} field @param {Selection} select */
const isEffect = (field, select) => select.kind === 'failed' && EFFECTS.test(field.name);

/** Fields that repeat others, or that only say that spans are different spans. */
const HIDDEN = /^(_stream|_stream_id|_time|_msg|start_time_unix_nano|end_time_unix_nano)$/;

/** @param {HTMLElement} body @param {Question} asked @param {Found} found @param {AbortSignal} signal */
function draw(body, asked, found, signal) {
  if (found.selected + found.rest === 0) return fill(body, nothing({ ...asked, select: null, only: '' }, signal, found.partial));
  const fields = found.fields.filter((field) => !HIDDEN.test(field.name));
  const made = fields.filter((field) => madeIt(field.name, found.select));
  const differing = fields.filter((field) => !field.spread && !made.includes(field) && (field.top[0]?.difference ?? 0) > 0);
  const telling = [
    ...differing.filter((field) => !isEffect(field, found.select)),
    ...differing.filter((field) => isEffect(field, found.select)),
  ];
  const spread = fields.filter((field) => field.spread && !made.includes(field));
  const what = `${KINDS[asked.of].one}s`;
  const head = make(
    'div',
    { class: 'tab-line' },
    make(
      'span',
      { class: 'second' },
      found.chosen && 'Nothing is selected: ',
      make('b', { class: 'act' }, `${count(found.selected)} ${nameOf(found.select, found.perKind)}`),
      ` vs. ${count(found.rest)} other ${what}`,
    ),
    found.selected < FEW && found.selected > 0 && make('span', { class: 'warning' }, 'Small sample: low confidence'),
    make('span', { class: 'push' }),
    kindSwitch(found),
    copyQuery(async () => ({ query: all(asked.filter, await selected(asked, found.select)), asked })),
  );
  if (found.selected === 0) return fill(body, head, noneSelected(found));
  if (telling.length === 0)
    return fill(
      body,
      head,
      notice('No value is more frequent in the selection', way('Show traces', { tab: 'traces', select: writeSelection(found.select) })),
    );
  announce(`${label(telling[0]?.name ?? '')} ${telling[0]?.top[0]?.value} differs most`);
  return fill(
    body,
    head,
    make(
      'div',
      { class: 'scroll' },
      table(
        'differs',
        [
          ['Field', 'field-cell'],
          ['Value', 'value-cell'],
          ['selected', 'n share-cell act'],
          ['rest', 'n share-cell'],
          ['', 'pair'],
          ['', 'acts'],
        ],
        telling.slice(0, SHOWN).flatMap((field) => group(field, found) ?? []),
      ),
    ),
    make(
      'p',
      { class: 'others second' },
      spread.length > 0 && `Different on nearly every span: ${names(spread)}. `,
      made.length > 0 && `Not compared: ${names(made)}, which defined the selection.`,
    ),
  );
}

/** Where else one can go. @param {string} text @param {Record<string, string | null>} to */
const way = (text, to) =>
  make(
    'p',
    { class: 'row' },
    button(text, () => change(to)),
  );

/** @param {Found} found */
function noneSelected({ select, perKind }) {
  if (select.kind === 'failed') return notice('None of them failed', way('Explain the slowest 5 %', { select: 'slowest' }));
  if (perKind) return notice('None is slow for its operation', way('Explain the slowest overall', { kind: 'all' }));
  return notice('None of them is in the selection', way('Clear the selection', { select: null, only: null }));
}

/** @param {Field[]} fields */
const names = (fields) => fields.map((field) => label(field.name)).join(', ');

/** @param {Selection} select @param {boolean} perKind */
function nameOf(select, perKind) {
  const slow = perKind ? ', slow for their operation' : '';
  return { failed: `failed${slow}`, slowest: `slowest${slow}`, area: `selected${slow}` }[select.kind];
}

/** @param {Found} found */
function kindSwitch(found) {
  return make(
    'button',
    {
      type: 'button',
      class: 'quiet small',
      role: 'switch',
      'aria-checked': String(found.perKind),
      title: 'A span counts as slow if it is above the 95th percentile of its own operation',
      onclick: () => change({ kind: found.perKind ? 'all' : 'own' }),
    },
    make('span', { class: 'box' }, found.perKind && icon('check')),
    'Slow for its operation',
  );
}

/** How many of a field's first values share the selection, if a few do; else one. @param {Field} field @param {Found} found */
function sharing(field, found) {
  const some = field.top.slice(0, TOGETHER).filter((value) => value.difference > 0);
  let [selected, rest] = [0, 0];
  const last = some.findIndex((value) => {
    selected += value.selected / found.selected;
    rest += value.rest / Math.max(found.rest, 1);
    return selected > 0.9 && rest < 0.5;
  });
  return Math.max(last, 0) + 1;
}

/** The values that differ most; a click shows the others. @param {Field} field @param {Found} found */
function group(field, found) {
  const [first, ...others] = field.top;
  if (!first) return null;
  const rows = others.map((value) => row(field, value, found, null));
  const more = rows.slice(sharing(field, found) - 1);
  for (const one of more) one.hidden = true;
  const toggle = more.length
    ? make(
        'button',
        {
          type: 'button',
          class: 'over',
          'aria-expanded': 'false',
          onclick: () => {
            const open = toggle?.getAttribute('aria-expanded') !== 'true';
            toggle?.setAttribute('aria-expanded', String(open));
            for (const one of more) one.hidden = !open;
          },
        },
        icon('right'),
        make('span', {}, label(field.name)),
      )
    : make('span', { class: 'lonely' }, label(field.name));
  return make('tbody', { class: isEffect(field, found.select) ? 'effect' : '' }, row(field, first, found, toggle), rows);
}

/** @param {Field} field @param {Field['top'][number]} value @param {Found} found @param {HTMLElement | null} name */
function row(field, value, found, name) {
  const [selected, rest] = [value.selected / found.selected, value.rest / Math.max(found.rest, 1)];
  const condition = { field: field.name, comparison: /** @type {const} */ ('='), value: value.value, not: false };
  const bar = (/** @type {number} */ part) => make('i', { style: { width: `${part * 100}%` } });
  const strong = selected - rest > 0.2;
  const select = found.select.kind;
  return make(
    'tr',
    {},
    make('td', { class: 'field-cell second cut' }, name),
    make('td', { class: 'value-cell cut', title: value.value }, make(strong ? 'b' : 'span', {}, shownValue(field.name, value.value))),
    make('td', { class: 'n' }, make(strong ? 'b' : 'span', {}, share(selected))),
    make('td', { class: 'n second' }, share(rest)),
    make('td', { class: 'pair' }, bar(selected), bar(rest)),
    make(
      'td',
      { class: 'acts' },
      button('Include', () => addCondition(condition), ''),
      button('Exclude', () => addCondition({ ...condition, not: true }), ''),
      button('Traces', () => change({ tab: 'traces', only: write(condition), select: select === 'area' ? get('select') : select }), ''),
    ),
  );
}
