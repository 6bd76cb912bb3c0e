// Everyday tasks on traces like those of Jaeger's HotROD: a lock, sequential calls with handled errors, and a pool of three workers.

import assert from 'node:assert/strict';
import { text } from 'node:stream/consumers';
import { after, before, test } from 'node:test';
import { openBrowser, waitUntilStable } from './support/browser.js';
import { send } from './support/otlp.js';
import { startServer } from './support/server.js';

/** @typedef {import('./support/otlp.js').Span} Span */

const NOW = Date.now();
const MINUTE = 60_000;
const traceId = (/** @type {number} */ number) => String(number).padStart(32, 'a');

/** Every second request waits for the lock. @param {number} number @param {number} origin */
function dispatch(number, origin) {
  /** @type {Span[]} */
  const spans = [];
  /** @param {Omit<Span, 'trace' | 'id'>} span Its start is relative */
  const add = (span) => {
    const id = String(spans.length + 1).padStart(16, '0');
    spans.push({ ...span, trace: traceId(number), id, start: origin + span.start });
    return id;
  };
  const wait = number % 2 ? 0 : 400;
  const events = [{ name: 'Received' }, { name: 'Dispatched', attributes: { driver: `T${number}` } }];
  const parent = add({
    service: 'frontend',
    name: 'dispatch',
    kind: 2,
    start: 0,
    duration: 500 + wait,
    events,
    attributes: { 'rpc.grpc.status_code': 0 },
  });
  const waiting = wait ? [{ name: `Waiting for lock behind ${number} transactions` }] : [];
  const lockEvents = [...waiting, { name: 'Acquired lock', at: wait }];
  add({
    parent,
    service: 'mysql',
    name: 'SELECT',
    kind: 3,
    start: 0,
    duration: 100 + wait,
    events: lockEvents,
    attributes: { 'peer.service': 'mysql' },
  });
  const timeout = { failure: 'An error occurred', events: [{ name: 'exception', attributes: { 'exception.message': 'redis timeout' } }] };
  for (let call = 0; call < 6; call++) {
    const timing = { start: 100 + wait + call * 30, duration: 30 };
    add({
      parent,
      service: 'redis',
      name: 'GetDriver',
      kind: 3,
      ...timing,
      attributes: { call, request: number },
      ...(call ? {} : timeout),
    });
    const pooled = { start: 300 + wait + Math.floor(call / 3) * 100, duration: 100 };
    const client = add({ parent, service: 'frontend', name: 'HTTP GET', kind: 3, ...pooled });
    add({ parent: client, service: 'route', name: 'route', kind: 2, ...pooled });
  }
  return spans;
}

/** @param {number} number @param {Partial<Span>} span @returns {Span} */
const singleSpan = (number, span) => ({
  trace: traceId(number),
  id: '1'.repeat(16),
  service: 'jobs',
  name: 'job',
  kind: 2,
  start: NOW - MINUTE,
  duration: 5,
  ...span,
});

/** @type {Awaited<ReturnType<typeof openBrowser>>} */
let browser;
/** @type {import('./support/server.js').Server} */
let server;
before(async () => {
  [browser, server] = await Promise.all([openBrowser(), startServer()]);
  await send(server.url, [
    ...Array.from({ length: 40 }, (_, index) => dispatch(index + 1, NOW - 10 * MINUTE + index * 1000)).flat(),
    ...dispatch(41, NOW - (24 * 60 + 10) * MINUTE),
    singleSpan(50, { failure: 'the only failed request' }),
    singleSpan(51, {
      service: 'ci',
      name: 'build',
      kind: 1,
      start: NOW - 41 * MINUTE,
      duration: 40 * MINUTE,
      failure: 'exit 1',
      events: [{ name: 'Stopped', attributes: { stage: 'linking' } }],
    }),
  ]);
});
after(() => browser.close(server));

/** @param {string} path @param {import('./support/browser.js').PageOptions} [options] */
const visit = (path, options) => browser.page(`${server.url}/ui/${path}`, options);
/** @param {import('playwright-core').Page} page @param {string} name */
const click = (page, name) => page.getByRole('button', { name, exact: true }).click();

test('a filter that matches spans shows their traces', async () => {
  const page = await visit('');
  for (const [typed = '', expected = ''] of [
    ['error=true', '42 traces'],
    ['driver=T1', '1 trace'],
    ['service = mysql', '40 traces'],
    ['call=1 request=7', '1 trace'],
  ]) {
    await page.goto(`${server.url}/ui/`);
    await page.getByRole('combobox', { name: /Filter/ }).fill(typed);
    await page.keyboard.press('Enter');
    await page.waitForURL(typed.startsWith('driver') ? /q=/ : /auto=spans/);
    await page.locator('.view').getByText(expected, { exact: true }).waitFor();
  }
  await click(page, 'Remove call = 1');
  await click(page, 'Remove request = 7');
  await page.getByRole('heading', { name: '42 root spans' }).waitFor();
  assert.equal(await page.locator('.caveats').isVisible(), false);
});

