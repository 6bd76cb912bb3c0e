// What the views make of the server's answers.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { PER_DECADE, axis, bucketFrom, durations, quantile } from '../../vtselect/ui/explore/course.js';
import { gather } from '../../vtselect/ui/explore/errors.js';
import { readSelection, writeSelection } from '../../vtselect/ui/explore/question.js';
import { compare } from '../../vtselect/ui/explore/standing_out.js';
import { graph } from '../../vtselect/ui/map/graph.js';
import { layout } from '../../vtselect/ui/map/layout.js';

test('rows of durations span what there is, and their numbers add up', () => {
  const found = axis(9_800_000, 4_900_000_000);
  const { low, high, size } = found;
  assert.ok(bucketFrom(low) <= 9_800_000 && bucketFrom(high) > 4_900_000_000 && (high - low) / size <= 31);
  assert.deepEqual(axis(Infinity, 0), axis(1e6, 9.9e8));
  const whole = { low: 6 * PER_DECADE, high: 7 * PER_DECADE, size: 6 };
  assert.deepEqual(
    [...durations({ total: '9', d0: '2', d1: '2' }, whole)],
    [
      [108, 2],
      [120, 7],
    ],
  );
  const step = { at: 0, all: 9, failed: 0, durations: durations({ total: '9', d0: '2', d1: '2' }, whole) };
  assert.deepEqual(
    [0.1, 0.5].map((part) => Math.log10(quantile(step, part, whole)).toFixed(2)),
    ['6.33', '7.00'],
  );
});

test('a selection survives the address', () => {
  for (const text of [
    'failed',
    'slowest',
    '2026-01-31T14:00:00Z..2026-01-31T14:20:00Z,700ms..2s',
    '2026-01-31T14:00:00Z..2026-01-31T14:20:00Z,1s..',
    '2026-01-31T14:00:00Z..2026-01-31T14:20:00Z',
  ]) {
    assert.equal(writeSelection(readSelection(text)), text);
  }
  assert.equal(readSelection('nonsense'), null);
});

test('what changed most stands out, and noise does not', () => {
  const usual = { service: 'shop', name: 'a', total: 1000, failed: 0, p95: 1e8 };
  const { changed, compared } = compare(
    [
      { ...usual, failed: 120 },
      { ...usual, name: 'b', p95: 2e9 },
      { ...usual, name: 'c', failed: 3, p95: 1.2e8 },
      { ...usual, name: 'new', failed: 500 },
    ],
    [usual, { ...usual, name: 'b' }, { ...usual, name: 'c' }],
  );
  assert.deepEqual(
    changed.map((one) => one.now.name),
    ['a', 'b'],
  );
  assert.equal(compared, 3);
});

test('errors of several steps of time are one kind', () => {
  const row = (/** @type {string} */ time, /** @type {string} */ hits) => ({
    _time: time,
    'resource_attr:service.name': 'shop',
    name: 'a',
    status_message: 'no',
    hits,
    first: time,
    last: time,
    example: `{"trace_id":"${time}","span_id":"1"}`,
  });
  const [kind, ...others] = gather([row('2026-01-31T14:02:00Z', '5'), row('2026-01-31T14:01:00Z', '2')]);
  assert.deepEqual(others, []);
  assert.deepEqual(
    [kind?.hits, kind?.first, kind?.last, kind?.example.trace_id],
    [7, '2026-01-31T14:01:00Z', '2026-01-31T14:02:00Z', '2026-01-31T14:02:00Z'],
  );
});

/** @param {string} caller @param {string} callee @param {number} [calls] */
const call = (caller, callee, calls = 100) => ({
  caller,
  callee,
  connection: /** @type {const} */ ('direct'),
  calls,
  failed: 0,
  p50: 1,
  p95: 1,
  before: 0,
});

test('callers stand on the left, callees on the right, and those that are both on both sides', () => {
  const found = graph([call('web', 'shop'), call('shop', 'cart'), call('cart', 'web'), call('cart', 'orders')], 'shop', {
    callers: 1,
    callees: 2,
  });
  const level = Object.fromEntries([...found.nodes.values()].map((node) => [node.id, node.level]));
  assert.deepEqual(level, { shop: 0, cart: 1, web: 2, orders: 2, '< web': -1 });
});

test('calls in a circle do not keep the map from being drawn', () => {
  const found = graph([call('a', 'b'), call('b', 'c'), call('c', 'a', 1)], '', { callers: 1, callees: 1 });
  assert.deepEqual(
    found.back.map((one) => `${one.caller}${one.callee}`),
    ['ca'],
  );
  const { lines, levels } = layout(found, 500);
  assert.equal(levels, 3);
  assert.ok(lines.every((line) => line.from.x < line.to.x));
});

test('a map has at most 60 boxes', () => {
  const calls = Array.from({ length: 100 }, (_, at) => call('shop', `service-${at}`, 1000 - at));
  const { nodes, edges } = graph(calls, 'shop', { callers: 1, callees: 1 });
  assert.ok(nodes.size <= 60);
  const more = [...nodes.values()].find((node) => node.joined.length > 0);
  assert.equal((more?.joined.length ?? 0) + nodes.size - 2, 100);
  assert.equal(
    edges.reduce((sum, edge) => sum + edge.call.calls, 0),
    calls.reduce((sum, one) => sum + one.calls, 0),
  );
});
