// One switch between local times and UTC for all pages.

import { after, before, test } from 'node:test';
import { open } from './support/browser.js';
import { PLANTED } from './support/corpus.js';

/** @type {Awaited<ReturnType<typeof open>>} */
let browser;
before(async () => void (browser = await open()));
after(() => browser.close());

test('times that are shown follow the clock that somebody chooses', async () => {
  for (const [path, shown] of /** @type {const} */ ([
    [`trace/${PLANTED.slow}`, '.trace-facts'],
    [`compare?a=${PLANTED.slow}&b=${PLANTED.failing}`, '.compared'],
    ['status', '.head'],
  ])) {
    const page = await browser.page(path);
    const time = /\d\d:\d\d(?=:\d\d)/.exec(await page.locator(shown).first().innerText())?.[0];
    await page.getByRole('button', { name: /^Menu/ }).click();
    await page.getByRole('button', { name: 'UTC', exact: true }).click();
    await page
      .locator(shown)
      .first()
      .filter({ hasNotText: `${time}:` })
      .waitFor();
    await page.close();
  }
});
