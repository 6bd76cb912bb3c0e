// Explore, Services, Map, Live and Status as different people see them: in both themes, on a phone, by a screen reader.

import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { nameless, open } from './support/browser.js';

/** @type {Awaited<ReturnType<typeof open>>} */
let browser;
before(async () => void (browser = await open()));
after(() => browser.close());

/** Each with what is there once it is drawn. */
const PAGES = /** @type {const} */ ([
  ['', '.traces tbody tr'],
  ['?q=name:="GET /cart" or name:=PlaceOrder or name:="SELECT stock"', '.traces tbody tr'],
  [`?q=name:="${'a-long-name/'.repeat(9)}"`, '.notice .button'],
  ['?tab=differs&select=failed', '.differs tbody tr'],
  ['?q=kind:=2&off=name:=a&tab=groups', '.groups tbody tr'],
  ['?tab=errors', '.errors tbody tr'],
  ['?tab=time', '.spent tbody tr'],
  ['services', '.measured tbody tr'],
  ['services?service=checkout', '.measured tbody tr'],
  ['map', '.map .node'],
  ['map?service=checkout', '.map .node'],
  ['map?service=checkout&view=table', '.calls tbody tr'],
  [`map?service=${'a-long-name/'.repeat(9)}`, '.notice'],
  ['live', '.live-head'],
  ['status', '.nodes tbody tr'],
]);

test('every page is accessible in both themes, and fits a small window and a phone', async () => {
  for (const [path, shown] of PAGES) {
    const page = await browser.page(path);
    await page.locator(shown).first().waitFor();
    await browser.look(page, path.replace(/^\?/, 'explore-').replace(/\W+/g, '-') || 'explore');
    await page.close();
  }
});

test('controls of menus and dialogs have names, also on a phone', async () => {
  const page = await browser.page('services', { width: 390 });
  await page.locator('.measured').waitFor();
  for (const button of await page.locator('[aria-haspopup], .goto').all()) {
    await button.click();
    await page.locator(':popover-open, dialog[open]').waitFor();
    assert.deepEqual(await nameless(page), []);
    await page.keyboard.press('Escape');
    await page.locator('[popover], dialog').waitFor({ state: 'detached' });
  }
  await page.evaluate(() => document.body.append(document.createElement('button')));
  assert.deepEqual(await nameless(page), ['<button></button>']);
});
