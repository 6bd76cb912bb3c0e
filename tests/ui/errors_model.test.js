// The filter of a row of the Errors tab, without a browser.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { errorConditions } from '../../vtselect/ui/explore/error_filter.js';

/** @typedef {import('../../vtselect/ui/explore/error_filter.js').ErrorGroup} ErrorGroup */

/** @param {Partial<ErrorGroup>} fields @returns {ErrorGroup} */
const group = (fields) => ({
  ...{ operation: { service: 'shop', name: 'pay', request: true }, kind: 2, exception: '', message: '', pattern: '', varies: false },
  ...{ spans: 1, first: '1', last: '1', new: false, steps: [], example: null },
  ...fields,
});

/** The conditions after those on the service, the name and the outcome. @param {ErrorGroup} one @param {ErrorGroup[]} others */
const details = (one, ...others) =>
  errorConditions(one, [one, ...others])
    .slice(3)
    .map(({ field, comparison, value }) => field + comparison + value);

test('a message matches with other numbers, and nothing else', () => {
  const expression = new RegExp(errorConditions(group({ pattern: '订单<N> (v<N>.x)' }), []).at(-1)?.value ?? '');
  const messages = ['订单17 (v2.x)', '订单0a1b (v3.x)', '订单bad (v2.x)', '订单17 (v2-x)', '订单17 (v2.x) again'];
  assert.deepEqual(
    messages.filter((message) => expression.test(message)),
    messages.slice(0, 2),
  );
});

test('rows with the same message get different filters', () => {
  const timeout = group({ pattern: 'timeout' });
  assert.deepEqual(details(timeout, group({ pattern: 'refused', kind: 3 })), ['derived:error=timeout']);
  assert.deepEqual(details(timeout, { ...timeout, kind: 3 }), ['derived:error=timeout', 'kind=2']);
  assert.deepEqual(details(group({})), ['derived:error=']);
});

test('a group that covers all names and messages is restricted by neither', () => {
  const coarse = group({ operation: { service: 'shop', name: null, request: true }, message: 'an example' });
  assert.deepEqual(
    errorConditions(coarse, [coarse]).map(({ value }) => value),
    ['shop', 'failed'],
  );
});
