// What comes late, in another order than it was asked for, or not at all.

import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { after, before, test } from 'node:test';
import { open, server, still } from './support/browser.js';
import { PLANTED } from './support/corpus.js';
import { send } from './support/otlp.js';

/** @typedef {import('playwright-core').Page} Page */

/** @type {Awaited<ReturnType<typeof open>>} */
let browser;
before(async () => void (browser = await open()));
after(() => browser.close());

/**
 * Holds back what a page asks for.
 * @param {Page} page @param {string | RegExp} url @param {string} [text] Only what is asked for with this text
 * @returns {Promise<() => void>} Lets it go
 */
async function hold(page, url, text = '') {
  let release = () => {};
  const released = new Promise((resolve) => (release = () => resolve(null)));
  await page.route(url, async (route) => {
    if (!text || route.request().postData()?.includes(text)) await released;
    await route.fallback();
  });
  return release;
}

test('after Back, an answer that was still on its way does not change the charts', async () => {
  const [from, to] = [Date.now() - 3_600_000, Date.now()].map((time) => new Date(time).toISOString());
  const page = await browser.page(`?from=${from}&to=${to}`);
  await page.locator('.chart.durations').waitFor();
  const requests = page.getByRole('img', { name: /requests over time/ });
  const shown = await requests.getAttribute('aria-label');
  const release = await hold(page, '**/logsql/query', 'PlaceOrder');
  await page.getByRole('combobox', { name: /^Filter by/ }).fill('name = PlaceOrder');
  await page.keyboard.press('Enter');
  await page.waitForURL(/PlaceOrder/);
  await page.goBack();
  await page.waitForURL((url) => !url.searchParams.has('q'));
  release();
  await page.waitForTimeout(1000);
  assert.equal(await requests.getAttribute('aria-label'), shown);
});

test('more traces of a list that was left do not count in the next one', async () => {
  const page = await browser.page('');
  const isMore = /logsql\/traces\?.*before=/;
  const release = await hold(page, isMore);
  await page.getByRole('button', { name: 'More', exact: true }).click();
  await page.getByRole('button', { name: 'Duration', exact: true }).click();
  await page.locator('.traces th[aria-sort] :text("Duration")').waitFor();
  const answered = page.waitForResponse(isMore);
  release();
  await answered;
  await page.waitForTimeout(500);
  assert.match(await page.locator('.view .tab-line').innerText(), /^50 /);
});

test('the next filter can be typed while the server is asked for the fields of the last one', async () => {
  const page = await browser.page('');
  const release = await hold(page, '**/logsql/field_names');
  await page.getByRole('combobox', { name: /^Filter by/ }).focus();
  for (const typed of ['duration > 1ms', 'kind = server']) {
    await page.keyboard.type(typed);
    await page.keyboard.press('Enter');
  }
  release();
  await page.waitForURL((url) => url.searchParams.get('q') === 'duration:>1ms kind:=server');
});

test('a mistyped query that is corrected at once leaves no error', async () => {
  const page = await browser.page('live', { mayFail: true });
  await hold(page, '**/logsql/query_time_range');
  const asked = page.waitForRequest('**/logsql/query_time_range');
  await page.goto(`${server}/ui/?q=foo:%3E`);
  await asked;
  await hold(page, '**/logsql/query');
  await page.getByRole('button', { name: /^Remove/ }).click();
  await page.waitForURL((url) => !url.searchParams.has('q'));
  await page.waitForTimeout(300);
  assert.equal(await page.locator('.refused').textContent(), '');
});

test('a click counts also where the button is drawn anew while it is pressed', async () => {
  const page = await browser.page('live');
  const release = await hold(page, '**/logsql/query', 'count_uniq');
  await page.getByRole('link', { name: 'Explore', exact: true }).click();
  const line = page.locator('.view .tab-line');
  await line.getByText('50 traces').waitFor();
  await page.locator('.chart.durations').waitFor();
  // What comes above the line must not move it away from the mouse.
  await still(page);
  await line.getByRole('button', { name: 'Copy query' }).hover();
  await page.mouse.down();
  release();
  await line.getByText(/^50 of/).waitFor();
  await page.mouse.up();
  await page.getByRole('button', { name: 'LogsQL', exact: true }).waitFor();
});

test('Go to shows what was typed last, also when ids before it cannot be looked up', async () => {
  const page = await browser.page('live', { mayFail: true });
  await page.route('**/logsql/query', (route) => route.fulfill({ status: 500, contentType: 'text/plain', body: 'no' }));
  const release = await hold(page, '**/logsql/query', 'trace_id');
  await page.keyboard.press('Control+k');
  const field = page.getByRole('combobox', { name: 'Go to' });
  await field.fill(`${'a'.repeat(32)} ${'b'.repeat(32)}`);
  await page.getByText('Looking up these IDs').waitFor();
  await field.fill('map');
  await page.getByRole('option', { name: 'Map' }).waitFor();
  const failed = page.waitForResponse((answer) => answer.request().postData()?.includes('trace_id') ?? false);
  release();
  await failed;
  await page.waitForTimeout(300);
  assert.equal(await page.getByRole('option', { name: /^Trace/ }).count(), 0);
});

