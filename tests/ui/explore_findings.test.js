// Anomaly detection in Explore, on the corpus with its two planted causes.

import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { assertAccessible, openBrowser, server } from './support/browser.js';
import { PLANTED } from './support/corpus.js';
import { request } from './support/otlp.js';

/** @type {Awaited<ReturnType<typeof openBrowser>>} */
let browser;
before(async () => void (browser = await openBrowser()));
after(() => browser.close());

const ORDERS = `q=${encodeURIComponent('name:="POST /orders"')}`;

test('causes are reported with their values and time, also if they fill the range, and affected callers are not', async () => {
  for (const range of ['1h', '15m']) {
    const page = await browser.page(`?range=${range}`);
    const cards = page.getByRole('region', { name: 'Anomalies' }).getByRole('link');
    const slow = cards.filter({ hasText: 'SELECT stock' });
    await slow.filter({ hasText: PLANTED.slowDatabase }).waitFor();
    await cards.filter({ hasText: 'POST payment-gateway' }).filter({ hasText: PLANTED.failingVersion }).waitFor();
    assert.match(await slow.innerText(), /\d m?s instead of [\d.]+ ms .*since [\d :-]+\s.*affects .*checkout/);
    assert.equal(await cards.filter({ hasText: /PlaceOrder|POST \/orders|Reserve/ }).count(), 0);
    if (range !== '1h') continue;
    await page.locator('.chart.durations .chart-mark.slower').first().waitFor({ state: 'attached' });
    await page.locator('.chart.durations .chart-mark.version').first().waitFor({ state: 'attached' });
    await assertAccessible(page);
  }
});

test('a tenant whose spans have stopped gets a card, also in a range without spans', async () => {
  const last = Date.now() - 20 * 60_000;
  const spans = Array.from({ length: 300 }, (_, age) => ({
    ...{ trace: `${age + 1}`.padStart(32, 'd'), id: `${age + 1}`.padStart(16, 'd'), service: 'feeds', name: 'read', kind: 2 },
    ...{ start: last - age * 6_000, duration: 5 },
  }));
  const headers = { 'Content-Type': 'application/json', AccountID: '7641' };
  assert.ok((await fetch(`${server}/v1/traces`, { method: 'POST', headers, body: request(spans) })).ok);
  for (const range of ['1h', '5m']) {
    const page = await browser.page(`?range=${range}&tenant=7641:0`);
    await page.getByRole('link', { name: /^No spans have arrived since .* last span \d+ min ago/ }).waitFor();
  }
});

test('failed edge requests reveal the version of a downstream service', async () => {
  const page = await browser.page(`?${ORDERS}&tab=differs&select=failed`);
  const row = page.locator('.elsewhere tbody tr', { hasText: 'service.version' }).first();
  assert.match(await row.innerText(), new RegExp(`checkout\\s+service\\.version\\s+${PLANTED.failingVersion}\\s`));
  await assertAccessible(page);
});

test('the time breakdown shows the baseline, with the largest increase first', async () => {
  const page = await browser.page(`?${ORDERS}&tab=time&select=slowest`);
  const cells = page.locator('.spent tbody tr').first().getByRole('cell');
  await cells.first().waitFor();
  const [operation, increase, , , , baseline] = await cells.allInnerTexts();
  assert.match(`${operation} | ${increase} | ${baseline}`, /SELECT stock \| \+ [\d.]+ m?s \| \d\d(\.\d)? ms$/);
});

test('an error without earlier occurrences is marked as new and shows its latest message', async () => {
  const now = Date.now();
  const spans = Array.from({ length: 100 }, (_, age) => ({
    ...{ trace: `${age + 1}`.padStart(32, 'e'), id: `${age + 1}`.padStart(16, 'e'), service: 'feeds', name: 'read', kind: 2 },
    ...{ start: now - (age + 1) * 60_000, duration: 5 },
    ...(age < 8 ? { failure: `feed ${age + 40} not found` } : age % 10 === 0 ? { failure: 'quota exceeded' } : {}),
  }));
  const headers = { 'Content-Type': 'application/json', AccountID: '41' };
  assert.ok((await fetch(`${server}/v1/traces`, { method: 'POST', headers, body: request(spans) })).ok);
  const page = await browser.page('?tab=errors&tenant=41:0');
  const rows = page.locator('.errors tbody tr');
  assert.match(await rows.first().innerText(), /feed 40 not found \(numbers vary\)\s+new since/);
  assert.match(await rows.nth(1).innerText(), /quota exceeded\s+\d/);
  await rows.first().hover();
  await rows.first().getByRole('button', { name: 'Include' }).click();
  await page.getByText('8 failed spans of 1 kind').waitFor();
  await page.locator('.facts-numbers').getByText('8 spans', { exact: true }).waitFor();
});

test('sorting by duration is descending', async () => {
  const page = await browser.page('?q=name:=Reserve&sort=slowest');
  const bars = page.locator('.traces tbody .length');
  await bars.first().waitFor();
  const widths = await bars.evaluateAll((all) => all.map((bar) => parseFloat(bar.style.width)));
  assert.ok(widths.length > 10);
  assert.deepEqual(
    widths,
    widths.toSorted((a, b) => b - a),
  );
});

test('an empty result shows the reason instead of the charts', async () => {
  const page = await browser.page('?q=name:=nowhere');
  await page.getByRole('button', { name: 'Without name = nowhere' }).waitFor();
  await page.locator('.charts').waitFor({ state: 'hidden' });
});

test('invalid arguments are rejected with the valid options', async () => {
  for (const [call, message] of /** @type {const} */ ([
    ['findings?query=*&depth=deep', /depth must be one of full, first/],
    ['marks?query=*&of=x', /of must be one of all, jumps, versions/],
    ['errors?query=*|count()', /must be a filter without pipes/],
    ['trace_differences?query=*', /missing selection/],
    ['time_goes?query=*&selection=(', /cannot parse selection/],
  ])) {
    const response = await fetch(`${server}/select/logsql/${call}`);
    assert.equal(response.status, 400, call);
    assert.match(await response.text(), message);
  }
});
