// Whatever a user types or pastes into Explore finds the spans that have it.

import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { assertAccessible, hold, openBrowser } from './support/browser.js';
import { send } from './support/otlp.js';
import { Random } from './support/random.js';
import { startServer } from './support/server.js';

/** @typedef {import('./support/otlp.js').Span} Span */
/** @typedef {import('playwright-core').Page} Page */

const NOW = Date.now();
const HOUR = 3_600_000;
const SEED = Number(process.env['VT_UI_SEED'] ?? 1);
const CUSTOMER_UUID = '3f2b8c1e-9d4a-4b6f-8a21-5c7e0d9f1a34';
const STACK_TRACE = 'at "shop/Cart.load(Cart.java:12)" '.repeat(200).trim();
const random = new Random(SEED);

/** @param {Partial<Span>} span @returns {Span} */
const request = (span) => ({
  trace: random.hex(32),
  id: random.hex(16),
  service: 'shop',
  name: 'order',
  kind: 2,
  start: NOW - 60_000,
  duration: 5,
  ...span,
});

/** @param {number} count @param {Partial<Span>} span */
const requests = (count, span) => Array.from({ length: count }, () => request(span));

/** Values that resemble the syntax of a filter. `id` makes each unique. @type {((id: string) => string | number)[]} */
const SHAPES = [
  (id) => `say "${id}" and 'bye'`,
  (id) => `Error: code ${id}: refused`,
  (id) => `cache-${id}:6379 unreachable`,
  (id) => `ticket=${id} retry=true`,
  (id) => `status=200, got ${id}`,
  (id) => `Map<String, ${id}> cannot be cast`,
  (id) => `C:\\Users\\${id}\\new (1).txt`,
  (id) => `Größe 库存 ${id} #1`,
  () => [8, 4, 4, 4, 12].map((digits) => random.hex(digits)).join('-'),
  () => 9_000_000_000 + random.below(1_000_000_000),
  (id) => `https://example.com/a%20b?id=${id}&b=[1]|2#top`,
  (id) => `SELECT * FROM t WHERE a <> '${id}' OR b >= $1`,
  (id) => `{"user":{"id":"${id}"}}`,
  (id) => `${id}+tag@example.com`,
];

/** The parts of a span that can hold a value. @type {((value: string | number) => Partial<Span>)[]} */
const PLACES = [
  (value) => ({ name: String(value) }),
  (value) => ({ failure: String(value) }),
  (value) => ({ events: [{ name: String(value) }] }),
  (value) => ({ attributes: { 'picked.value': value } }),
  (value) => ({ resource: { 'picked.value': value } }),
  (value) => ({ scope: { 'picked.value': value } }),
  (value) => ({ events: [{ name: 'first' }, { name: 'second', attributes: { 'picked.value': value } }] }),
  (value) => ({ links: [{ trace: random.hex(32), span: random.hex(16), attributes: { 'picked.value': value } }] }),
];

const firstPlace = random.below(PLACES.length);
const PICKED = SHAPES.map((shape, index) => {
  const value = shape(`v${random.hex(8)}`);
  const place = PLACES[(firstPlace + index) % PLACES.length]?.(value);
  return {
    text: String(value),
    isAttribute: JSON.stringify(place).includes('picked.value'),
    span: request({ kind: random.pick([1, 2, 3]), ...place }),
  };
});

const deadlocks = requests(3, { attributes: { 'customer.id': 7 } }).flatMap((parent) => {
  const events = [{ name: 'exception', attributes: { 'exception.message': 'deadlock detected' } }];
  return [parent, request({ trace: parent.trace, parent: parent.id, kind: 3, name: 'UPDATE', events })];
});

/** @type {Awaited<ReturnType<typeof openBrowser>>} */
let browser;
/** @type {import('./support/server.js').Server} */
let server;
before(async () => {
  [browser, server] = await Promise.all([openBrowser(), startServer()]);
  await send(server.url, [
    ...PICKED.map(({ span }) => span),
    ...deadlocks,
    request({ failure: "Your card's security code is incorrect", attributes: { 'order.id': 99044172 } }),
    request({ attributes: { 'order.id': 99044172 }, start: NOW - 30 * HOUR }),
    request({ attributes: { 'client.address': '203.0.113.7' }, start: NOW - 30 * HOUR }),
    ...requests(3, { attributes: { contact: 'ann@example.com' } }),
    ...requests(2, { attributes: { contact: 'joann@example.com' } }),
    request({ attributes: { contact: 'ann@example.com.au' } }),
    request({ failure: 'no cart for customer.id=55' }),
    request({ failure: 'no cart for customer.id=556' }),
    request({ attributes: { statement: 'SELECT price\n  FROM rates' } }),
    request({ events: [{ name: 'exception', attributes: { 'exception.type': 'KeyError', 'exception.message': "'GBP'" } }] }),
    ...requests(12, { failure: 'expected status=200, got 503' }),
    ...requests(17, { failure: 'List<String> cannot be cast to Map' }),
    ...requests(20, { failure: 'db:5432 unreachable' }),
    ...requests(8, { attributes: { 'customer.id': 'cust-42' } }),
    ...requests(7, { attributes: { stack: STACK_TRACE } }),
    ...requests(2, { attributes: { 'customer.id': 123 } }),
    ...requests(5, { attributes: { 'customer.id': 1234 } }),
    ...requests(4, { attributes: { 'customer.id': CUSTOMER_UUID } }),
    ...requests(6, { attributes: { 'account.id': 'acct-900' }, start: NOW - 3 * HOUR }),
    ...requests(2, { attributes: { 'user.email': 'zed@example.com' } }),
    request({ resource: { 'user.email': 'zed@example.com' }, start: NOW - 3 * HOUR }),
    request({ events: [{ name: 'login', attributes: { 'user.email': 'zed@example.com' } }], start: NOW - 3 * HOUR }),
  ]);
});
after(() => browser.close(server));

