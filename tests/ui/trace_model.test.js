// Outline, tree, critical path, self time and repeated calls.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { criticalPath, onPath, selfTimes } from '../../vtselect/ui/trace/critical.js';
import { groupsOf } from '../../vtselect/ui/trace/groups.js';
import { joined } from '../../vtselect/ui/trace/join.js';
import { Model } from '../../vtselect/ui/trace/model.js';
import { LOST, nameOf, readOutline, serviceOf } from '../../vtselect/ui/trace/outline.js';
import { mainRoot, treeOf } from '../../vtselect/ui/trace/tree.js';
import { View } from '../../vtselect/ui/trace/view.js';
import { at, made, outline, repeat } from './trace_made.js';

/** Milliseconds by name, without those that have none. @param {import('../../vtselect/ui/trace/types.js').Trace} trace @param {Float64Array} values */
function times(trace, values) {
  /** @type {Record<string, number>} */
  const found = {};
  for (let span = 0; span < trace.count; span++) {
    const time = (values[span] ?? 0) / 1e6;
    if (time) found[nameOf(trace, span)] = (found[nameOf(trace, span)] ?? 0) + time;
  }
  return found;
}

test('a tree has each span before its children, and counts what is below', () => {
  const trace = made(['shop a', 0, 100, ['shop b', 10, 50, ['db c !', 20, 30]], ['shop d', 60, 90]]);
  const tree = treeOf(trace);
  assert.deepEqual(
    [...tree.order].map((span) => nameOf(trace, span)),
    ['a', 'b', 'c', 'd'],
  );
  assert.deepEqual([tree.below[at(trace, 'a')], tree.failedBelow[at(trace, 'a')], tree.depth[at(trace, 'c')]], [3, 1, 2]);
});

test('spans that are each other’s ancestors are shown once', () => {
  const wrong = outline(['s a', 0, 9], ['s b', 1, 8], ['s c', 2, 7], ['s d', 3, 4]);
  wrong.spans.parent = [1, 2, 0, 3];
  const trace = readOutline(wrong);
  const tree = treeOf(trace);
  assert.equal(new Set(tree.order).size, 4);
  assert.equal([...trace.parent].filter((up) => up === LOST).length, 2);
});

test('the critical path goes backwards into the child that ended last', () => {
  const trace = made(['s root', 0, 100, ['s early', 10, 40], ['s beside', 20, 55], ['s late', 50, 90, ['s inner', 60, 80]]]);
  const path = criticalPath(trace, treeOf(trace), 0);
  // `beside` still ran when `late` began: nothing waited for it there.
  assert.deepEqual(times(trace, path.time), { root: 30, early: 30, late: 20, inner: 20 });
  assert.equal(onPath(trace, path)[at(trace, 'beside')], 0);
});

test('parts of the critical path are found for a span, and for all below it', () => {
  const model = new Model(made(['s root', 0, 100, ['s early', 10, 40, ['s inner', 15, 20]], ['s late', 50, 90]]));
  /** @param {string} name @param {boolean} whole */
  const parts = (name, whole) => {
    /** @type {string[]} */
    const found = [];
    model.criticalParts(at(model.trace, name), whole, (from, to) => found.push(`${from / 1e6}-${to / 1e6}`));
    return found;
  };
  assert.deepEqual(parts('root', false), ['0-10', '40-50', '90-100']);
  assert.deepEqual(parts('early', false), ['10-15', '20-40']);
  assert.deepEqual(parts('early', true), ['10-15', '20-40', '15-20']);
});

test('children are cut to their parent’s time, and consumers do not block', () => {
  const trace = made(['s root', 10, 100, ['s before', 0, 20], ['s send >', 50, 60, ['s receive <', 55, 99]], ['s after', 90, 130]]);
  const path = criticalPath(trace, treeOf(trace), at(trace, 'root'));
  assert.deepEqual(times(trace, path.time), { root: 60, before: 10, send: 10, after: 10 });
});

test('self time is what no child covers', () => {
  const trace = made(['s root', 0, 100, ['s a', 10, 50], ['s b', 30, 60], ['s c', 90, 130], ['s later', 150, 190]]);
  assert.deepEqual(times(trace, selfTimes(trace, treeOf(trace))), { root: 40, a: 40, b: 30, c: 40, later: 40 });
});

test('five calls of one operation under one parent are a group', () => {
  const trace = made(['s root', 0, 100, ...repeat('s get', 6, 0, 10), ...repeat('s put', 4, 60, 5)]);
  const { groups, of } = groupsOf(trace, treeOf(trace));
  assert.equal(groups.length, 1);
  assert.deepEqual([groups[0].members.length, groups[0].total, groups[0].inTurn], [6, 60e6, true]);
  assert.deepEqual([of[at(trace, 'get')], of[at(trace, 'put')]], [0, -1]);
  /** @type {import('./trace_made.js').Made[]} */
  const calls = Array.from({ length: 6 }, () => ['s get', 0, 50]);
  const beside = made(['s root', 0, 100, ...calls]);
  assert.equal(groupsOf(beside, treeOf(beside)).groups[0].inTurn, false);
});

test('the main root is whole before it is long', () => {
  const trace = made(['s lost ?', 0, 500], ['s root', 10, 20], ['s other', 10, 60]);
  assert.equal(nameOf(trace, mainRoot(trace, treeOf(trace))), 'other');
});

test('a newer state of a trace keeps the selected row, also one of repeated calls', () => {
  const calls = repeat('price read', 6, 10, 10);
  const view = new View(new Model(made(['shop root', 0, 100, ...calls])));
  view.selectRow(view.model.trace.count);
  view.renew(new Model(made(['shop root', 0, 100, ...calls, ['cart came later', 5, 6]])));
  assert.deepEqual([view.group(view.row)?.members.length, nameOf(view.model.trace, view.selected)], [6, 'read']);
  view.select(at(view.model.trace, 'came later'));
  view.renew(view.model);
  assert.equal(view.row, view.selected);
});

test('a newer state of a trace keeps the selected end of a call, also where both have the same id', () => {
  const call = () => {
    const trace = made(['shop ask >', 0, 10, ['cart answer', 1, 9]]);
    trace.id[1] = trace.id[0] ?? '';
    return new Model(trace);
  };
  const view = new View(call());
  for (const end of [0, 1]) {
    view.select(end);
    view.renew(call());
    assert.equal(view.selected, end);
  }
});

test('another trace lies below the span that names it, at its own time', () => {
  const trace = made(['shop send', 0, 10]);
  const other = { ...made(['mail receive', 0, 5, ['mail render', 1, 2]]), origin: trace.origin - 20_000_000n, traceId: 'ff' };
  const both = joined(trace, other, trace.id[0]);
  const tree = treeOf(both);
  assert.deepEqual(
    [...tree.order].map((span) => `${serviceOf(both, span)} ${nameOf(both, span)} ${both.start[span] / 1e6}`),
    ['shop send 20', 'mail receive 0', 'mail render 1'],
  );
  assert.deepEqual([...both.of], [0, 1, 1]);
  assert.deepEqual(times(both, selfTimes(both, tree)), { send: 10, receive: 4, render: 1 });
});
