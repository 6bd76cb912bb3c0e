// The bars of a row, in pixels.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { PixelCoverage, boxPath, stripedPath, tickLabel, ticks } from '../../vtselect/ui/trace/bars.js';

const scale = { from: 0, to: 1000, width: 100 };

test('short bars stay two pixels wide, and bars outside the range are not drawn', () => {
  assert.equal(boxPath(scale, [[100, 101]], 5, 8), 'M10 5h2v8h-2z');
  assert.equal(boxPath(scale, [[2000, 3000]], 5, 8), '');
  assert.equal(boxPath({ from: 400, to: 500, width: 100 }, [[0, 1000]], 5, 8), 'M-4 5h108v8h-108z');
});

test('closely spaced repeated calls are striped', () => {
  const calls = Array.from({ length: 20 }, (_, index) => /** @type {[number, number]} */ ([index * 10, index * 10 + 9]));
  assert.equal(stripedPath(scale, calls, 5, 8).split('M').length - 1, 5);
});

test('intervals in any order cover each pixel once', () => {
  const cover = new PixelCoverage(scale);
  for (const [from, to] of /** @type {const} */ ([
    [200, 400],
    [150, 200],
    [900, 1200],
    [300, 350],
    [-50, 10],
  ]))
    cover.add(from, to);
  assert.equal(cover.path(15, 2), 'M0 15h1v2h-1zM15 15h25v2h-25zM90 15h10v2h-10z');
});

test('the axis has round steps', () => {
  assert.deepEqual(ticks({ from: 130, to: 1130, width: 600 }), [200, 400, 600, 800, 1000]);
  const minutes = ticks({ from: 0, to: 760e9, width: 470 }).map((time) => time / 60e9);
  assert.deepEqual(minutes, [0, 5, 10]);
});

test('the labels of a zoomed axis differ', () => {
  const labels = (/** @type {number} */ from, /** @type {number} */ to) =>
    ticks({ from, to, width: 300 }).map((time, _, all) => tickLabel(time, all));
  assert.deepEqual(labels(0, 1.5e9), ['0', '500 ms', '1.00 s']);
  assert.deepEqual(labels(1.2e9, 1.2006e9), ['1.2000 s', '1.2002 s', '1.2004 s']);
  assert.deepEqual(labels(90e9, 91.5e9), ['90.0 s', '90.5 s', '91.0 s']);
});
