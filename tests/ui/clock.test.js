// One setting switches all pages between local time and UTC.

import { after, before, test } from 'node:test';
import { openBrowser } from './support/browser.js';
import { PLANTED } from './support/corpus.js';

/** @type {Awaited<ReturnType<typeof openBrowser>>} */
let browser;
before(async () => void (browser = await openBrowser()));
after(() => browser.close());

test('displayed times follow the time zone setting', async () => {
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