test('rows show the attribute that was chosen last, whatever answer comes last', async () => {
  const trace = randomBytes(16).toString('hex');
  const attributes = { early: 'one', late: 'two' };
  await send(server, [
    { trace, id: '00000000000000e1', service: 'shop', name: 'get', kind: 2, start: Date.now() - 600_000, duration: 10, attributes },
  ]);
  const page = await browser.page(`trace/${trace}`);
  const ofEarly = /outline\?.*early/;
  const release = await hold(page, ofEarly);
  const details = page.getByRole('complementary', { name: 'Details' });
  for (const attribute of ['early one', 'late two']) {
    await details.getByRole('button', { name: attribute }).click();
    await details.getByRole('button', { name: 'Show in rows' }).last().click();
  }
  const row = page.getByRole('row', { name: /^shop, get, .*, two/ });
  await row.waitFor();
  const answered = page.waitForResponse(ofEarly);
  release();
  await answered;
  await page.waitForTimeout(300);
  assert.equal(await row.count(), 1);
});

test('Back leads to the form of a comparison also while traces are being read', async () => {
  const page = await browser.page('compare');
  const release = await hold(page, /select\/ui\/compare/);
  const field = page.getByRole('textbox', { name: 'ID of this trace' });
  await field.fill(PLANTED.slow);
  await page.getByRole('button', { name: 'Compare' }).click();
  await page.waitForURL(/a=/);
  await page.goBack();
  release();
  await page.waitForTimeout(1000);
  await field.waitFor();
});

test('Back leads to where one was in a list, also when what is above it comes later', async () => {
  const page = await browser.page('');
  const link = page.locator('.traces tbody a').nth(25);
  await link.waitFor();
  await page.locator('.chart.durations').waitFor();
  await still(page);
  // Scrolls as far as a click does.
  await link.hover();
  const place = await page.evaluate(() => window.scrollY);
  assert.ok(place > 100, `${place} px`);
  await link.click();
  await page.getByRole('treegrid', { name: 'Spans' }).waitFor();
  const release = await hold(page, '**/logsql/query');
  await page.goBack();
  await page.waitForFunction(() => window.scrollY > 0 && document.querySelector('.traces') !== null);
  release();
  await page.locator('.chart.durations').waitFor();
  await still(page);
  assert.equal(await page.evaluate(() => window.scrollY), place);
});

test('whoever comes back to a page while it is loaded gets it once', async () => {
  const page = await browser.page('services');
  const release = await hold(page, '**/map/page.js');
  let asked = 0;
  page.on('request', (request) => {
    if (request.url().includes('/logsql/calls')) asked += 1;
  });
  for (const name of ['Map', 'Live', 'Map']) await page.getByRole('navigation', { name: 'Pages' }).getByRole('link', { name }).click();
  release();
  await page.locator('.map').waitFor();
  // The calls of now and of the time before.
  assert.equal(asked, 2);
});

test('a page whose files do not come says so, and a click tries again', async () => {
  const page = await browser.page('services', { mayFail: true });
  await page.route('**/map/page.js', (route) => route.abort());
  await page.getByRole('link', { name: 'Map', exact: true }).click();
  await page.getByText('This page could not be loaded').waitFor();
  await page.unroute('**/map/page.js');
  await page.getByRole('button', { name: 'Reload' }).click();
  await page.locator('.map').waitFor();
});

test('a view whose files do not come says so', async () => {
  for (const [path, file, view] of /** @type {const} */ ([
    ['', 'explore/groups.js', 'Groups'],
    [`trace/${PLANTED.slow}`, 'trace/flame.js', 'Flame graph'],
  ])) {
    const page = await browser.page(path, { mayFail: true });
    await page.route(`**/${file}`, (route) => route.abort());
    await page.getByRole('link', { name: view, exact: true }).click();
    await page.getByText('This view could not be loaded').waitFor();
    await page.close();
  }
});

test('a map that cannot be read does not say that nobody calls', async () => {
  const page = await browser.page('live', { mayFail: true });
  await page.route('**/logsql/calls', (route) =>
    route.fulfill({ status: 403, contentType: 'text/plain', body: 'no permission to select' }),
  );
  await page.getByRole('link', { name: 'Map', exact: true }).click();
  const refused = page.getByText('Access denied');
  await refused.waitFor();
  await page.getByRole('button', { name: 'Table view' }).click();
  await page.getByRole('button', { name: 'Map view' }).waitFor();
  assert.ok(await refused.isVisible());
});
