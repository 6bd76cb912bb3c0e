// The environment selector, and the links of alerts, on a server whose services run in several environments.

import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { assertAccessible, assertCopies, openBrowser, waitUntilStable } from './support/browser.js';
import { send } from './support/otlp.js';
import { startServer } from './support/server.js';

/** @typedef {import('playwright-core').Page} Page */
/** @typedef {import('./support/otlp.js').Span} Span */

const ODD_NAME = '<b>"a" } | \\ $& é';
/** The current attribute takes precedence. */
const PRODUCTION = { 'deployment.environment.name': 'production', 'deployment.environment': 'staging' };
const STAGING = { 'deployment.environment': 'staging' };
/** One more than the visible cards. */
const FAILING = ['cart', 'orders', 'payment', 'search'];
const REQUESTS = 600;

let lastId = 0;
/** @param {string} service @param {NonNullable<Span['resource']>} resource @param {Partial<Span>} [fields] @returns {Span} */
function span(service, resource, fields) {
  const id = String(++lastId).padStart(16, 'a');
  return { trace: id + id, id, service, resource, name: `GET /${service}`, kind: 2, start: Date.now() - 120_000, duration: 5, ...fields };
}

const gateway = span('gateway', {}, { events: [{ name: 'routed' }] });

/** @type {Awaited<ReturnType<typeof openBrowser>>} */
let browser;
/** @type {import('./support/server.js').Server} */
let server;
/** A fixed range, in which the services never fall silent. */
let range = '';
before(async () => {
  [browser, server] = await Promise.all([openBrowser(), startServer()]);
  const now = Date.now();
  range = `from=${new Date(now - 3_600_000).toISOString()}&to=${new Date(now).toISOString()}`;
  const traffic = Array.from({ length: REQUESTS }, (_, age) => {
    const start = now - (age + 1) * 5000;
    const production = FAILING.map((service, rank) =>
      span(service, PRODUCTION, { start, ...(age < 200 - 40 * rank && { failure: `${service} is broken` }) }),
    );
    const preview = span('preview', STAGING, { start });
    const login = span('sso', {}, { trace: preview.trace, parent: preview.id, start, ...(age % 2 === 0 && { failure: 'no session' }) });
    const audit = span(
      'audit',
      { 'deployment.environment.name': 'production' },
      { trace: preview.trace, parent: preview.id, start, ...(age % 2 === 0 && { failure: 'full' }) },
    );
    return [...production, preview, login, audit];
  });
  await send(server.url, [
    ...traffic.flat(),
    gateway,
    span('cart', PRODUCTION, { trace: gateway.trace, parent: gateway.id }),
    span('odd', { 'deployment.environment.name': ODD_NAME, 'host.name': 'node-7' }, { kind: 3, attributes: { 'peer.service': 'bank' } }),
  ]);
});
after(() => browser.close(server));

/** @param {string} path @param {Record<string, string>} params */
const open = (path, params, mayFail = false) =>
  browser.page(`${server.url}/ui/${path}?${range}&${new URLSearchParams(params)}`, { mayFail });
/** @param {Page} page */
const selector = (page) => page.getByTitle('Environment', { exact: true });
/** @param {Page} page */
const cards = (page) => page.getByRole('region', { name: 'Anomalies' }).getByRole('link');
/** @param {Page} page @param {string} name */
const goTo = (page, name) => page.getByRole('navigation', { name: 'Pages' }).getByRole('link', { name }).click();

/** @param {Page} page @param {string} shown @param {RegExp} [hidden] */
async function assertShowsOnly(page, shown, hidden = /cart/) {
  await page.locator('main', { hasText: shown }).waitFor();
  assert.doesNotMatch(await page.locator('main').innerText(), hidden);
}

test('the selected environment restricts every page of the top bar', async () => {
  const page = await open('', {});
  await selector(page).click();
  const choices = page.getByRole('group', { name: 'Environment' }).getByRole('button');
  assert.deepEqual(await choices.allInnerTexts(), ['All environments', ODD_NAME, 'production', 'staging']);
  await choices.last().click();
  await selector(page).getByText('staging').waitFor();
  await page.locator('.facts-numbers').getByText(`${REQUESTS} root spans`, { exact: true }).waitFor();
  await page.getByText('No significant increase').waitFor();
  await assertShowsOnly(page, 'preview');
  for (const name of ['Services', 'Map']) {
    await goTo(page, name);
    await page.locator(`main[data-page=${name.toLowerCase()}]`).waitFor();
    await assertShowsOnly(page, 'preview');
  }
  await Promise.all([page.waitForResponse(/logsql\/tail/), goTo(page, 'Live')]);
  await send(server.url, [span('cart', PRODUCTION, { start: Date.now() }), span('fresh', STAGING, { start: Date.now() })]);
  await assertShowsOnly(page, 'fresh');
  await page.close();
});

