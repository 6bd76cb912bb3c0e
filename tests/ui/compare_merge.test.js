// One tree of two traces, and of many.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { byDifference, flat, merge } from '../../vtselect/ui/compare/merge.js';
import { selfTimes } from '../../vtselect/ui/trace/critical.js';
import { treeOf } from '../../vtselect/ui/trace/tree.js';
import { made, repeat } from './trace_made.js';

/** @param {import('./trace_made.js').Made[]} roots */
function read(...roots) {
  const trace = made(...roots);
  const tree = treeOf(trace);
  return { trace, tree, self: selfTimes(trace, tree) };
}

test('steps match by operation under the same parent, and repeated ones count together', () => {
  const one = read(['shop root', 0, 100, ...repeat('cart get', 3, 0, 10), ['db select', 40, 90]]);
  const other = read(['shop root', 0, 50, ['cart get', 0, 10], ['mail send', 20, 30]]);
  const steps = merge([one], [other]);
  assert.deepEqual(
    flat(steps).map(({ name, depth, a, b }) => [name, depth, a.calls, b.calls, a.time / 1e6, b.time / 1e6]),
    [
      ['root', 0, 1, 1, 100, 50],
      ['get', 1, 3, 1, 30, 10],
      ['select', 1, 1, 0, 50, 0],
      ['send', 1, 0, 1, 0, 10],
    ],
  );
  assert.equal(byDifference(steps)[0]?.name, 'select');
});

test('of many traces the middle counts', () => {
  const usual = [10, 12, 500].map((end) => read(['shop root', 0, end + 1, ['db select', 0, end]]));
  const rare = read(['shop root', 0, 13, ['db select', 0, 12], ['mail send', 0, 1]]);
  const steps = flat(merge([read(['shop root', 0, 100, ['db select', 0, 90]])], [...usual, rare]));
  assert.deepEqual(
    steps.map(({ name, b }) => [name, b.calls, b.time / 1e6]),
    [
      ['root', 1, 13],
      ['select', 1, 12],
    ],
  );
});
