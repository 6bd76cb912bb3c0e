// From where people come to the cause, with real clicks, and no more of them than promised.

import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { open } from './support/browser.js';
import { PLANTED } from './support/corpus.js';

/** @typedef {import('playwright-core').Locator} Locator */

/** @type {Awaited<ReturnType<typeof open>>} */
let browser;
before(async () => void (browser = await open()));
after(() => browser.close());

const SERVICE = '%22resource_attr:service.name%22:=';

/** Clicks, and counts. */
function clicks() {
  let made = 0;
  return {
    click: async (/** @type {Locator} */ what) => {
      made += 1;
      await what.click();
    },
    get made() {
      return made;
    },
  };
}

const FAILING_VERSION = new RegExp(`service\\.version\\s+${PLANTED.failingVersion.replaceAll('.', '\\.')}\\s`);

/** @param {import('playwright-core').Page} page */
const firstValue = (page) => page.locator('.differs tbody tr').first();

test('an alert that checkout fails leads to the version, and to a trace', async () => {
  const page = await browser.page(`?q=${SERVICE}checkout&range=1h&tab=differs&select=failed`);
  const by = clicks();
  const first = firstValue(page);
  await first.waitFor();
  assert.match(await first.innerText(), FAILING_VERSION);
  await browser.picture(page, 'explore-differs');
  await first.hover();
  await by.click(first.getByRole('button', { name: 'Traces' }));
  await by.click(page.locator('.traces tbody a').first());
  await page.waitForURL(/\/ui\/trace\/[0-9a-f]{32}/);
  assert.ok(by.made <= 2, 'one click is left for the logs');
});

test('a log line in Go to opens its trace', async () => {
  const page = await browser.page('services');
  await page.keyboard.press('Control+k');
  await page.getByRole('combobox', { name: 'Go to' }).waitFor();
  await page.evaluate((text) => {
    const data = new DataTransfer();
    data.setData('text', text);
    document.activeElement?.dispatchEvent(new ClipboardEvent('paste', { clipboardData: data, bubbles: true, cancelable: true }));
  }, `2026-01-31T14:00:00Z ERROR payment failed trace_id=${PLANTED.failing} order=1234567890123456`);
  await page.waitForURL(new RegExp(`/ui/trace/${PLANTED.failing}`));
});

test('some requests are slow: the slowest, what they share, and where their time goes', async () => {
  const page = await browser.page('');
  const by = clicks();
  await by.click(page.getByRole('button', { name: 'slowest 5 %' }));
  const first = firstValue(page);
  await first.waitFor();
  await first.hover();
  await by.click(first.getByRole('button', { name: 'Include' }));
  await by.click(page.getByRole('link', { name: 'Time breakdown' }));
  const most = page.locator('.spent tbody tr').first();
  await most.waitFor();
  assert.match(await most.innerText(), /SELECT stock/);
  await browser.picture(page, 'explore-time');
  assert.ok(by.made <= 3);
});

test('is it us or somebody below: the map, the calls that fail, and their traces', async () => {
  const page = await browser.page('map?service=checkout&callers=1');
  const by = clicks();
  await page.locator('.map').waitFor();
  await browser.picture(page, 'map');
  await by.click(page.getByRole('link', { name: /shop calls checkout/ }));
  await by.click(page.locator('.traces tbody a').first());
  await page.waitForURL(/\/ui\/trace\//);
  assert.ok(by.made <= 3);
});

test('is the new version fine: versions side by side', async () => {
  const page = await browser.page('');
  const by = clicks();
  await by.click(page.getByRole('navigation', { name: 'Pages' }).getByRole('link', { name: 'Services' }));
  // The page before, which stays until then, has links to the service as well.
  await page.getByRole('heading', { name: 'Services', exact: true }).waitFor();
  await by.click(page.getByRole('link', { name: 'checkout' }));
  const bad = page.locator('section', { hasText: 'Versions' }).getByRole('row', { name: PLANTED.failingVersion });
  await bad.waitFor();
  const failed = Number(/([\d.]+) %/.exec(await bad.innerText())?.[1]);
  assert.ok(failed > 70 * PLANTED.failingShare, `${failed} % failed`);
  await browser.picture(page, 'service');
  assert.equal(by.made, 2);
});

test('nothing known: what stands out is on the first page, and tells its cause', async () => {
  const page = await browser.page('');
  const by = clicks();
  await by.click(page.getByRole('region', { name: 'Anomalies' }).getByRole('link', { name: /^checkout/ }));
  const first = firstValue(page);
  await first.waitFor();
  assert.match(await first.innerText(), FAILING_VERSION);
  assert.equal(by.made, 1);
});
