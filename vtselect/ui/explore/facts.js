// The line of numbers above the charts, and the selections that need no drawing.

import { rows } from '../shared/api.js';
import { change } from '../shared/address.js';
import { make } from '../shared/dom.js';
import { count, duration, rate, readDuration, share } from '../shared/format.js';
import { popup } from '../shared/popup.js';
import { between, moment, readRange, seconds, times } from '../shared/time.js';
import { KINDS, writeSelection } from './question.js';

/** @typedef {import('./question.js').Question} Question */
/** @typedef {{ total: number, failed: number, p50: number, p95: number, partial: boolean }} Facts */

/** @param {Question} asked @param {AbortSignal} signal @returns {Promise<Facts>} */
export async function facts(asked, signal) {
  const query = `${asked.filter} | stats count() total, count() if (status_code:=2) failed, quantile(0.5, duration) p50, quantile(0.95, duration) p95`;
  const {
    rows: [row],
    partial,
  } = await rows(query, times(asked.range), { signal });
  return {
    total: Number(row?.total ?? 0),
    failed: Number(row?.failed ?? 0),
    p50: Number(row?.p50 ?? 0),
    p95: Number(row?.p95 ?? 0),
    partial,
  };
}

/** @param {Question} asked @param {Facts} found */
export function factsLine(asked, found) {
  const { one } = KINDS[asked.of];
  const many = asked.of === 'runs' ? 'requests and runs' : `${one}s`;
  const fact = (/** @type {string} */ value, /** @type {string} */ text) =>
    make('span', {}, make('b', {}, value), ' ', make('span', { class: 'second' }, text));
  const below = (/** @type {string} */ text, /** @type {number} */ value) =>
    make('span', {}, make('span', { class: 'second' }, text), ' ', make('b', {}, duration(value)));
  return [
    make('h1', {}, count(found.total), ' ', make('span', { class: 'second plain' }, found.total === 1 ? one : many)),
    fact(rate(found.total / seconds(asked.range)), 'per second'),
    make(
      'span',
      { class: found.failed ? 'failed' : 'second' },
      make('b', {}, share(found.total ? found.failed / found.total : 0)),
      ' failed',
    ),
    found.total > 0 && below('p50', found.p50),
    found.total > 0 && below('p95', found.p95),
  ];
}

/** @param {Question} asked */
export function selectLine(asked) {
  /** @param {'failed' | 'slowest'} kind @param {string} text */
  const link = (kind, text) => {
    const on = asked.select?.kind === kind;
    return make(
      'button',
      {
        type: 'button',
        class: 'explain',
        'aria-pressed': String(on),
        title: 'Shows what distinguishes these spans from the rest',
        onclick: () => change({ select: on ? null : kind, only: null, tab: on ? null : 'differs' }),
      },
      text,
    );
  };
  const typed = make(
    'button',
    {
      type: 'button',
      class: 'explain',
      'aria-pressed': String(asked.select?.kind === 'area'),
      title: 'Select by time and duration, or drag on the heatmap below',
    },
    'a range …',
  );
  return [
    make('span', { class: 'second' }, 'Explain'),
    link('failed', 'failed'),
    link('slowest', 'slowest 5 %'),
    popup(typed, (close) => [areaForm(asked, close)], 'Select by time and duration'),
  ];
}

/** What is drawn on the chart, typed. @param {Question} asked @param {() => void} close */
function areaForm(asked, close) {
  const area = asked.select?.kind === 'area' ? asked.select : null;
  const time = make('input', { 'aria-label': 'Time', value: between(area ?? asked.range).replace(/ (UTC|[+-]\d\d:\d\d)$/, '') });
  const least = make('input', { 'aria-label': 'Shortest', placeholder: '500ms', value: area?.least ? duration(area.least) : null });
  const most = make('input', {
    'aria-label': 'Longest',
    placeholder: 'any',
    value: area && area.most < Infinity ? duration(area.most) : null,
  });
  const error = make('p', { class: 'failed', role: 'alert' });
  const submit = (/** @type {Event} */ event) => {
    event.preventDefault();
    const when = readRange(time.value);
    const from = when && 'from' in when ? moment(when.from) : null;
    const to = when && 'to' in when ? moment(when.to) : null;
    const [low, high] = [least.value.trim() ? readDuration(least.value) : 0, most.value.trim() ? readDuration(most.value) : Infinity];
    if (from === null || to === null) error.textContent = 'Enter a time range such as 14:00 - 14:20';
    else if (!(low < high)) error.textContent = 'Enter durations such as 500ms and 2s, the shorter one first';
    else {
      close();
      change({ select: writeSelection({ kind: 'area', from, to, least: low, most: high }), only: null, tab: 'differs' });
    }
  };
  const row = (/** @type {string} */ text, /** @type {HTMLElement} */ field) =>
    make('label', {}, make('span', { class: 'second' }, text), make('span', { class: 'field' }, field));
  return make(
    'form',
    { class: 'area-form', onsubmit: submit },
    row('Time', time),
    row('Longer than', least),
    row('Shorter than', most),
    error,
    make('button', { class: 'button' }, 'Select'),
  );
}
