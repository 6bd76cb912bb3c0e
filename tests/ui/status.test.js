// The Status page shows the retention and the partitions in the trash, and claims no more than it has checked.

import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { openBrowser } from './support/browser.js';
import { request, send } from './support/otlp.js';
import { startServer } from './support/server.js';

/** @type {Awaited<ReturnType<typeof openBrowser>>} */
let browser;
/** @type {Awaited<ReturnType<typeof startServer>>} */
let server;
before(async () => void ([browser, server] = await Promise.all([openBrowser(), startServer()])));
after(() => browser.close(server));

/** @param {string} retention */
async function setRetention(retention) {
  const headers = { 'Content-Type': 'application/json', ...(await server.adminHeaders()) };
  const init = { method: 'POST', headers, body: JSON.stringify({ retention }) };
  assert.equal((await fetch(`${server.url}/cluster/settings`, init)).status, 200);
}

test('partitions moved to the trash by a shorter retention are shown until they are restored', async () => {
  const old = Date.now() - 4 * 86_400_000;
  await send(server.url, [{ trace: 'a'.repeat(32), id: 'b'.repeat(16), service: 'shop', name: 'pay', kind: 2, start: old, duration: 1 }]);
  await setRetention('1d');
  const page = await browser.page(`${server.url}/ui/status`);
  const trash = page.locator('.figures > div', { hasText: 'In the trash' });
  assert.equal(await trash.locator('.value').textContent(), new Date(old).toISOString().slice(0, 10));
  await trash.getByText(/^1 span: hidden from queries, and deleted after .*\d\d:\d\d/).waitFor();
  await setRetention('7d');
  await page.reload();
  await page.getByText('oldest span').waitFor();
  assert.equal(await trash.count(), 0);
});

test("a tenant's own retention is shown with its trash", async () => {
  const old = Date.now() - 5 * 86_400_000;
  const headers = { 'Content-Type': 'application/json', AccountID: '3', ...(await server.adminHeaders()) };
  const post = async (/** @type {string} */ path, /** @type {string} */ body) =>
    assert.equal((await fetch(server.url + path, { method: 'POST', headers, body })).status, 200);
  const span = { trace: 'c'.repeat(32), id: 'd'.repeat(16), service: 'shop', name: 'pay', kind: 2, start: old, duration: 1 };
  await post('/v1/traces', request([span]));
  await post('/cluster/tenants', JSON.stringify({ tenant: '3:0', retention: '2d' }));
  const page = await browser.page(`${server.url}/ui/status?tenant=3:0`);
  const figure = (/** @type {string} */ name) => page.locator('.figures > div', { hasText: name }).locator('.value');
  assert.equal(await figure('Retention').textContent(), '2 days');
  assert.equal(await figure('In the trash').textContent(), new Date(old).toISOString().slice(0, 10));
  await page.goto(`${server.url}/ui/retention?tenant=3:0`);
  await page.getByText('Covers all tenants. Disk sizes include all replicas.').waitFor();
});

test('"No problems" needs the senders too', async () => {
  const page = await browser.page(`${server.url}/ui/status?tenant=4:0`, { mayFail: true });
  await page.getByText('No problems detected').waitFor();
  await page.route('**/select/ui/senders*', (route) => route.abort());
  await page.reload();
  await page.getByText('No connection to the server').waitFor();
  await page.getByText('Not checked yet: senders.').waitFor();
});
