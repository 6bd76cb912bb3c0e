// Services, the map and word search on a small shop. For 20 minutes a new version is slow, a partner times out, and a queue backs up.

import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { openBrowser } from './support/browser.js';
import { request, send } from './support/otlp.js';
import { startServer } from './support/server.js';

/** @typedef {import('./support/otlp.js').Span} Span */

/** @type {Awaited<ReturnType<typeof openBrowser>>} */
let browser;
/** @type {import('./support/server.js').Server} */
let server;

const NOW = Date.now();
const traceOf = (/** @type {number} */ number) => (number + 1).toString(16).padStart(32, 'a');

/** One order every ten seconds, counting back from now. @param {number} number @returns {Span[]} */
function order(number) {
  const [start, isBad] = [NOW - 40_000 - number * 10_000, number < 120];
  const id = (/** @type {number} */ index) => (number * 16 + index).toString(16).padStart(16, '0');
  /** @param {number} index @param {number} parent @param {string} service @param {number} kind @param {Partial<Span>} [overrides] @returns {Span} */
  const span = (index, parent, service, kind, overrides = {}) => ({
    ...{ trace: traceOf(number), id: id(index), parent: parent ? id(parent) : '', service, name: `${service} works`, kind, start },
    ...{ duration: 10, ...overrides },
  });
  return [
    span(1, 0, 'checkout', 2, number % 10 === 0 ? { failure: `card ${number} declined: limit exceeded` } : {}),
    span(2, 1, 'pricing', 2, isBad && number % 2 ? { version: '2.0.0', duration: 700 } : {}),
    span(3, 1, 'payments', 2, { attributes: { 'shop.carrier': number === 7 ? 'Slow Pigeon (v2)' : 'van' } }),
    span(4, 3, 'payments', 3, {
      attributes: { 'server.address': 'fraud.internal' },
      ...(isBad && number % 4 === 0 ? { failure: 'timeout after 250 ms' } : {}),
      events: number === 9 ? [{ name: 'retry' }, { name: 'exception', attributes: { 'exception.type': 'SocketTimeoutException' } }] : [],
    }),
    span(5, 1, 'checkout', 4),
    span(6, 5, 'shipping', 5, { start: start + 10 + (isBad ? 20_000 : 20) }),
  ];
}

before(async () => {
  [browser, server] = await Promise.all([openBrowser(), startServer()]);
  await send(server.url, Array.from({ length: 600 }, (_, number) => order(number)).flat());
});
after(() => browser.close(server));

/** @param {string} path @param {import('./support/browser.js').PageOptions} [options] */
const visit = (path, options) => browser.page(`${server.url}/ui/${path}`, options);

test('the map does not blame a service for its caller, and shows the partner and the queue wait', async () => {
  const page = await visit('map');
  await page.getByRole('link', { name: /checkout calls payments: .* 0 % failed/ }).waitFor();
  await page.getByText('waits 20.0 s, was 20.0 ms').waitFor();
  await page.getByRole('button', { name: 'Only slow and failing' }).click();
  await page.getByRole('link', { name: /checkout calls payments/ }).waitFor({ state: 'detached' });
  await page.getByRole('searchbox', { name: 'Find a service' }).fill('FRAUD');
  await page.getByText('1 of 5 pairs are shown').waitFor();
  await page.getByRole('link', { name: /payments calls fraud.internal/ }).click();
  await page
    .getByText(/\b(8|9|10)(\.\d)? % failed/)
    .first()
    .waitFor();
});

test('services are grouped by namespace, and a click expands a group', async () => {
  const page = await visit('map');
  const namespaces = ['pricing', 'payments'].map((name) => ({
    'resource_attr:service.name': name,
    'resource_attr:service.namespace': 'money',
  }));
  await page.route('**/logsql/query', (route) => route.fulfill({ body: namespaces.map((row) => JSON.stringify(row)).join('\n') }));
  await page.getByRole('button', { name: 'by namespace' }).click();
  await page.getByRole('link', { name: 'money (2)' }).click();
  await page.getByText('3 of 5 pairs are shown').waitFor();
  await page.getByRole('link', { name: 'pricing', exact: true }).waitFor();
});

test('changed services come first, and a service can be found by name', async () => {
  const page = await visit('services');
  assert.match(await page.locator('.measured tbody tr').first().innerText(), /pricing\s+slower since \d\d:\d\d/);
  await page.keyboard.press('/');
  await page.keyboard.type('ship');
  await page.keyboard.press('Enter');
  await page.getByText('p95 20.0 s, usually 20.0 ms').waitFor();
});

