// Visible rows and search matches of a trace.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { locateSpans, nextMatchIndex } from '../../vtselect/ui/trace/find.js';
import { flameBoxes } from '../../vtselect/ui/trace/flame_boxes.js';
import { assignLanes } from '../../vtselect/ui/trace/lanes.js';
import { TraceModel } from '../../vtselect/ui/trace/model.js';
import { nameOf } from '../../vtselect/ui/trace/outline.js';
import { changeLevel, initialExpansion, reveal, computeRows, withAncestors } from '../../vtselect/ui/trace/rows.js';
import { TraceView } from '../../vtselect/ui/trace/view.js';
import { spanIndex, buildTrace, repeat } from './trace_fixtures.js';

/** @typedef {import('../../vtselect/ui/trace/types.js').Trace} Trace */
/** @typedef {import('./trace_fixtures.js').SpanSpec} SpanSpec */

/** @param {Trace} trace @param {Partial<import('../../vtselect/ui/trace/rows.js').RowVisibility>} [change] */
function view(trace, change = {}) {
  const { tree, repeated } = new TraceModel(trace);
  const shown = { ...initialExpansion(trace, tree), keep: null, hidden: new Uint8Array(trace.services.length), root: -1, ...change };
  const rows = () => {
    const found = computeRows(trace, tree, repeated, shown);
    return [...found.id].map((row) => {
      const members = repeated.groups[row - trace.count]?.members;
      return `${found.depth[row]} ${nameOf(trace, members?.[0] ?? row)}${members ? ` ×${members.length}` : ''}`;
    });
  };
  return { tree, repeated, shown, rows, found: () => computeRows(trace, tree, repeated, shown) };
}

const shop = () => buildTrace(['shop root', 0, 100, ['cart get', 5, 90, ...repeat('price read', 6, 10, 10)], ['shop draw', 92, 99]]);

test('repeated calls form one row, which can reveal one call without the others', () => {
  const trace = shop();
  const state = view(trace);
  assert.deepEqual(state.rows(), ['0 root', '1 get', '2 read ×6', '1 draw']);
  reveal(trace, state.shown, spanIndex(trace, 'read'));
  assert.deepEqual(state.rows(), ['0 root', '1 get', '2 read ×6', '3 read', '1 draw']);
  state.shown.open[trace.count] = 1;
  assert.equal(state.rows().filter((row) => row === '3 read').length, 6);
});

test('children of a hidden service move up', () => {
  const trace = shop();
  const hidden = new Uint8Array(trace.services.length);
  hidden[trace.services.indexOf('cart')] = 1;
  assert.deepEqual(view(trace, { hidden }).rows(), ['0 root', '1 read ×6', '1 draw']);
});

test('filtering by matches keeps their ancestors, and a subtree can be shown alone', () => {
  const trace = shop();
  assert.deepEqual(view(trace, { keep: withAncestors(trace, (span) => nameOf(trace, span) === 'draw') }).rows(), ['0 root', '1 draw']);
  assert.deepEqual(view(trace, { root: spanIndex(trace, 'get') }).rows(), ['0 get', '1 read ×6']);
});

test('a large trace expands a screenful: the path to its failure, then the critical path', () => {
  /** @param {number} depth @param {string} mark @returns {SpanSpec} */
  const wide = (depth, mark) => [
    `s level${depth}${mark}`,
    0,
    90,
    ...(depth < 4 ? [mark, '', '', ''].map((childMark) => wide(depth + 1, childMark)) : []),
  ];
  const trace = buildTrace(['s root =', 0, 99, wide(1, ''), wide(1, ' ='), wide(1, ''), ['s a', 0, 9, ['s b', 0, 8, ['s bad !', 0, 7]]]]);
  const state = view(trace);
  const rows = [...state.found().id];
  assert.ok(trace.count > 250 && rows.length > 20 && rows.length <= 28, `${rows.length} rows`);
  assert.ok(state.rows().includes('3 bad'));
  assert.equal(rows.filter((span) => trace.on[span]).length, 5);
});

test('levels collapse and expand one at a time', () => {
  const trace = buildTrace(['s a', 0, 9, ['s b', 0, 8, ['s c', 0, 7]]]);
  const state = view(trace);
  const step = (/** @type {-1 | 1} */ change) => changeLevel(trace, state.tree, state.shown.open, state.found(), change);
  step(-1);
  assert.deepEqual(state.rows(), ['0 a', '1 b']);
  step(-1);
  assert.deepEqual(state.rows(), ['0 a']);
  step(1);
  assert.deepEqual(state.rows(), ['0 a', '1 b']);
});

test('the flame graph has a box for failed and matching spans below a pixel, and follows the filters', () => {
  /** @type {SpanSpec[]} */
  const calls = Array.from({ length: 5000 }, (_, index) => [{ 2001: 's bad !', 4001: 's wanted' }[index] ?? 's call', index, index + 1]);
  const trace = buildTrace(['s root', 0, 5000, ...calls]);
  const traceView = new TraceView(new TraceModel(trace));
  traceView.setMatches('wanted', Int32Array.of(spanIndex(trace, 'wanted')));
  const boxes = () => {
    const lanes = assignLanes(traceView.model, (span) => traceView.isShown(span));
    const found = flameBoxes(traceView, lanes, { from: 0, to: 5000e6, width: 100 });
    return found.map(({ span, lane, width }) => `${nameOf(trace, span)} ${lane} ${width}`);
  };
  assert.deepEqual(boxes().slice(-2), ['wanted 1 3', 'bad 1 3']);
  traceView.setRowFilter('failed');
  assert.deepEqual(boxes(), ['root 0 99.5', 'bad 1 3']);
  traceView.showSubtree(spanIndex(trace, 'bad'));
  assert.deepEqual(boxes(), ['bad 0 3']);
});

test('matches are located by ID and side of the call, and those that the page lacks are counted', () => {
  const trace = buildTrace(['s a', 0, 9, ['s b', 1, 8]]);
  const spans = [
    { id: '2', kind: 1 },
    { id: '0000000000000001', kind: 2 },
  ];
  assert.deepEqual(locateSpans(trace, [{ spans, partial: true }]), { spans: Int32Array.of(1), notShown: 1, partial: true });
});

test('stepping through matches wraps around', () => {
  assert.deepEqual(
    [nextMatchIndex([2, 5], 2, 1), nextMatchIndex([2, 5], 5, 1), nextMatchIndex([2, 5], 2, -1), nextMatchIndex([], 0, 1)],
    [1, 0, 1, -1],
  );
});
