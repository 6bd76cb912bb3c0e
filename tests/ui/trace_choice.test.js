// What is shown first: rows, matches, and the spans to blame.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { criticalPath, onPath } from '../../vtselect/ui/trace/critical.js';
import { findText, isFilter, nextOf } from '../../vtselect/ui/trace/find.js';
import { groupsOf } from '../../vtselect/ui/trace/groups.js';
import { nameOf, operation } from '../../vtselect/ui/trace/outline.js';
import { changeLevel, openAtFirst, reveal, rowsOf, withAncestors } from '../../vtselect/ui/trace/rows.js';
import { mainRoot, treeOf } from '../../vtselect/ui/trace/tree.js';
import { unusual } from '../../vtselect/ui/trace/unusual.js';
import { at, made, repeat } from './trace_made.js';

/** @typedef {import('../../vtselect/ui/trace/types.js').Trace} Trace */
/** @typedef {import('./trace_made.js').Made} Made */

/** @param {Trace} trace @param {Partial<import('../../vtselect/ui/trace/rows.js').Shown>} [change] */
function view(trace, change = {}) {
  const tree = treeOf(trace);
  const repeated = groupsOf(trace, tree);
  const open = openAtFirst(trace, tree, repeated, onPath(trace, criticalPath(trace, tree, mainRoot(trace, tree))));
  const shown = { open, keep: null, hidden: new Uint8Array(trace.services.length), root: -1, ...change };
  const rows = () => {
    const found = rowsOf(trace, tree, repeated, shown);
    return [...found.id].map((row) => {
      const members = repeated.groups[row - trace.count]?.members;
      return `${found.depth[row]} ${nameOf(trace, members?.[0] ?? row)}${members ? ` ×${members.length}` : ''}`;
    });
  };
  return { tree, repeated, shown, rows, found: () => rowsOf(trace, tree, repeated, shown) };
}

const shop = () => made(['shop root', 0, 100, ['cart get', 5, 90, ...repeat('price read', 6, 10, 10)], ['shop draw', 92, 99]]);

test('repeated calls are one row that opens in place', () => {
  const trace = shop();
  const seen = view(trace);
  assert.deepEqual(seen.rows(), ['0 root', '1 get', '2 read ×6', '1 draw']);
  reveal(trace, seen.repeated, seen.shown.open, at(trace, 'read'));
  assert.equal(seen.rows().filter((row) => row === '3 read').length, 6);
});

test('children of a hidden service move up', () => {
  const trace = shop();
  const hidden = new Uint8Array(trace.services.length);
  hidden[trace.services.indexOf('cart')] = 1;
  assert.deepEqual(view(trace, { hidden }).rows(), ['0 root', '1 read ×6', '1 draw']);
});

test('only matches keeps their ancestors, and a subtree stands alone', () => {
  const trace = shop();
  assert.deepEqual(view(trace, { keep: withAncestors(trace, (span) => nameOf(trace, span) === 'draw') }).rows(), ['0 root', '1 draw']);
  assert.deepEqual(view(trace, { root: at(trace, 'get') }).rows(), ['0 get', '1 read ×6']);
});

test('a large trace opens the ways to failures and the critical path', () => {
  /** @type {Made[]} */
  const wide = Array.from({ length: 200 }, (_, n) => [
    `s part${n}`,
    n,
    n + 1,
    ['s deep', n, n + 0.6, ['s deeper', n, n + 0.3, [n === 7 ? 's bad !' : 's fine', n, n + 0.1]]],
  ]);
  const trace = made(['s root', 0, 300, ...wide, ['s slow', 250, 299, ['s slower', 251, 298]]]);
  const rows = view(trace).rows();
  assert.ok(rows.includes('4 bad') && rows.includes('2 slower'), 'both ways are open');
  assert.ok(trace.count > 800);
});

test('one level less, one more', () => {
  const trace = made(['s a', 0, 9, ['s b', 0, 8, ['s c', 0, 7]]]);
  const seen = view(trace);
  const step = (/** @type {-1 | 1} */ change) => changeLevel(trace, seen.tree, seen.shown.open, seen.found(), change);
  step(-1);
  assert.deepEqual(seen.rows(), ['0 a', '1 b']);
  step(-1);
  assert.deepEqual(seen.rows(), ['0 a']);
  step(1);
  assert.deepEqual(seen.rows(), ['0 a', '1 b']);
});

test('find takes words in any order, and knows a filter', () => {
  const trace = shop();
  assert.deepEqual([...findText(trace, 'GET cart')], [at(trace, 'get')]);
  assert.equal(findText(trace, 'price').length, 6);
  assert.equal(findText(trace, '  ').length, 0);
  assert.deepEqual(['status_code:=2', '"span_attr:a":=b', '{name="x"}', 'GET /cart', 'select a', 'https://x/y'].map(isFilter), [
    true,
    true,
    true,
    false,
    false,
    false,
  ]);
  assert.deepEqual([nextOf([2, 5], 2, 1), nextOf([2, 5], 5, 1), nextOf([2, 5], 2, -1), nextOf([], 0, 1)], [1, 0, 1, -1]);
});

/** Names of the causes. @param {Trace} trace @param {Record<string, number>} usual Milliseconds by name */
function blamed(trace, usual) {
  const tree = treeOf(trace);
  const root = mainRoot(trace, tree);
  const medians = new Map();
  for (let span = 0; span < trace.count; span++) {
    const median = usual[nameOf(trace, span)];
    if (median !== undefined) medians.set(operation(trace, span), { calls: 100, median: median * 1e6 });
  }
  const on = onPath(trace, criticalPath(trace, tree, root));
  return unusual(trace, tree, { root, on, groups: groupsOf(trace, tree).groups, usual: medians }).map(
    (cause) =>
      `${nameOf(trace, cause.span)}${cause.group ? ` ×${cause.group.members.length}` : ''}${cause.usual ? ' slow' : ''}${cause.failed ? ' failed' : ''}`,
  );
}

test('blame goes down to the span that is slower than usual, past what is not known', () => {
  const trace = made([
    'shop root',
    0,
    2000,
    ['cart get', 10, 1990, ['orders new', 20, 1950, ['db select', 30, 1930]], ['db other', 1955, 1985]],
  ]);
  assert.deepEqual(blamed(trace, { root: 100, get: 90, select: 12, other: 20 }), ['select slow']);
  assert.deepEqual(blamed(trace, { root: 1900, get: 1900, select: 1850, other: 20 }), []);
  assert.deepEqual(blamed(trace, {}), []);
});

test('a span that is slow by itself is named, not its children', () => {
  const trace = made(['shop root', 0, 2000, ['cart get', 10, 1990, ['db select', 30, 40]]]);
  assert.deepEqual(blamed(trace, { root: 100, get: 90, select: 12 }), ['get slow']);
});

test('repeated calls are blamed in place of their parent', () => {
  const trace = made(['shop root', 0, 400, ['cart get', 0, 390, ...repeat('price read', 132, 10, 2.5)]]);
  assert.deepEqual(blamed(trace, { root: 50, get: 40, read: 2.5 }), ['read ×132']);
});

test('the failure that came up to the root is named, and one span only once', () => {
  const trace = made([
    'shop root !',
    0,
    100,
    ['cart get !', 0, 90, ['db select !', 10, 85]],
    ['s retry', 0, 9, ['s a', 0, 8, ['s b', 0, 7, ['s swallowed !', 1, 2]]]],
  ]);
  assert.deepEqual(blamed(trace, {}), ['select failed']);
  assert.deepEqual(blamed(trace, { root: 10, get: 9, select: 2 }), ['select slow failed']);
});