/** @param {string} [path] */
const visit = (path = '') => browser.page(`${server.url}/ui/${path}`);
/** @param {Page} page */
const filterInput = (page) => page.getByRole('combobox', { name: /^Filter/ });
/** A long query is in the fragment. @param {URL} url */
const queryOf = (url) => url.searchParams.get('q') ?? new URLSearchParams(url.hash.slice(1)).get('q');
/** @param {Page} page */
const currentQuery = (page) => queryOf(new URL(page.url()));
/** @param {Page} page @param {string} traces */
const waitForTraces = (page, traces) => page.locator('.view').getByText(traces, { exact: true }).waitFor();

/** @param {Page} page @param {string} text */
async function addFilter(page, text) {
  const before = currentQuery(page);
  await filterInput(page).fill(text);
  await filterInput(page).press('Enter');
  await page.waitForURL((url) => queryOf(url) !== before);
}

/** @param {Page} page */
async function removeFilter(page) {
  await page.getByRole('button', { name: /^Remove / }).click();
  await page.waitForURL((url) => !queryOf(url));
}

test(`stored values are found as they are, and by their key (seed ${SEED})`, async (context) => {
  const page = await visit();
  for (const { text, isAttribute, span } of PICKED) {
    for (const typed of isAttribute ? [text, `picked.value = ${text}`] : [text]) {
      context.diagnostic(typed);
      await addFilter(page, typed);
      await page.locator(`.traces a[href*="${span.trace}"]`).first().waitFor();
      await waitForTraces(page, '1 trace');
      await removeFilter(page);
      await page.locator('.traces tbody tr').nth(1).waitFor();
    }
  }
});

test('a text is found across line breaks, in quotes although it has a known key, and as an exception', async () => {
  const page = await visit();
  for (const typed of ['SELECT price FROM rates', '"for customer.id=556"', "KeyError: 'GBP'"]) {
    await addFilter(page, typed);
    await waitForTraces(page, '1 trace');
    await removeFilter(page);
    await page.locator('.traces tbody tr').nth(1).waitFor();
  }
});

test('messages that resemble filters, comparisons in other notations, and a text too long for a URL are found', async (context) => {
  const page = await visit();
  // The default limit of nginx.
  await page.route(
    (url) => url.href.length > 8192,
    (route) => route.fulfill({ status: 414 }),
  );
  for (const [typed = '', traces = ''] of [
    ['expected status=200, got 503', '12 traces'],
    ['List<String> cannot be cast', '17 traces'],
    ['"expected status=200, got 503"', '12 traces'],
    ['db:5432 unreachable', '20 traces'],
    [CUSTOMER_UUID, '4 traces'],
    ['customer.id == 7', '3 traces'],
    ["customer.id='cust-42'", '8 traces'],
    [STACK_TRACE, '7 traces'],
  ]) {
    context.diagnostic(typed.slice(0, 40));
    await addFilter(page, typed);
    await waitForTraces(page, traces);
    await removeFilter(page);
  }
});

test('a text with stray characters leads to its traces at all times, and into Find', async () => {
  const page = await visit();
  const press = (/** @type {string} */ name) => page.getByRole('button', { name, exact: true }).click();
  const announced = (/** @type {string} */ text) => page.locator('.unseen[role=status]').getByText(text, { exact: true }).waitFor();
  await addFilter(page, 'Your card’s security code is incorrect');
  await announced('1 trace');
  await removeFilter(page);

  await addFilter(page, '#99044172');
  await announced('0 traces');
  await press('text contains 99044172');
  await waitForTraces(page, '1 trace');
  await press('Include them');
  await waitForTraces(page, '2 traces');
  await page.getByText('also matches outside').waitFor({ state: 'detached' });

  await page.locator('.traces a.whole').first().click();
  const find = page.getByRole('textbox', { name: 'Find in this trace' });
  await page.locator('.find').getByText('1 of 1').waitFor();
  assert.equal(await find.inputValue(), '99044172');
  await find.fill('#99044172');
  await page.locator('.find').getByText('no matches').waitFor();
  await browser.picture(page, 'find-part');
  await press('Find 99044172');
  await page.locator('.find').getByText('1 of 1').waitFor();

  await page.goto(`${server.url}/ui/`);
  await addFilter(page, '203.0.113.7:51234');
  await page.getByText('This part matches outside the time range').waitFor();
  await browser.picture(page, 'explore-part');
  await press('text contains 203.0.113.7');
  await waitForTraces(page, '1 trace');
});

