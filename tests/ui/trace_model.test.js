// A trace as views need it: its tree, where its critical path is drawn, and what stays when it changes.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { joinTraces } from '../../vtselect/ui/trace/join.js';
import { TraceModel } from '../../vtselect/ui/trace/model.js';
import { nameOf, serviceOf } from '../../vtselect/ui/trace/outline.js';
import { buildTree } from '../../vtselect/ui/trace/tree.js';
import { TraceView } from '../../vtselect/ui/trace/view.js';
import { at, made, repeat } from './trace_made.js';

test('a tree has each span before its children, and counts what is below', () => {
  const trace = made(['shop a', 0, 100, ['shop b', 10, 50, ['db c !', 20, 30]], ['shop d', 60, 90]]);
  const tree = buildTree(trace);
  assert.deepEqual(
    [...tree.order].map((span) => nameOf(trace, span)),
    ['a', 'b', 'c', 'd'],
  );
  assert.deepEqual([tree.below[at(trace, 'a')], tree.failedBelow[at(trace, 'a')], tree.depth[at(trace, 'c')]], [3, 1, 2]);
});

test('parts of the critical path are found for a span, and for all below it', () => {
  const model = new TraceModel(
    made(['s root =', 0, 100, ['s early =', 10, 40, ['s inner =', 15, 20]], ['s beside', 20, 60], ['s late =', 50, 130]]),
  );
  /** @param {string} name @param {boolean} whole */
  const parts = (name, whole) => {
    /** @type {string[]} */
    const found = [];
    model.criticalParts(at(model.trace, name), whole, (from, to) => found.push(`${from / 1e6}-${to / 1e6}`));
    return found;
  };
  assert.deepEqual(parts('root', false), ['0-10', '40-50']);
  assert.deepEqual([parts('late', false), parts('beside', true)], [['50-100'], []]);
  assert.deepEqual(parts('early', false), ['10-15', '20-40']);
  assert.deepEqual(parts('early', true), ['10-40']);
});

test('a newer state of a trace keeps the selected row, also one of repeated calls', () => {
  const calls = repeat('price read', 6, 10, 10);
  const view = new TraceView(new TraceModel(made(['shop root', 0, 100, ...calls])));
  view.selectRow(view.model.trace.count);
  view.updateModel(new TraceModel(made(['shop root', 0, 100, ...calls, ['cart came later', 5, 6]])));
  assert.deepEqual([view.group(view.row)?.members.length, nameOf(view.model.trace, view.selected)], [6, 'read']);
  view.select(at(view.model.trace, 'came later'));
  view.updateModel(view.model);
  assert.equal(view.row, view.selected);
});

test('a newer state of a trace keeps the selected end of a call, also where both have the same id', () => {
  const call = () => {
    const trace = made(['shop ask >', 0, 10, ['cart answer', 1, 9]]);
    trace.id[1] = trace.id[0] ?? '';
    return new TraceModel(trace);
  };
  const view = new TraceView(call());
  for (const end of [0, 1]) {
    view.select(end);
    view.updateModel(call());
    assert.equal(view.selected, end);
  }
});

test('another trace lies below the span that names it, at its own time', () => {
  const trace = made(['shop send', 0, 10]);
  const other = { ...made(['mail receive', 0, 5, ['mail render', 1, 2]]), origin: trace.origin - 20_000_000n, traceId: 'ff' };
  const both = joinTraces(trace, other, trace.id[0]);
  const tree = buildTree(both);
  assert.deepEqual(
    [...tree.order].map((span) => `${serviceOf(both, span)} ${nameOf(both, span)} ${both.start[span] / 1e6}`),
    ['shop send 20', 'mail receive 0', 'mail render 1'],
  );
  assert.deepEqual([...both.of], [0, 1, 1]);
});

test('the groups of another trace stay apart from the own ones', () => {
  const trace = made(['shop root', 0, 100, ...repeat('db read', 5, 0, 10)]);
  const both = joinTraces(trace, made(['mail root', 0, 100, ...repeat('db read', 6, 0, 10)]), trace.id[0]);
  assert.deepEqual(
    new TraceModel(both).repeated.groups.map(({ members }) => members.length),
    [5, 6],
  );
});
