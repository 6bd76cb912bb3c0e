// Storage quotas and rejections in the banner and on the Usage and Status pages.

import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { after, before, test } from 'node:test';
import { setTimeout } from 'node:timers/promises';
import { openBrowser } from './support/browser.js';
import { request } from './support/otlp.js';
import { startServer } from './support/server.js';

/** @type {Awaited<ReturnType<typeof openBrowser>>} */
let browser;
/** @type {Awaited<ReturnType<typeof startServer>>} */
let server;
before(async () => void ([browser, server] = await Promise.all([openBrowser(), startServer()])));
after(() => browser.close(server));

/** Posts as tenant 1:0 and returns the status. @param {string} path @param {string} body */
async function post(path, body) {
  const headers = { 'Content-Type': 'application/json', AccountID: '1', ...(await server.adminHeaders()) };
  return (await fetch(server.url + path, { method: 'POST', headers, body })).status;
}

/** @param {string} size */
const setQuota = async (size) => assert.equal(await post('/cluster/tenants', JSON.stringify({ tenant: '1:0', max_bytes: size })), 200);

function sendSpan() {
  const hex = (/** @type {number} */ bytes) => randomBytes(bytes).toString('hex');
  return post(
    '/v1/traces',
    request([{ trace: hex(16), id: hex(8), service: 'shop', name: hex(2000), kind: 2, start: Date.now(), duration: 1 }]),
  );
}

test('a full quota is shown to its tenant and on the Status page until it is raised', async () => {
  assert.equal(await sendSpan(), 200);
  assert.equal(await post('/internal/force_flush', '{}'), 200);
  await setQuota('1kB');
  const deadline = Date.now() + 60_000;
  while ((await sendSpan()) !== 402) {
    assert.ok(Date.now() < deadline, 'the quota is not enforced');
    await setTimeout(200);
  }

  const page = await browser.page(`${server.url}/ui/status`, { clock: true });
  await page.getByText('Tenant 1:0 has used up its storage quota of 1kB', { exact: false }).waitFor();
  await page.getByText('stored bytes: 1 request').waitFor();

  await page.goto(`${server.url}/ui/services?tenant=1:0`);
  const banner = page.getByRole('status').filter({ hasText: 'storage quota of 1.00 kB. New spans are rejected' });
  await banner.getByRole('link', { name: 'Show storage usage' }).click();
  const section = page.getByRole('region', { name: 'Quota' });
  await section.getByText(/kB of 1\.00 kB used on disk \((?!100 %)[\d,]{3,} %\)/).waitFor();
  await section.getByText('1 over the limit on stored bytes').waitFor();

  const other = await browser.page(`${server.url}/ui/usage?tenant=2:0`);
  await other.getByText('No matching data is stored').waitFor();
  assert.equal(await other.getByText(/quota|rejected/i).count(), 0);

  await setQuota('1GB');
  await page.clock.fastForward(30_000);
  await banner.waitFor({ state: 'detached' });
  await other.goto(`${server.url}/ui/status`);
  await other.getByText('Spans have been rejected since startup').waitFor();
  assert.equal(await other.getByText('No problems detected').count(), 0);
});
