// Change detection for services and versions, without a browser.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { describeVerdict, detectChanges } from '../../vtselect/ui/services/changes.js';
import { findSilence, isUsualPause } from '../../vtselect/ui/services/silence.js';
import { setSetting } from '../../vtselect/ui/shared/settings.js';

/** @typedef {import('../../vtselect/ui/services/measures.js').RequestStats} RequestStats */
/** @typedef {import('../../vtselect/ui/shared/marks.js').Mark} Mark */

setSetting('utc', 'yes');

/** @param {Partial<RequestStats>} [overrides] @returns {RequestStats} */
const stats = (overrides = {}) => ({ count: 1000, rate: 1, failed: 0.01, p50: 5e6, p95: 1e7, ...overrides });
/** @param {string} value @param {Partial<RequestStats>} now @param {Partial<RequestStats> | null} before @param {number[]} [steps] */
const measured = (value, now, before, steps = [1, 1]) => ({
  value,
  now: stats(now),
  before: before && stats(before),
  areCountsComparable: true,
  steps: steps.map((all) => ({ all, failed: 0, p50: 0, p95: 0 })),
});
/** @param {{ text: string }[]} changes */
const describe = (changes) => changes.map(({ text }) => text).join(', ');

test('random variation is not a change', () => {
  const changesFor = (/** @type {Partial<RequestStats>} */ now, /** @type {Partial<RequestStats>} */ before = {}) =>
    describe(detectChanges(measured('a', now, before), []));
  assert.equal(changesFor({ count: 1100, failed: 0.016, p95: 1.3e7 }), '');
  assert.equal(changesFor({ count: 40, failed: 0.05, p95: 2e7 }, { count: 25, failed: 0 }), '');
  assert.equal(changesFor({ failed: 0.5, p95: 2.5e7 }), 'more errors, 2.5× slower');
  assert.equal(changesFor({ count: 400 }), 'fewer requests');
  assert.equal(changesFor({ count: 0 }), 'requests stopped');
});

test('a partly stored period is a baseline for errors and durations, but not for counts', () => {
  const group = { ...measured('a', { failed: 0.5 }, { count: 100 }), areCountsComparable: false };
  assert.equal(describe(detectChanges(group, [])), 'more errors');
});

test('a change point counts before it affects the totals, and until recovery', () => {
  /** @param {Mark['kind']} kind @param {bigint} minute @returns {Mark} */
  const mark = (kind, minute) => ({ kind, at: minute * 60_000_000_000n, service: 'a', name: 'get', version: '' });
  const changesFor = (/** @type {Mark[]} */ marks) => describe(detectChanges(measured('a', {}, {}), marks));
  assert.equal(changesFor([mark('slower', 14n)]), 'slower since 00:14');
  assert.equal(changesFor([mark('slower', 14n), mark('recovered', 20n)]), '');
  assert.equal(changesFor([mark('failing', 14n), mark('recovered', 20n), mark('failing', 30n)]), 'more errors since 00:30');
});

test('a version shows the proven regressions of its verdict', () => {
  const slower = { measure: 'p95', value: 7e8, baseline: 1e7, is_regression: true };
  const failing = { measure: 'error_rate', value: 0.4, baseline: 0.01, is_regression: true };
  const labels = (/** @type {(typeof slower)[]} */ comparisons) => describe(describeVerdict({ baseline: { name: '1.9' }, comparisons }));
  assert.equal(labels([{ ...slower, measure: 'p50', value: 2e7 }, slower]), '70× slower than 1.9');
  assert.equal(labels([failing, { ...slower, is_regression: false }]), 'more errors than 1.9');
  assert.equal(labels([{ ...failing, measure: 'refusal_rate' }]), 'more refusals than 1.9');
  assert.deepEqual(describeVerdict({ baseline: null, comparisons: [] }), []);
});

test('a silence counts only if it is long, and unusual for the service', () => {
  /** Steps of five minutes. @param {number[]} counts */
  const minuteOfSilence = (...counts) => {
    const since = findSilence(counts, { start: 0, step: 300_000, end: counts.length * 300_000 });
    return since === null ? null : since / 60_000;
  };
  assert.equal(minuteOfSilence(50, 50, 50, 0, 0), 15);
  assert.equal(minuteOfSilence(50, 50, 50, 0), null);
  assert.equal(minuteOfSilence(1, 1, 1, 0, 0), null);
  assert.equal(minuteOfSilence(0, 500, 0, 0, 0), null);
  assert.equal(minuteOfSilence(90, 0, 0, 90, 0, 0, 90, 0, 0), null);
  const stopped = { ...measured('a', { count: 400 }, {}), silentSince: 15n * 60_000_000_000n };
  assert.equal(describe(detectChanges(stopped, [])), 'no requests since 00:15');
});

test('a pause is usual if pauses of at least half its length recur', () => {
  /** Steps of five minutes. @param {number[]} counts */
  const isUsual = (...counts) => isUsualPause(counts, { start: 0, step: 300_000, end: counts.length * 300_000 });
  const everyQuarter = [90, 0, 0, 90, 0, 0, 90];
  assert.equal(isUsual(...everyQuarter, 0, 0, 0), true);
  assert.equal(isUsual(...everyQuarter, 0, 0, 0, 0, 0, 0, 0), false);
  assert.equal(isUsual(50, 50, 50, 0, 0), false);
  assert.equal(isUsual(50, 0, 0, 0, 50, 50, 0, 0), false);
  assert.equal(isUsual(0, 0, 0), false);
});