test('the values that contain a text are listed after the traces, and narrow the search', async () => {
  const page = await visit();
  const release = await hold(page, /logsql\/matches/);
  await addFilter(page, 'ann@example.com');
  await waitForTraces(page, '6 traces');
  release();
  const values = page.getByRole('group', { name: 'Matching values' });
  await values.waitFor();
  const labels = ['ann@example.com 3 spans', 'joann@example.com 2 spans', 'ann@example.com.au 1 span'];
  assert.deepEqual(await values.getByRole('button').allTextContents(), labels);
  assert.doesNotMatch(await values.innerText(), /incomplete/);
  await browser.picture(page, 'explore-values');
  await assertAccessible(page);
  await values.getByRole('button').first().click();
  await waitForTraces(page, '3 traces');
  await values.waitFor({ state: 'detached' });

  const json = { values: [{ field: 'span_attr:contact', value: 'ann@example.com', spans: 3 }], truncated: true };
  await page.route(/logsql\/matches/, (route) => route.fulfill({ json }));
  await page.goBack();
  await values.getByText('This list is incomplete').waitFor();
});

test('Go to looks a key up once', async () => {
  const page = await visit('services');
  let lookups = 0;
  page.on('request', (request) => void (lookups += Number(/link_attr%3Acustomer\.id/.test(request.postData() ?? ''))));
  await page.getByRole('button', { name: /^Go to/ }).click();
  for (const typed of ['customer.id=1', 'customer.id=12']) {
    await page.getByRole('combobox', { name: 'Go to' }).fill(typed);
    await page.getByRole('option', { name: `Search spans for ${typed}` }).waitFor();
  }
  assert.equal(lookups, 1);
});

test('Enter searches for the typed value, although another is suggested', async () => {
  const page = await visit();
  await filterInput(page).fill('customer.id=12');
  await page.getByRole('option', { name: /^1234/ }).waitFor();
  assert.equal(await page.getByRole('option', { selected: true }).count(), 0);
  await filterInput(page).press('Enter');
  await page.getByRole('button', { name: 'Remove customer.id = 12', exact: true }).click();
  await addFilter(page, 'customer.id=123');
  await waitForTraces(page, '2 traces');
});

test('a chip means the same at every range', async () => {
  for (const [typed = '', traces = ''] of [
    ['user.email = zed@example.com', '4 traces'],
    ['account.id=acct-900', '6 traces'],
    ['acct-900', '6 traces'],
  ]) {
    const page = await visit('?range=1h');
    await addFilter(page, typed);
    const query = currentQuery(page);
    if (typed.includes('acct')) await page.getByRole('button', { name: 'Jump to that time' }).waitFor();
    await page.getByRole('button', { name: /^1h/ }).click();
    await page.getByRole('button', { name: '6h', exact: true }).click();
    await waitForTraces(page, traces);
    await removeFilter(page);
    await addFilter(page, typed);
    assert.equal(currentQuery(page), query);
    await page.close();
  }
});

test('Live finds a value and a key that no span had when they were typed', async () => {
  const page = await visit('live');
  await addFilter(page, 'cust-999');
  const streaming = page.waitForResponse((response) => /tail.*tenant\.id/s.test(response.url() + response.request().postData()));
  await addFilter(page, 'tenant.id=t-999');
  await streaming;
  await send(server.url, [
    request({ name: 'first order', start: Date.now(), attributes: { 'customer.id': 'cust-999', 'tenant.id': 't-999' } }),
  ]);
  await page.locator('.live tbody tr', { hasText: 'first order' }).waitFor();
});

test('an ID that is no trace is searched as a value in Go to, and a trace ID opens its trace', async () => {
  const page = await visit('services');
  await page.getByRole('button', { name: /^Go to/ }).click();
  await page.getByRole('combobox', { name: 'Go to' }).fill(CUSTOMER_UUID);
  await page.keyboard.press('Enter');
  await waitForTraces(page, '4 traces');
  await filterInput(page).fill(deadlocks[0]?.trace ?? '');
  await filterInput(page).press('Enter');
  await page.waitForURL(new RegExp(`/trace/${deadlocks[0]?.trace}`));
});

test('an empty result offers a similar key, and a search across each trace', async () => {
  const page = await visit();
  await addFilter(page, 'customer=7');
  await page.getByRole('button', { name: 'customer.id = 7', exact: true }).click();
  await waitForTraces(page, '3 traces');
  await addFilter(page, 'deadlock detected');
  await page.getByRole('button', { name: 'Search across each trace' }).click();
  await page.getByRole('button', { name: 'in the trace: text contains deadlock detected', exact: true }).waitFor();
  await waitForTraces(page, '3 traces');
});
