// On a phone: no hover, and a narrow window.

import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { openBrowser } from './support/browser.js';

/** @type {Awaited<ReturnType<typeof openBrowser>>} */
let browser;
before(async () => void (browser = await openBrowser()));
after(() => browser.close());

test('a differing value links to its traces without horizontal scrolling', async () => {
  const page = await browser.page('?tab=differs&select=failed', { width: 390, context: { hasTouch: true, isMobile: true } });
  const traces = page.locator('.differs tbody tr').first().getByRole('button', { name: 'Traces' });
  await traces.waitFor();
  await browser.picture(page, 'phone-differs');
  const { x = NaN, width = NaN } = (await traces.boundingBox()) ?? {};
  assert.ok(x >= 0 && x + width <= 390, `it ends at ${x + width}`);
  await traces.tap();
  await page.locator('.traces tbody a').first().tap();
  await page.waitForURL(/\/trace\//);
});

test('groups show their numbers beside their names', async () => {
  const page = await browser.page('?tab=groups', { width: 390, context: { hasTouch: true, isMobile: true } });
  const number = page.locator('.groups tbody tr').first().locator('td.n').first();
  await number.waitFor();
  const { x = NaN, width = NaN } = (await number.boundingBox()) ?? {};
  assert.ok(x + width <= 390, `it ends at ${x + width}`);
});
