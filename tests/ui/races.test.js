// Responses that arrive late, out of order or not at all.

import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { after, before, test } from 'node:test';
import { hold, openBrowser, pathAtRoot, server, waitUntilStable } from './support/browser.js';
import { PLANTED } from './support/corpus.js';
import { send } from './support/otlp.js';

/** @type {Awaited<ReturnType<typeof openBrowser>>} */
let browser;
before(async () => void (browser = await openBrowser()));
after(() => browser.close());

test('after Back, a pending response does not change the charts', async () => {
  const [from, to] = [Date.now() - 3_600_000, Date.now()].map((time) => new Date(time).toISOString());
  const page = await browser.page(`?from=${from}&to=${to}`);
  await page.locator('.chart.durations').waitFor();
  const requests = page.getByRole('img', { name: /root spans over time/ });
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

test('a late page of the previous trace list is not added to the next list', async () => {
  const page = await browser.page('');
  const nextPageRequest = /logsql\/traces\?.*limit=100/;
  const release = await hold(page, nextPageRequest);
  const requested = page.waitForRequest(nextPageRequest);
  const aborted = page.waitForEvent('requestfailed', (request) => nextPageRequest.test(request.url()));
  await page.getByRole('button', { name: 'More', exact: true }).click();
  await requested;
  await page.getByRole('button', { name: 'Duration', exact: true }).click();
  await page.locator('.traces th[aria-sort] :text("Duration")').waitFor();
  release();
  await aborted;
  assert.match(await page.locator('.view .tab-line').innerText(), /^50 /);
});

test('the next filter can be typed while the key of the last one is being looked up', async () => {
  const page = await browser.page('');
  const release = await hold(page, '**/logsql/query', 'took');
  await page.getByRole('combobox', { name: /^Filter by/ }).focus();
  for (const typed of ['took > 1ms', 'kind = server']) {
    await page.keyboard.type(typed);
    await page.keyboard.press('Enter');
  }
  release();
  await page.waitForURL((url) => url.searchParams.get('q') === 'duration:>1ms kind:=server');
});

test('a mistyped query that is corrected immediately leaves no error', async () => {
  const page = await browser.page('live', { mayFail: true });
  await hold(page, '**/logsql/query_time_range');
  const requested = page.waitForRequest('**/logsql/query_time_range');
  await page.goto(`${server}/ui/?q=foo:%3E`);
  await requested;
  await hold(page, '**/logsql/query');
  await page.getByRole('button', { name: /^Remove/ }).click();
  await page.waitForURL((url) => !url.searchParams.has('q'));
  await page.waitForTimeout(300);
  assert.equal(await page.locator('.refused').textContent(), '');
});

test('a click counts even if the button is redrawn while it is pressed', async () => {
  const page = await browser.page('live');
  const release = await hold(page, '**/logsql/query', 'count_uniq');
  await page.getByRole('link', { name: 'Explore', exact: true }).click();
  const line = page.locator('.view .tab-line');
  await line.getByText('50 traces').waitFor();
  await page.locator('.chart.durations').waitFor();
  // Content that loads above the line must not move it away from the mouse.
  await waitUntilStable(page);
  await line.getByRole('button', { name: 'Copy query' }).hover();
  await page.mouse.down();
  release();
  await line.getByText(/^50 of/).waitFor();
  await page.mouse.up();
  await page.getByRole('button', { name: 'LogsQL', exact: true }).waitFor();
});

test('Go to shows results for the latest input, even if an earlier ID lookup fails', async () => {
  const page = await browser.page('live', { mayFail: true });
  await page.route('**/logsql/query', (route) => route.fulfill({ status: 500, contentType: 'text/plain', body: 'no' }));
  const release = await hold(page, '**/logsql/query', 'trace_id');
  await page.keyboard.press('Control+k');
  const field = page.getByRole('combobox', { name: 'Go to' });
  await field.fill(`${'a'.repeat(32)} ${'b'.repeat(32)}`);
  await page.getByText('Looking up these IDs').waitFor();
  await field.fill('map');
  await page.getByRole('option', { name: 'Map' }).waitFor();
  const failed = page.waitForResponse((response) => response.request().postData()?.includes('trace_id') ?? false);
  release();
  await failed;
  await page.waitForTimeout(300);
  assert.equal(await page.getByRole('option', { name: /^Trace/ }).count(), 0);
});

test('rows show the attribute chosen last, regardless of response order', async () => {
  const trace = randomBytes(16).toString('hex');
  const attributes = { early: 'one', late: 'two' };
  await send(server, [
    { trace, id: '00000000000000e1', service: 'shop', name: 'get', kind: 2, start: Date.now() - 600_000, duration: 10, attributes },
  ]);
  const page = await browser.page(pathAtRoot(trace));
  const earlyRequest = /outline\?.*early/;
  const release = await hold(page, earlyRequest);
  const details = page.getByRole('complementary', { name: 'Details' });
  for (const attribute of ['early one', 'late two']) {
    await details.getByRole('button', { name: attribute }).click();
    await details.getByRole('button', { name: 'Show in rows' }).last().click();
  }
  const row = page.getByRole('row', { name: /^shop, get, .*, two/ });
  await row.waitFor();
  const responded = page.waitForResponse(earlyRequest);
  release();
  await responded;
  await page.waitForTimeout(300);
  assert.equal(await row.count(), 1);
});

test('Back returns to the comparison form while traces are loading', async () => {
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

test('Back restores the scroll position, even if the content above loads later', async () => {
  const page = await browser.page('');
  const link = page.locator('.traces tbody a').nth(25);
  await link.waitFor();
  await page.locator('.chart.durations').waitFor();
  await waitUntilStable(page);
  // Scrolls as far as a click does.
  await link.hover();
  const position = await page.evaluate(() => window.scrollY);
  assert.ok(position > 100, `${position} px`);
  await link.click();
  await page.getByRole('treegrid', { name: 'Spans' }).waitFor();
  const release = await hold(page, '**/logsql/query');
  await page.goBack();
  await page.waitForFunction(() => window.scrollY > 0 && document.querySelector('.traces') !== null);
  release();
  await page.locator('.chart.durations').waitFor();
  await waitUntilStable(page);
  assert.equal(await page.evaluate(() => window.scrollY), position);
});

test('returning to a page that is still loading opens it only once', async () => {
  const page = await browser.page('services');
  const release = await hold(page, '**/map/page.js');
  let requestCount = 0;
  page.on('request', (request) => {
    if (request.url().includes('/logsql/calls')) requestCount += 1;
  });
  for (const name of ['Map', 'Live', 'Map']) await page.getByRole('navigation', { name: 'Pages' }).getByRole('link', { name }).click();
  release();
  await page.locator('.map').waitFor();
  // One request for the time range and one for the previous period.
  assert.equal(requestCount, 2);
});

test('a page whose modules fail to load shows an error and can be retried', async () => {
  const page = await browser.page('services', { mayFail: true });
  await page.route('**/map/page.js', (route) => route.abort());
  await page.getByRole('link', { name: 'Map', exact: true }).click();
  await page.getByText('This page could not be loaded').waitFor();
  await page.unroute('**/map/page.js');
  await page.getByRole('button', { name: 'Reload' }).click();
  await page.locator('.map').waitFor();
});

test('a view whose modules fail to load shows an error', async () => {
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

test('a failed map request is not shown as a map without calls', async () => {
  const page = await browser.page('live', { mayFail: true });
  await page.route('**/logsql/calls', (route) =>
    route.fulfill({ status: 403, contentType: 'text/plain', body: 'no permission to select' }),
  );
  await page.getByRole('link', { name: 'Map', exact: true }).click();
  const denied = page.getByText('Access denied');
  await denied.waitFor();
  await page.getByRole('button', { name: 'Table view' }).click();
  await page.getByRole('button', { name: 'Map view' }).waitFor();
  assert.ok(await denied.isVisible());
});

test('without a connection, Explore shows one notice, which reloads all parts', async () => {
  const page = await browser.page('?tab=groups', { mayFail: true });
  await page.locator('.groups tbody tr').first().waitFor();
  await waitUntilStable(page);
  await page.route('**/select/logsql/**', (route) => route.abort());
  await page.getByRole('button', { name: 'Root spans', exact: true }).click();
  await page.locator(':popover-open').getByText('All spans').click();
  for (const part of ['.facts', '.charts', '.view']) await page.locator(`${part} .offline`).waitFor({ state: 'attached' });
  assert.equal(await page.locator('.offline:visible').count(), 1);
  await page.unroute('**/select/logsql/**');
  await page.locator('.offline:visible').getByRole('button', { name: 'Try again' }).click();
  await page.waitForFunction(() => document.querySelector('.offline') === null);
});
