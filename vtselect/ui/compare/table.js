// The steps of both traces: a list of the largest differences, or the whole tree.

import { pageUrl } from '../shared/address.js';
import { icon, make } from '../shared/dom.js';
import { count, pluralize, duration } from '../shared/format.js';
import { numericColumns, table } from '../shared/table.js';

/** @typedef {import('./types.js').Step} Step */
/** @typedef {import('./types.js').StepStats} StepStats */
/** @typedef {import('./types.js').CompareOptions & { tree: boolean }} TableOptions */
/** @typedef {{ open: boolean, depth: number, has: boolean, toggle: () => void }} FoldState `has`: true if the step has children */

const MAX_ROWS = 200;
/** In the tree, a path starts expanded if a descendant accounts for this fraction of the largest difference. */
const EXPAND_THRESHOLD = 0.05;
/** Differences below this fraction of the largest one are ignored. */
const EQUAL_THRESHOLD = 0.001;

/** @param {Step[]} steps @param {'time' | 'own'} time */
const largestDifference = (steps, time) => steps.reduce((max, step) => Math.max(max, Math.abs(step.a[time] - step.b[time])), 1);

/** @param {import('./types.js').Comparison} found @param {TableOptions} options */
export function stepTable({ steps: all, by_difference: order }, options) {
  const time = options.tree ? 'time' : 'own';
  const max = largestDifference(all, time);
  const body = make('tbody', {});
  if (options.tree) renderTree(body, all, max, options);
  else {
    const differing = order
      .flatMap((index) => all[index] ?? [])
      .filter((step) => step.a.calls !== step.b.calls || Math.abs(step.a.own - step.b.own) >= max * EQUAL_THRESHOLD);
    body.append(...differing.slice(0, MAX_ROWS).map((step) => stepRow(step, options, max)));
    const rest = all.length - Math.min(differing.length, MAX_ROWS);
    if (rest > 0)
      body.append(
        make(
          'tr',
          {},
          make('td', { colspan: '6', class: 'second small' }, `${pluralize(rest, 'more step')} with no significant difference`),
        ),
      );
  }
  const bars = options.tree ? 'total time of each step' : 'self time of each step';
  return table(
    'steps',
    ['Step', ...numericColumns(options.names.a, options.names.b, 'Difference'), [bars, 'wide'], ['Calls', 'n calls']],
    [body],
  );
}

/** @param {HTMLElement} body @param {Step[]} all @param {number} max @param {TableOptions} options */
function renderTree(body, all, max, options) {
  /** Indexes of the expanded steps. @type {Set<number>} */
  const open = new Set();
  const maxSelfDifference = largestDifference(all, 'own');
  for (const step of all) {
    const isSimilar = step.a.calls > 0 === step.b.calls > 0 && Math.abs(step.a.own - step.b.own) < maxSelfDifference * EXPAND_THRESHOLD;
    if (isSimilar) continue;
    for (let parent = step.parent; parent !== null && !open.has(parent); parent = all[parent]?.parent ?? null) open.add(parent);
  }
  const draw = () => {
    /** Depth of each visible step. @type {Map<number, number>} */
    const depths = new Map();
    body.replaceChildren();
    all.forEach((step, index) => {
      const parentDepth = step.parent === null ? -1 : open.has(step.parent) ? depths.get(step.parent) : undefined;
      if (parentDepth === undefined) return;
      const row = depths.size;
      depths.set(index, parentDepth + 1);
      const toggle = () => {
        if (!open.delete(index)) open.add(index);
        draw();
        body.children[row]?.querySelector('button')?.focus();
      };
      body.append(
        stepRow(step, options, max, { open: open.has(index), depth: parentDepth + 1, has: all[index + 1]?.parent === index, toggle }),
      );
    });
  };
  draw();
}

/** @param {Step} step @param {TableOptions} options @param {number} max @param {FoldState} [fold] */
function stepRow(step, options, max, fold) {
  const time = options.tree ? 'time' : 'own';
  const difference = step.a[time] - step.b[time];
  const onlyLabel =
    step.b.calls === 0
      ? `+ only in ${options.names.a.toLowerCase()}`
      : step.a.calls === 0
        ? `− not in ${options.names.a.toLowerCase()}`
        : '';
  const barPercent = (Math.abs(difference) / max) * 50;
  return make(
    'tr',
    { class: `s${options.colors.get(step.service) ?? 0}` },
    make(
      'td',
      { class: 'step-name', style: fold ? { 'padding-left': `${16 + Math.min(fold.depth, 16) * 14}px` } : {} },
      fold && foldButton(step, fold),
      make('span', { class: 'mark' }),
      make('span', { class: 'second' }, step.service),
      ' ',
      step.name,
      step.wait && make('span', { class: 'second' }, ', waiting in a queue'),
      onlyLabel && [' ', make('span', { class: 'step-only' }, onlyLabel)],
    ),
    make('td', { class: 'n' }, exampleLink(step.a, time)),
    make('td', { class: 'n' }, exampleLink(step.b, time)),
    make(
      'td',
      { class: `n${difference > 0 && barPercent > 5 ? ' warning' : ''}` },
      difference === 0 ? '–' : `${difference > 0 ? '+' : '−'} ${duration(Math.abs(difference))}`,
    ),
    make(
      'td',
      { class: 'wide' },
      make('i', {
        class: difference > 0 ? 'slower' : 'faster',
        style: { [difference > 0 ? 'left' : 'right']: '50%', width: `${barPercent}%` },
      }),
    ),
    step.a.calls === step.b.calls
      ? make('td', { class: 'n calls second' }, count(step.a.calls))
      : make('td', { class: 'n calls' }, `${count(step.a.calls)} / ${count(step.b.calls)}`),
  );
}

/** @param {Step} step @param {FoldState} fold */
function foldButton(step, { open, has, toggle }) {
  const props = {
    type: 'button',
    class: 'step-fold',
    'aria-expanded': has ? String(open) : null,
    'aria-label': `Steps below ${step.name}`,
    disabled: !has,
  };
  return make('button', { ...props, onclick: toggle }, has && icon(open ? 'down' : 'right'));
}

/** A duration that links to the longest span of the step. @param {StepStats} side @param {'time' | 'own'} time */
function exampleLink(side, time) {
  if (side.calls === 0) return '–';
  return make('a', { href: pageUrl(`trace/${side.trace}`, { span: side.span }) }, duration(side[time]));
}
