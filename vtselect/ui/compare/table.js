// The steps of both traces: a list of the largest differences, or the whole tree.

import { pageUrl } from '../shared/address.js';
import { icon, make } from '../shared/dom.js';
import { count, pluralize, duration } from '../shared/format.js';
import { button } from '../shared/notice.js';
import { numericColumns, table } from '../shared/table.js';

/** @typedef {import('./types.js').Step} Step */
/** @typedef {import('./types.js').StepStats} StepStats */
/** @typedef {import('./types.js').CompareOptions & { tree: boolean }} TableOptions */
/** @typedef {{ open: boolean, depth: number, has: boolean, toggle: () => void }} FoldState `has`: true if the step has children */

const ROWS_PER_PAGE = 1000;
/** In the tree, a path starts expanded if a descendant accounts for this fraction of the largest difference. */
const EXPAND_THRESHOLD = 0.05;
/** A difference is significant from this fraction of the largest one. */
const EQUAL_THRESHOLD = 0.001;
/** So is a difference of at least this many nanoseconds that doubles or halves the time of a step. */
const MIN_DOUBLING = 1e6;

/** @param {Step} step */
const hasFailures = (step) => step.a.failed > 0 || step.b.failed > 0;

/** @param {Step} step @param {number} largest The largest difference of any step */
function isSignificant({ a, b }, largest) {
  const difference = Math.abs(a.own - b.own);
  return a.calls !== b.calls || difference >= largest * EQUAL_THRESHOLD || difference >= Math.max(MIN_DOUBLING, Math.min(a.own, b.own));
}

/** @param {Step[]} steps @param {'time' | 'own'} time */
const largestDifference = (steps, time) => steps.reduce((max, step) => Math.max(max, Math.abs(step.a[time] - step.b[time])), 1);

/** @param {import('./types.js').Comparison} found @param {TableOptions} options */
export function stepTable({ steps: all, by_difference: order }, options) {
  const time = options.tree ? 'time' : 'own';
  const max = largestDifference(all, time);
  const body = make('tbody', {});
  if (options.tree) renderTree(body, all, max, options);
  else {
    const failsDifferently = (/** @type {Step} */ step) => Number(step.a.failed !== step.b.failed);
    const listed = order
      .flatMap((index) => all[index] ?? [])
      .filter((step) => hasFailures(step) || isSignificant(step, max))
      .sort((a, b) => failsDifferently(b) - failsDifferently(a));
    renderList(body, listed, all.length - listed.length, (step) => stepRow(step, options, max));
  }
  const bars = options.tree ? 'total time of each step' : 'self time of each step';
  return table(
    'steps',
    ['Step', ...numericColumns(options.names.a, options.names.b, 'Difference'), [bars, 'wide'], ['Calls', 'n calls']],
    [body],
  );
}

/** @param {HTMLElement} body @param {Step[]} steps @param {number} similarCount @param {(step: Step) => HTMLElement} toRow */
function renderList(body, steps, similarCount, toRow) {
  const rest = steps.slice(ROWS_PER_PAGE);
  const footer = make('tr', {});
  const showMore = () => {
    footer.remove();
    renderList(body, rest, similarCount, toRow);
  };
  const content =
    rest.length > 0
      ? [`${pluralize(rest.length, 'more step')} with differences or failures. `, button('Show more', showMore, 'act')]
      : `${pluralize(similarCount, 'more step')} with no significant difference`;
  footer.append(make('td', { colspan: '6', class: 'second small' }, content));
  body.append(...steps.slice(0, ROWS_PER_PAGE).map(toRow));
  if (rest.length > 0 || similarCount > 0) body.append(footer);
}

/** @param {HTMLElement} body @param {Step[]} all @param {number} max @param {TableOptions} options */
function renderTree(body, all, max, options) {
  /** Indexes of the expanded steps. @type {Set<number>} */
  const open = new Set();
  const maxSelfDifference = largestDifference(all, 'own');
  for (const step of all) {
    const isSimilar = step.a.calls > 0 === step.b.calls > 0 && Math.abs(step.a.own - step.b.own) < maxSelfDifference * EXPAND_THRESHOLD;
    if (isSimilar && !hasFailures(step)) continue;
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
      failureLink(step.a, options.names.a),
      failureLink(step.b, options.names.b),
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

/** A link to a failed call of the step, if it has one. @param {StepStats} side @param {string} name */
function failureLink(side, name) {
  if (side.failed === 0) return null;
  const href = pageUrl(`trace/${side.failed_trace}`, { span: side.failed_span });
  return make('a', { class: 'step-failed', href }, `${count(side.failed)} failed in ${name.toLowerCase()}`);
}
