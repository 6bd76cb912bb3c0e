// Keyboard navigation, and keeping the focus across redraws.

import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { openBrowser } from './support/browser.js';
import { PLANTED } from './support/corpus.js';

/** @type {Awaited<ReturnType<typeof openBrowser>>} */
let browser;
before(async () => void (browser = await openBrowser()));
after(() => browser.close());

test('links and buttons keep the focus when their container is redrawn', async () => {
  for (const [path, role, name, shown] of /** @type {const} */ ([
    ['', 'link', 'Differences', '.differs tbody tr'],
    ['', 'button', 'slowest 5 %', '.differs tbody tr'],
    ['', 'button', 'Duration', '.traces th[aria-sort] :text("Duration")'],
    ['', 'link', 'Services', '.measured tbody tr'],
    ['services', 'button', 'Failed', '.measured th[aria-sort] :text("Failed")'],
  ])) {
    const page = await browser.page(path);
    await page.locator('tbody tr').first().waitFor();
    await page.getByRole(role, { name, exact: true }).press('Enter');
    await page.locator(shown).first().waitFor();
    assert.equal(await page.evaluate(() => document.activeElement?.textContent), name);
    await page.close();
  }
});

test('rows can be navigated by keyboard in every Explore tab', async () => {
  for (const tab of ['traces', 'differs&select=failed', 'errors', 'time', 'groups']) {
    const page = await browser.page(`?tab=${tab}`);
    const rows = page.locator('.view tbody tr');
    await rows.nth(1).waitFor({ state: 'attached' });
    await page.keyboard.press('j');
    await rows.first().locator(':focus').waitFor({ state: 'attached' });
    await page.close();
  }
});

test('comparison steps can be navigated by keyboard, including those of only one trace', async () => {
  const page = await browser.page(`compare?a=${PLANTED.failing}&b=${PLANTED.slow}&view=tree`);
  const rows = page.locator('.steps tbody tr');
  const only = rows.filter({ hasText: '− not in this trace' }).first();
  await only.waitFor();
  const rowIndex = await only.evaluate((row) => [...(row.parentElement?.children ?? [])].indexOf(row));
  for (let step = 0; step <= rowIndex; step += 1) await page.keyboard.press('j');
  await only.locator(':focus').waitFor();
  await page.keyboard.press('Enter');
  await page.waitForURL(new RegExp(`/trace/${PLANTED.slow}`));
});
