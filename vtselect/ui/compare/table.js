// The steps of both sides: those that differ most, or all as a tree.

import { link } from '../shared/address.js';
import { icon, make } from '../shared/dom.js';
import { count, counted, duration } from '../shared/format.js';
import { numeric, table } from '../shared/table.js';

/** @typedef {import('./types.js').Step} Step */
/** @typedef {import('./types.js').Side} Side */
/** @typedef {import('./types.js').How & { tree: boolean }} How */
/** @typedef {{ open: boolean, depth: number, has: boolean, toggle: () => void }} Fold `has`: whether there are steps below it */

const MOST = 200;
/** In the tree, a way is open if something below it makes this part of the largest difference. */
const OPEN = 0.05;
/** Less than this part of the largest difference is none. */
const EQUAL = 0.001;

/** @param {Step[]} steps @param {'time' | 'own'} time */
const largest = (steps, time) => steps.reduce((most, step) => Math.max(most, Math.abs(step.a[time] - step.b[time])), 1);

/** @param {import('./types.js').Comparison} found @param {How} how */
export function stepTable({ steps: all, by_difference: order }, how) {
  const time = how.tree ? 'time' : 'own';
  const most = largest(all, time);
  const body = make('tbody', {});
  if (how.tree) unfold(body, all, most, how);
  else {
    const differ = order
      .flatMap((at) => all[at] ?? [])
      .filter((step) => step.a.calls !== step.b.calls || Math.abs(step.a.own - step.b.own) >= most * EQUAL);
    body.append(...differ.slice(0, MOST).map((step) => line(step, how, most)));
    const rest = all.length - Math.min(differ.length, MOST);
    if (rest > 0)
      body.append(
        make('tr', {}, make('td', { colspan: '6', class: 'second small' }, `${counted(rest, 'more step')} with no significant difference`)),
      );
  }
  const bars = how.tree ? 'total time of each step' : 'self time of each step';
  return table('steps', ['Step', ...numeric(how.names.a, how.names.b, 'Difference'), [bars, 'wide'], ['Calls', 'n calls']], [body]);
}

/** @param {HTMLElement} body @param {Step[]} all @param {number} most @param {How} how */
function unfold(body, all, most, how) {
  /** Places of steps. @type {Set<number>} */
  const open = new Set();
  const own = largest(all, 'own');
  for (const step of all) {
    const alike = step.a.calls > 0 === step.b.calls > 0 && Math.abs(step.a.own - step.b.own) < own * OPEN;
    if (alike) continue;
    for (let up = step.parent; up !== null && !open.has(up); up = all[up]?.parent ?? null) open.add(up);
  }
  const draw = () => {
    /** Of the steps that have a row. @type {Map<number, number>} */
    const depths = new Map();
    body.replaceChildren();
    all.forEach((step, at) => {
      const above = step.parent === null ? -1 : open.has(step.parent) ? depths.get(step.parent) : undefined;
      if (above === undefined) return;
      const row = depths.size;
      depths.set(at, above + 1);
      const toggle = () => {
        if (!open.delete(at)) open.add(at);
        draw();
        body.children[row]?.querySelector('button')?.focus();
      };
      body.append(line(step, how, most, { open: open.has(at), depth: above + 1, has: all[at + 1]?.parent === at, toggle }));
    });
  };
  draw();
}

/** @param {Step} step @param {How} how @param {number} most @param {Fold} [fold] */
function line(step, how, most, fold) {
  const time = how.tree ? 'time' : 'own';
  const more = step.a[time] - step.b[time];
  const only =
    step.b.calls === 0 ? `+ only in ${how.names.a.toLowerCase()}` : step.a.calls === 0 ? `− not in ${how.names.a.toLowerCase()}` : '';
  const part = (Math.abs(more) / most) * 50;
  return make(
    'tr',
    { class: `s${how.colours.get(step.service) ?? 0}` },
    make(
      'td',
      { class: 'step-name', style: fold ? { 'padding-left': `${16 + Math.min(fold.depth, 16) * 14}px` } : {} },
      fold && folder(step, fold),
      make('span', { class: 'mark' }),
      make('span', { class: 'second' }, step.service),
      ' ',
      step.name,
      step.wait && make('span', { class: 'second' }, ', waiting in a queue'),
      only && [' ', make('span', { class: 'step-only' }, only)],
    ),
    make('td', { class: 'n' }, example(step.a, time)),
    make('td', { class: 'n' }, example(step.b, time)),
    make(
      'td',
      { class: `n${more > 0 && part > 5 ? ' warning' : ''}` },
      more === 0 ? '–' : `${more > 0 ? '+' : '−'} ${duration(Math.abs(more))}`,
    ),
    make(
      'td',
      { class: 'wide' },
      make('i', { class: more > 0 ? 'slower' : 'faster', style: { [more > 0 ? 'left' : 'right']: '50%', width: `${part}%` } }),
    ),
    step.a.calls === step.b.calls
      ? make('td', { class: 'n calls second' }, count(step.a.calls))
      : make('td', { class: 'n calls' }, `${count(step.a.calls)} / ${count(step.b.calls)}`),
  );
}

/** @param {Step} step @param {Fold} fold */
function folder(step, { open, has, toggle }) {
  const what = {
    type: 'button',
    class: 'step-fold',
    'aria-expanded': has ? String(open) : null,
    'aria-label': `Steps below ${step.name}`,
    disabled: !has,
  };
  return make('button', { ...what, onclick: toggle }, has && icon(open ? 'down' : 'right'));
}

/** A time that leads to its longest span. @param {Side} side @param {'time' | 'own'} time */
function example(side, time) {
  if (side.calls === 0) return '–';
  return make('a', { href: link(`trace/${side.trace}`, { span: side.span }) }, duration(side[time]));
}