test('a long build that just failed is listed, although no span is counted', async () => {
  const page = await visit('?range=15m&q=name:=build');
  await page.getByRole('link', { name: /ci build/ }).waitFor();
  await page.getByText('Some matching spans started before this time range').waitFor();
  await browser.picture(page, 'long-build');
  await page.getByRole('link', { name: 'Errors', exact: true }).click();
  await click(page, 'Extend the time range');
  await page
    .locator('.view')
    .getByText(/^exit /)
    .waitFor();
});

test('the service and attributes of a long build can be picked and typed', async () => {
  const page = await visit('?range=15m');
  const build = page.getByRole('link', { name: /ci build/ });
  await click(page, 'Service');
  await page.getByRole('option', { name: /^ci/ }).click();
  await page.waitForURL(/auto=runs/);
  await build.waitFor();
  for (const typed of ['stage=linking', 'linking']) {
    await page.goto(`${server.url}/ui/?range=15m`);
    const otherTimes = page.waitForResponse((response) => /%21_time/.test(response.request().postData() ?? ''));
    await page.getByRole('combobox', { name: /Filter/ }).fill(typed);
    await page.keyboard.press('Enter');
    await page.locator('.view').getByText('1 trace', { exact: true }).waitFor();
    await build.waitFor();
    // The build started before the range, but it is listed, and so is no further match.
    assert.doesNotMatch(await (await otherTimes).text(), /"last":"\d/);
  }
});

test('Differences names the event of the slow spans, and filters by it', async () => {
  const page = await visit('?q=name:=SELECT&of=spans&tab=differs&kind=all&select=now-1h..now,300ms..');
  const row = page.locator('.differs tr', { hasText: 'Waiting for lock behind <N> transactions' });
  assert.deepEqual(await row.waitFor().then(() => row.locator('.n').allInnerTexts()), ['100 %', '0 %']);
  await row.getByRole('button', { name: 'Include' }).click();
  await page.getByRole('heading', { name: '20 spans' }).waitFor();
});

test('a trace shows its lock, sequential calls and worker pool without a click', async () => {
  const page = await visit(`trace/${traceId(40)}`);
  const lock = page.getByRole('row', { name: /400 ms after “Waiting for lock behind 40 transactions”/ });
  await lock.waitFor();
  assert.equal(await lock.locator('.event-marks path').count(), 2);
  assert.equal(await page.locator('#row-0 .span-more').innerText(), '');
  await page.getByRole('row', { name: /HTTP GET, 6 calls, 200 milliseconds, → route, 3 at a time/ }).waitFor();
  await page.getByText('fails as usual, in 16.7 % of calls').waitFor();
  await page
    .getByRole('row', { name: /GetDriver, 6 calls.*sequential/ })
    .locator('.span-fold')
    .click();
  await page.getByRole('row', { name: /redis timeout/ }).waitFor();
});

test('an operation is picked from lists, compared with yesterday and downloaded', async () => {
  const page = await visit('');
  await click(page, 'Service');
  await page.getByRole('option', { name: /^redis/ }).click();
  await click(page, 'Operation');
  await page.getByRole('option', { name: /^GetDriver/ }).click();
  await page.getByRole('heading', { name: '240 spans' }).waitFor();
  await click(page, 'Error rate');
  await page.getByRole('img', { name: 'Error rate over time' }).waitFor();
  await click(page, 'vs. earlier');
  await click(page, 'Compare with yesterday');
  await page.getByText(/Same time yesterday: 6 spans · 16.7 % failed .* p99 30.0 ms/).waitFor();
  await page.locator('.durations path.earlier[d^="M0."]').waitFor({ state: 'attached' });
  await click(page, 'Download');
  const [download] = await Promise.all([page.waitForEvent('download'), click(page, 'CSV')]);
  const lines = (await text(await download.createReadStream())).trim().split('\r\n');
  assert.equal(lines.length, 41);
  assert.match(lines[1] ?? '', new RegExp(`^${traceId(40)},.*,frontend,dispatch,900000000,20,1,redis,GetDriver,`));
  await browser.look(page, 'explore-yesterday');
});

test('a service without versions has no caveat', async () => {
  const page = await visit('services?service=frontend');
  await page.getByRole('row', { name: /dispatch/ }).waitFor();
  await waitUntilStable(page);
  assert.equal(await page.locator('.caveats').isVisible(), false);
});

test('a database whose spans name it as their peer does not call itself', async () => {
  const page = await visit('map');
  await page.getByRole('link', { name: /frontend calls mysql/ }).waitFor();
  assert.equal(await page.getByRole('link', { name: /mysql calls mysql/ }).count(), 0);
});

test('a refresh shows late spans, also in a fixed time range', async () => {
  const page = await visit(`?q=name:=job&from=${NOW - 5 * MINUTE}&to=${NOW}`, { clock: true });
  await page.getByRole('heading', { name: '1 request' }).waitFor();
  await send(server.url, [singleSpan(52, {})]);
  await click(page, 'Refresh');
  await page.getByRole('heading', { name: '2 requests' }).waitFor();
  await send(server.url, [singleSpan(53, {})]);
  // The automatic refresh skips its turn while a panel is loading.
  await waitUntilStable(page);
  await click(page, 'Automatic refresh: off');
  await click(page, 'Every 10s');
  await page.clock.fastForward(10_000);
  await page.getByRole('heading', { name: '3 requests' }).waitFor();
});