test('a service that has stopped comes first as an outage, also in a long range', async () => {
  const orders = Array.from({ length: 600 }, (_, number) => order(number)).flat();
  // A job that runs for eight minutes in every 25, most recently 13 minutes ago.
  const isJobRunning = (/** @type {number} */ start) => ((NOW - start) / 60_000 + 12) % 25 < 8;
  const spans = orders.filter(
    ({ service, kind, start }) =>
      service === 'pricing' ||
      (service === 'shipping' && start < NOW - 15 * 60_000) ||
      (service === 'payments' && kind === 2 && isJobRunning(start)),
  );
  const headers = { 'Content-Type': 'application/json', AccountID: '5' };
  assert.ok((await fetch(`${server.url}/v1/traces`, { method: 'POST', headers, body: request(spans) })).ok);
  for (const range of ['30m', '1h', '24h']) {
    const page = await visit(`services?tenant=5:0&range=${range}`);
    const rows = page.locator('.measured tbody tr');
    assert.match(await rows.first().innerText(), /^\s*shipping\s+no requests since/);
    assert.equal(await rows.filter({ hasText: 'no requests' }).count(), 1);
    await page.close();
  }
});

test('a service shows its durations over time, and when a slower version appeared', async () => {
  const page = await visit('services?service=pricing');
  await page.getByRole('row', { name: /2\.0\.0 70× slower than 1\.0\.0/ }).waitFor();
  await page.locator('.service-charts').getByRole('img', { name: 'p95 over time, from 10.0 ms to 700 ms' }).waitFor();
  await page.locator('.chart-mark-label', { hasText: '2.0.0' }).first().waitFor();
});

test('errors that differ only in numbers are grouped, with a real message', async () => {
  const page = await visit('services?service=checkout');
  await page.locator('.errors').waitFor();
  assert.deepEqual(await page.locator('.errors .message').allInnerTexts(), ['card 0 declined: limit exceeded']);
});

test('a word is found in messages, events and fields, also in spans that are not requests', async () => {
  const page = await visit('');
  const field = page.getByRole('combobox', { name: /^Filter/ });
  await field.fill('timeout');
  for (const name of ['message = timeout after 250 ms 30', 'exception.type = SocketTimeoutException 1'])
    await page.getByRole('option', { name, exact: true }).waitFor();
  await field.press('Enter');
  await page.getByRole('button', { name: 'text contains timeout', exact: true }).waitFor();
  await page.locator('.traces tbody tr').nth(30).waitFor();
  await page.getByRole('button', { name: 'Remove text contains timeout' }).click();
  await field.fill('pigeon (v');
  await field.press('Enter');
  await page.getByRole('button', { name: 'text contains pigeon (v', exact: true }).waitFor();
  await page.locator('.traces tbody tr').nth(1).waitFor({ state: 'detached' });
  await page
    .locator(`.traces a[href*="${traceOf(7)}"]`)
    .first()
    .waitFor();
});

test('Go to lists recently opened traces and filters', async () => {
  const page = await visit('?q=duration:>5ms');
  await page.getByRole('combobox', { name: /^Filter/ }).fill('kind = server');
  await page.keyboard.press('Enter');
  await page.getByRole('button', { name: 'kind = server', exact: true }).waitFor();
  await page.locator('.traces tbody a').first().click();
  await page.waitForFunction(() => localStorage.getItem('vt.opened')?.includes('"trace"'));
  const trace = new URL(page.url()).pathname;
  await page.goto(`${server.url}/ui/live`);
  await page.getByRole('button', { name: /^Go to/ }).click();
  await page.getByRole('option', { name: /^duration > 5ms, kind = server/ }).waitFor();
  assert.equal(await page.getByRole('option', { name: /filter,/ }).count(), 1);
  await page.keyboard.press('Enter');
  await page.waitForURL((url) => url.pathname === trace);
});

test('an invalid time is reported, and Apply stays within the window', async () => {
  const page = await visit('live', { width: 1000 });
  await page.getByRole('link', { name: 'Map', exact: true }).click();
  await page.getByRole('button', { name: /^1h/ }).click();
  await page.keyboard.type('14:00 - 25:61');
  await page.keyboard.press('Enter');
  await page.getByRole('alert').getByText('“25:61” is not a valid time.').waitFor();
  const box = await page.getByRole('button', { name: 'Apply', exact: true }).boundingBox();
  assert.ok(box && box.x + box.width <= 1000);
});

test('each service has its own color, which is the same on every page', async () => {
  const colors = new Map();
  for (const [path, marks] of /** @type {const} */ ([
    ['services', '.measured a.whole'],
    ['map', '.node.service:not(.faint)'],
    ['map?view=table&find=shipping', '.calls td:has(.mark)'],
  ])) {
    const page = await visit(path);
    await page.locator(marks).first().waitFor();
    const colorOf = (/** @type {Element[]} */ all) =>
      all.map((element) => [element.textContent, getComputedStyle(element.querySelector('.mark') ?? element).getPropertyValue('--c')]);
    for (const [service, color] of await page.locator(marks).evaluateAll(colorOf)) {
      assert.equal(colors.get(service) ?? color, color, `${service} in ${path}`);
      colors.set(service, color);
    }
    await page.close();
  }
  assert.equal(new Set(colors.values()).size, 4);
});

test('Status shows no ingestion rate until it has measured one', async () => {
  const page = await visit('status', { clock: true });
  await page.getByText('measuring …').waitFor();
  await page.clock.fastForward(10_000);
  await page.getByText('0 spans per second').waitFor();
});
