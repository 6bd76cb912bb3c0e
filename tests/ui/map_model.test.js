// Where the map puts services and calls, without a browser.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { buildGraph } from '../../vtselect/ui/map/graph.js';
import { groupByName } from '../../vtselect/ui/map/groups.js';
import { computeLayout } from '../../vtselect/ui/map/layout.js';
import { callHealth } from '../../vtselect/ui/map/state.js';
import { Random } from './support/random.js';

/** @typedef {import('../../vtselect/ui/map/types.js').Call} Call */

const STEPS = { callers: 1, callees: 2 };

/** @param {string} caller @param {string} callee @param {Partial<Call>} [more] @returns {Call} */
const call = (caller, callee, more = {}) => ({
  caller,
  callee,
  connection: 'direct',
  calls: 100,
  failed: 0,
  p50: 1,
  p95: 1,
  before: null,
  ...more,
});

test('callers stand on the left, callees on the right, and those that are both on both sides', () => {
  const found = buildGraph([call('web', 'shop'), call('shop', 'cart'), call('cart', 'web'), call('cart', 'orders')], 'shop', STEPS);
  const level = Object.fromEntries([...found.nodes.values()].map((node) => [node.id, node.level]));
  assert.deepEqual(level, { shop: 0, cart: 1, web: 2, orders: 2, '< web': -1 });
});

test('a call that goes back ends at another box of its callee', () => {
  const { lines } = computeLayout(buildGraph([call('a', 'b'), call('b', 'c'), call('c', 'a', { calls: 1 })], '', STEPS), 1);
  assert.deepEqual(
    lines.map(({ from, to }) => `${from.name}${from.column} ${to.name}${to.column} ${to.isRepeated}`),
    ['a0 b1 false', 'b1 c2 false', 'c2 a3 true'],
  );
});

test('a map has at most 100 boxes, and keeps those of calls that fail', () => {
  const calls = Array.from({ length: 150 }, (_, at) => call('shop', `service-${at}`, { calls: 1000 - at, failed: at === 149 ? 50 : 0 }));
  const { nodes, edges } = buildGraph(calls, 'shop', STEPS);
  assert.ok(nodes.size <= 100 && nodes.has('service-149'));
  const more = [...nodes.values()].find((node) => node.kind === 'more');
  assert.equal((more?.members.length ?? 0) + nodes.size - 2, 150);
  const sum = (/** @type {{ calls: number }[]} */ all) => all.reduce((total, one) => total + one.calls, 0);
  assert.equal(sum(edges), sum(calls));
});

test('services are grouped by the first word that tells them apart, and a group does as its worst pair', () => {
  const groups = groupByName(['acme-order-api', 'acme-order-db', 'acme-mail-in', 'acme-mail-out', 'acme-web']);
  assert.deepEqual([...groups.values()], ['acme-order', 'acme-order', 'acme-mail', 'acme-mail']);
  const calls = [call('acme-order-api', 'acme-mail-in', { calls: 9000 }), call('acme-order-db', 'acme-mail-out', { failed: 9 })];
  const { edges } = buildGraph(calls, '', STEPS, groups);
  assert.deepEqual(
    edges.map((edge) => [edge.pairs, edge.calls, edge.failed, callHealth(edge.call)]),
    [[2, 9100, 9, 'bad']],
  );
});

test('few calls have to be much slower to be called slow, and a wait counts by itself', () => {
  const state = (/** @type {number} */ calls, /** @type {Partial<Call>} */ now) =>
    callHealth(call('a', 'b', { calls, p95: 1e7, wait_p95: 2e7, before: { calls, failed: 0, p50: 1, p95: 1e7, wait_p95: 2e7 }, ...now }));
  assert.deepEqual(
    [state(1000, { p95: 2e7 }), state(25, { p95: 2e7 }), state(25, { p95: 9e7 }), state(5, { p95: 9e9 })],
    ['slow', '', 'slow', ''],
  );
  assert.deepEqual([state(1000, { wait_p95: 6e7 }), state(1000, { wait_p95: 2e10 })], ['', 'slow']);
});

test('however services call each other, what fails is drawn, and no line crosses a name or a number', () => {
  const random = new Random(5);
  for (let round = 0; round < 60; round++) {
    const name = () => `s${random.below(2 + round)}`;
    const pairs = new Set(Array.from({ length: 2 + 2 * round }, () => `${name()} ${name()}`));
    const calls = [...pairs].map((pair) => call(pair.split(' ')[0] ?? '', pair.split(' ')[1] ?? '', { failed: random.below(9) ? 0 : 5 }));
    const centre = round % 3 ? '' : 's0';
    const { boxes, lines, height } = computeLayout(buildGraph(calls, centre, STEPS), 1);
    const failing = (/** @type {Call[]} */ all) => all.filter(({ failed }) => failed > 0).length;
    if (!centre) assert.equal(failing(lines.filter(({ numbers }) => numbers).map(({ edge }) => edge.call)), failing(calls));
    for (const { from, to, via, fromY, toY, numbers } of lines) {
      assert.equal(to.column - from.column - 1, via.length);
      const [box, y] = numbers === 'from' ? [from, fromY] : [to, toY];
      if (numbers) assert.ok(y - 16 >= box.y - box.height / 2 && y <= box.y + box.height / 2, 'numbers stand beside their box');
    }
    const places = [...new Set([...boxes, ...lines.flatMap(({ via }) => via)])].sort((a, b) => a.column - b.column || a.y - b.y);
    places.forEach((place, at) => {
      const above = places[at - 1];
      const free = above?.column === place.column ? above.y + above.height / 2 : 0;
      assert.ok(place.y - place.height / 2 >= free && place.y + place.height / 2 <= height, `round ${round}`);
    });
  }
});
