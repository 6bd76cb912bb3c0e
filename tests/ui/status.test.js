// The status says what is in the bin, for as long as it is there.

import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { open } from './support/browser.js';
import { send } from './support/otlp.js';
import { start } from './support/server.js';

/** @type {Awaited<ReturnType<typeof open>>} */
let browser;
/** @type {Awaited<ReturnType<typeof start>>} */
let server;
before(async () => void ([browser, server] = await Promise.all([open(), start(['--auth.operatorTokenOptional'])])));
after(() => browser.close(server));

/** @param {string} retention */
async function keepFor(retention) {
  const order = { method: 'POST', headers: { 'Content-Type': 'application/json' }, body: JSON.stringify({ retention }) };
  assert.equal((await fetch(`${server.url}/cluster/settings`, order)).status, 200);
}

test('days that a shorter retention has put into the bin are shown until they are brought back', async () => {
  const old = Date.now() - 4 * 86_400_000;
  await send(server.url, [{ trace: 'a'.repeat(32), id: 'b'.repeat(16), service: 'shop', name: 'pay', kind: 2, start: old, duration: 1 }]);
  await keepFor('1d');
  const page = await browser.page(`${server.url}/ui/status`);
  const bin = page.locator('.figures > div', { hasText: 'In the trash' });
  assert.equal(await bin.locator('.value').textContent(), new Date(old).toISOString().slice(0, 10));
  await bin.getByText(/^1 span: hidden from queries, and deleted after .*\d\d:\d\d/).waitFor();
  await keepFor('7d');
  await page.reload();
  await page.getByText('oldest span').waitFor();
  assert.equal(await bin.count(), 0);
});
