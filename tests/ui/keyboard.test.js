// What a key does on one part of a page leaves the keys where they are.

import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { open } from './support/browser.js';
import { PLANTED } from './support/corpus.js';

/** @type {Awaited<ReturnType<typeof open>>} */
let browser;
before(async () => void (browser = await open()));
after(() => browser.close());

test('links and buttons keep the focus when what they are in is drawn anew', async () => {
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

test('rows are gone through by keys in every view of Explore', async () => {
  for (const tab of ['traces', 'differs&select=failed', 'errors', 'time', 'groups']) {
    const page = await browser.page(`?tab=${tab}`);
    const rows = page.locator('.view tbody tr');
    await rows.nth(1).waitFor({ state: 'attached' });
    await page.keyboard.press('j');
    await rows.first().locator(':focus').waitFor({ state: 'attached' });
    await page.close();
  }
});

test('steps of a comparison are gone through by keys, also those of one trace alone', async () => {
  const page = await browser.page(`compare?a=${PLANTED.failing}&b=${PLANTED.slow}&view=tree`);
  const rows = page.locator('.steps tbody tr');
  const only = rows.filter({ hasText: '− not in this trace' }).first();
  await only.waitFor();
  const at = await only.evaluate((row) => [...(row.parentElement?.children ?? [])].indexOf(row));
  for (let step = 0; step <= at; step += 1) await page.keyboard.press('j');
  await only.locator(':focus').waitFor();
  await page.keyboard.press('Enter');
  await page.waitForURL(new RegExp(`/trace/${PLANTED.slow}`));
});
