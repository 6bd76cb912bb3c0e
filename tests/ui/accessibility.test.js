// Accessibility of Explore, Services, Map, Live and Status: in both themes, on a phone, and for screen readers.

import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { assertAccessible, unnamedControls, openBrowser } from './support/browser.js';

/** @type {Awaited<ReturnType<typeof openBrowser>>} */
let browser;
before(async () => void (browser = await openBrowser()));
after(() => browser.close());

/** Each page with an element that appears once it is rendered. */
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

test('a chart with a selection is accessible', async () => {
  const [from, to] = [20, 10].map((minutes) => new Date(Date.now() - minutes * 60_000).toISOString());
  const page = await browser.page(`?select=${from}..${to},100ms..`, { context: { viewport: { width: 1366, height: 768 } } });
  await page.locator('.drawn button').waitFor();
  await assertAccessible(page);
  await assertAccessible(page, { type: 'rule', values: ['label-content-name-mismatch'] });
  await browser.picture(page, 'selection');
});

test('Map and Live have a main heading', async () => {
  for (const name of ['Map', 'Live']) {
    const page = await browser.page(name.toLowerCase());
    await page.getByRole('heading', { level: 1, name }).waitFor();
    await page.close();
  }
});

test('controls in menus and dialogs have accessible names, also on a phone', async () => {
  const page = await browser.page('services', { width: 390 });
  await page.locator('.measured').waitFor();
  for (const button of await page.locator('[aria-haspopup]:visible, .goto').all()) {
    await button.click();
    await page.locator(':popover-open, dialog[open]').waitFor();
    assert.deepEqual(await unnamedControls(page), []);
    await page.keyboard.press('Escape');
    await page.locator('[popover], dialog').waitFor({ state: 'detached' });
  }
  await page.evaluate(() => document.body.append(document.createElement('button')));
  assert.deepEqual(await unnamedControls(page), ['<button></button>']);
});
