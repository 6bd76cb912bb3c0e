// Usage drill-down: from a service to its attributes, from an attribute to its senders, and from a tenant to its services.

import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { after, before, test } from 'node:test';
import { assertAccessible, openBrowser } from './support/browser.js';
import { request } from './support/otlp.js';
import { startServer } from './support/server.js';

/** @type {Awaited<ReturnType<typeof openBrowser>>} */
let browser;
/** @type {Awaited<ReturnType<typeof startServer>>} */
let server;

/** @param {string} account @param {string} service @param {number} bytes Size of each statement */
async function send(account, service, bytes) {
  const hex = (/** @type {number} */ length) => randomBytes(length).toString('hex');
  const spans = Array.from({ length: 100 }, (_, index) => {
    const attributes = { 'db.query.text': hex(bytes), team: index < 30 ? '<b>red</b>' : 'blue' };
    return {
      trace: hex(16),
      id: hex(8),
      service,
      name: 'pay',
      kind: 2,
      start: Date.now() - (index + 1) * 180_000,
      duration: 1,
      attributes,
    };
  });
  const headers = { 'Content-Type': 'application/json', AccountID: account };
  assert.ok((await fetch(`${server.url}/v1/traces`, { method: 'POST', headers, body: request(spans) })).ok);
}

before(async () => {
  [browser, server] = await Promise.all([openBrowser(), startServer(['--usage.gigabytePrice=100000', '--usage.currency=EUR'])]);
  await Promise.all([send('0', 'reports', 400), send('0', 'shop', 40), send('5', 'elsewhere', 100)]);
  assert.ok((await fetch(`${server.url}/internal/force_flush`, { method: 'POST' })).ok);
});
after(() => browser.close(server));

/** The names in the first table, once it has this title. @param {import('playwright-core').Page} page @param {string} title */
async function names(page, title) {
  await page.getByRole('columnheader', { name: title, exact: true }).waitFor();
  return page.locator('.usage-table').first().locator('bdi').allTextContents();
}

test('a row links to its drill-down', async () => {
  const page = await browser.page(`${server.url}/ui/usage`);
  assert.deepEqual((await names(page, 'Service')).slice(0, 2), ['reports', 'shop']);
  assert.match((await page.locator('.usage-sum').textContent()) ?? '', /kB200 spans\d\.\d\d EUR per month/);
  await page.getByRole('img', { name: /by the hour/ }).waitFor();
  await assertAccessible(page);
  await page.getByRole('link', { name: 'shop' }).click();
  assert.equal((await names(page, 'Attribute'))[0], 'db.query.text');
  await page.getByRole('link', { name: 'Remove service=shop' }).click();
  await page.locator('.usage-sum b', { hasText: /^[4-6]\d\.\d kB/ }).waitFor();
  await page.getByRole('link', { name: 'db.query.text' }).click();
  assert.deepEqual(await names(page, 'Service'), ['reports', 'shop']);
  await page.getByRole('textbox', { name: 'Group by attribute value' }).fill('team');
  await page.keyboard.press('Enter');
  assert.deepEqual(await names(page, 'team'), ['blue', '<b>red</b>']);
});

test('tenants are shown with the rest of the disk usage, and fit on a phone', async () => {
  const page = await browser.page(`${server.url}/ui/usage?by=tenant`, { width: 375, theme: 'dark' });
  assert.deepEqual(await names(page, 'Tenant'), ['0:0', '5:0']);
  await page.getByRole('cell', { name: 'Reserve' }).waitFor();
  assert.ok(await page.evaluate(() => document.documentElement.scrollWidth <= window.innerWidth));
  await page.getByRole('link', { name: '5:0' }).click();
  await page.getByRole('link', { name: 'elsewhere' }).waitFor();
});
