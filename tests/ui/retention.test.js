// A downsampled partition on the Retention page, the Status page and the page of a deleted trace.

import assert from 'node:assert/strict';
import { mkdtemp, readFile, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { assertAccessible, openBrowser } from './support/browser.js';
import { request } from './support/otlp.js';
import { startServer } from './support/server.js';

const DAY = 86_400_000;
const OLD = Math.floor(Date.now() / DAY - 5) * DAY;
const RULES = 'keep = [{ name = "<b>errors</b>", traceql = "{ status = error }" }]\nrest = { full = "2d", one_in = 0 }\n';

/** @type {Awaited<ReturnType<typeof openBrowser>>} */
let browser;
/** @type {Awaited<ReturnType<typeof startServer>>} */
let server;
let folder = '';

const idOf = (/** @type {number} */ number) => `${number + 1}`.padStart(32, 'a');

/** @param {string} path @param {string} body @param {Record<string, string>} [headers] */
async function post(path, body, headers = {}) {
  const response = await fetch(server.url + path, { method: 'POST', headers: { 'Content-Type': 'application/json', ...headers }, body });
  assert.ok(response.ok, await response.text());
}

before(async () => {
  folder = await mkdtemp(join(tmpdir(), 'ui-test-'));
  [browser, server] = await Promise.all([openBrowser(), startServer(['--retentionPeriod=30d', '--usage.gigabytePrice=100000'], folder)]);
  const spans = Array.from({ length: 40 }, (_, index) => {
    const span = { trace: idOf(index), id: '1'.repeat(16), service: 'shop', name: 'pay', kind: 2, duration: 1 };
    return { ...span, start: index < 30 ? OLD + index * 60_000 : Date.now() - 1000, ...(index % 10 === 0 ? { failure: 'no' } : {}) };
  });
  await post('/v1/traces', request(spans));
  await post('/internal/force_flush', '');
  const token = (await readFile(join(folder, 'operator.token'), 'utf8')).trim();
  await post('/select/retention/set', JSON.stringify({ rules: RULES, force: true }), { Authorization: `Bearer ${token}` });
  const deadline = Date.now() + 60_000;
  while (!(await (await fetch(`${server.url}/select/retention`)).text()).includes('"thinned"')) {
    assert.ok(Date.now() < deadline, 'the partition is not downsampled');
    await new Promise((resolve) => setTimeout(resolve, 100));
  }
});
after(() => browser.close(server).finally(() => rm(folder, { recursive: true, force: true })));

test('Status links to the partitions, which fit on a phone', async () => {
  const page = await browser.page(`${server.url}/ui/status`, { width: 375 });
  await page.getByText('1 full, 1 downsampled').waitFor();
  await page.getByRole('link', { name: '2 days' }).click();
  const row = page.getByRole('row', { name: new Date(OLD).toISOString().slice(0, 10) });
  assert.match((await row.textContent()) ?? '', /Downsampled3.*\d\.\d\ddownsampled from 30 spans, can be undone until/);
  await page.getByText('Traces that match a rule are kept (<b>errors</b>). All other traces are deleted.').waitFor();
  await page.getByText('are read-only, and reject spans until "vtctl reopen"').waitFor();
  await assertAccessible(page);
  assert.ok(await page.evaluate(() => document.documentElement.scrollWidth <= window.innerWidth));
});

test('a deleted trace mentions downsampling', async () => {
  const page = await browser.page(`${server.url}/ui/trace/${idOf(1)}`);
  await page.getByText('downsampling may have deleted it').waitFor();
});

test('after downsampling is turned off and undone, the web UI still says how to accept old spans', async () => {
  await post('/select/retention/off', '{}', await server.adminHeaders());
  await post('/select/retention/undo', JSON.stringify({ day: new Date(OLD).toISOString().slice(0, 10) }), await server.adminHeaders());
  const page = await browser.page(`${server.url}/ui/retention`);
  await page.getByText(/There are no retention rules.*are read-only, and reject spans until "vtctl reopen"/).waitFor();
});
