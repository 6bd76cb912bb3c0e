// The Status page shows the partitions in the trash.

import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { openBrowser } from './support/browser.js';
import { send } from './support/otlp.js';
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