test('the map of an environment has the failing dependencies with another one or none, and its link finds the calls', async () => {
  const page = await open('map', { env: 'staging' });
  for (const callee of ['sso', 'audit'])
    await page.getByRole('link', { name: new RegExp(`preview calls ${callee}: .* 50(\\.0)? % failed`) }).waitFor();
  assert.equal(await page.locator('.map path.bad').count(), 2);
  await page.goto(`${server.url}/ui/map?env=staging&view=table&${range}`);
  const row = page.getByRole('row', { name: /preview.*sso/ });
  await row.locator('.failed').waitFor();
  await row.getByRole('link').click();
  await page.locator('main[data-page=explore]', { hasText: 'GET /sso' }).waitFor();
  await page.goto(`${server.url}/ui/services?service=preview&env=staging&${range}`);
  const calls = page.locator('section', { hasText: 'Callers and callees' });
  for (const name of [/sso/, /audit/]) await calls.getByRole('row', { name }).locator('.failed').waitFor();
  await page.close();
});

test('a tenant without environments has a selector only if the URL names one', async () => {
  const page = await open('', { tenant: '7:0', env: 'staging' });
  await selector(page).click();
  await Promise.all([page.waitForEvent('load'), page.getByRole('button', { name: 'All environments', exact: true }).click()]);
  await selector(page).waitFor({ state: 'attached' });
  await waitUntilStable(page);
  assert.ok(await selector(page).isHidden());
});

test('TraceQL is restricted, and its errors refer to the query as typed', async () => {
  for (const q of [
    '{ /* } */ }',
    '{ name = "GET /cart" || name != "}" // {\n}',
    '{ status = error } || { name != `{` && name != “}” && span.a//b = nil }',
    '{ } | rate() by (resource.service.name)',
    '{ } | compare({ kind = server })',
  ]) {
    const page = await open('', { env: 'staging', q });
    await page.locator('.traceql', { hasText: 'preview' }).waitFor();
    assert.doesNotMatch(await page.locator('.traceql').innerText(), /cart/, q);
    await page.close();
  }
  const page = await open('', { env: 'staging', q: '{ status = error } | nonsense()' }, true);
  await page.getByText('line 1, column 22').first().waitFor();
});

test('the name of an environment is text in both languages', async () => {
  for (const q of ['', '{ }']) await assertShowsOnly(await open('', { env: ODD_NAME, q }), 'GET /odd');
});

test('a trace opens whole, and pages that cover all environments say so', async () => {
  const page = await open(`trace/${gateway.trace}`, { env: 'production' });
  await page.locator('.span-row', { hasText: 'GET /gateway' }).waitFor();
  await page.getByRole('link', { name: /^Events/ }).click();
  await page.getByRole('cell', { name: 'routed' }).first().waitFor();
  await selector(page).getByText('not applied').waitFor();
  await browser.look(page, 'environment-trace');
  await goTo(page, 'Services');
  await selector(page).getByText('not applied').waitFor({ state: 'detached' });
  assert.equal(await selector(page).innerText(), 'production');
  const usage = await open('usage', { env: 'production' });
  await selector(usage).getByText('not applied').waitFor();
});

test('an empty result names the environment', async () => {
  for (const [path = '', q = ''] of [['services'], ['services/cart'], ['map'], ['live'], ['', '{ }'], ['', '{ } | rate() by (name)']]) {
    const page = await open(path, { env: 'gone', q });
    await assertShowsOnly(page, 'the environment “gone”', /No spans are stored/);
    await page.close();
  }
  const page = await open('', { env: 'gone' });
  await page.getByRole('button', { name: 'Show all environments' }).click();
  await page.locator('.traces', { hasText: 'cart' }).waitFor();
});

test('copied queries and erasure include the environment', async () => {
  const page = await open('', { env: 'staging', q: 'kind:=2' });
  await page.locator('.chart.durations').waitFor();
  for (const [name, expected] of Object.entries({
    LogsQL: /^[^|]*environment":=staging\)+ \| stats/,
    curl: /extra_filters=.*:=staging/,
    'Rule for vmalert': /:=staging.*env=staging/s,
  })) {
    await assertCopies(page, expected, async () => {
      await page.locator('.chart-tools').getByRole('button', { name: 'Copy query' }).click();
      await page.getByRole('button', { name, exact: true }).click();
    });
  }
  await page.getByRole('button', { name: 'Erase…' }).click();
  assert.equal(await page.getByLabel('In all environments, not only “staging”').isChecked(), false);
});

test("an alert's link highlights the finding of its suspect, even if it would be hidden behind others", async () => {
  const plain = await open('', { env: 'production' });
  await plain.getByRole('button', { name: '1 more' }).waitFor();
  const visible = (await cards(plain).allInnerTexts()).join();
  const suspect = FAILING.find((service) => !visible.includes(service));
  assert.ok(suspect);
  const page = await open('', { env: 'production', suspect });
  await cards(page)
    .first()
    .filter({ hasText: `${suspect} is broken` })
    .waitFor();
  assert.match(await page.locator('.answer[aria-current]').innerText(), new RegExp(`^${suspect} .*suspect of the alert`, 's'));
  assert.equal(await page.getByRole('link', { name: 'Show its spans' }).count(), 0);
  await browser.look(page, 'environment');
});

test('without a finding, the link offers the spans of the suspected service, peer or host', async () => {
  for (const suspect of ['odd', 'bank', 'node-7']) {
    const page = await open('', { suspect });
    const link = page.getByRole('link', { name: 'Show its spans' });
    await link.waitFor();
    if (suspect === 'odd') await assertAccessible(page);
    await link.click();
    await page.locator('.traces', { hasText: 'GET /odd', hasNotText: 'cart' }).waitFor();
    await page.close();
  }
});
