// Several tenants, federation members and the archive.

import assert from 'node:assert/strict';
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { assertAccessible, assertCopies, openBrowser } from './support/browser.js';
import { request } from './support/otlp.js';
import { startServer } from './support/server.js';

/** @typedef {import('./support/server.js').Server} Server */

const CROSSING = 'a'.repeat(32);
const LOCAL = 'b'.repeat(32);

/** @type {Awaited<ReturnType<typeof openBrowser>>} */
let browser;
/** @type {Server} */
let local;
/** @type {Server} */
let eu;
/** @type {Server} */
let archive;
let folder = '';

before(async () => {
  folder = await mkdtemp(join(tmpdir(), 'ui-federation-'));
  [browser, eu, archive] = await Promise.all([
    openBrowser(),
    startServer(),
    startServer(['--retentionPeriod=2y'], join(folder, 'archive')),
  ]);
  const archiveSection = `[archive]\nurl = "${archive.url}"\ntoken_file = "${folder}/archive/operator.token"\n`;
  await writeFile(join(folder, 'federation.toml'), `[[member]]\nname = "eu"\nurls = ["${eu.url}"]\n${archiveSection}`);
  await writeFile(join(folder, 'tenants.toml'), '[[tenant]]\nid = "1:0"\nnames = ["bank"]\n');
  local = await startServer(
    [`--federation.config=${folder}/federation.toml`, `--tenant.config=${folder}/tenants.toml`],
    join(folder, 'data'),
  );
  const root = { trace: CROSSING, id: '1'.repeat(16), service: 'shop', name: 'pay', kind: 2, start: Date.now() - 600_000, duration: 5 };
  for (const { server, account, span } of [
    { server: local, account: '0', span: root },
    { server: local, account: '0', span: { ...root, trace: LOCAL } },
    { server: local, account: '1', span: { ...root, id: '2'.repeat(16), parent: root.id, service: 'ledger' } },
    { server: eu, account: '0', span: { ...root, id: '3'.repeat(16), parent: root.id, service: 'stock' } },
  ]) {
    const headers = { 'Content-Type': 'application/json', AccountID: account };
    assert.equal((await fetch(`${server.url}/v1/traces`, { method: 'POST', headers, body: request([span]) })).status, 200);
  }
});
after(async () => {
  await browser.close(local, eu, archive);
  await rm(folder, { recursive: true });
});

/** @param {string} path */
const open = (path, mayFail = true) => browser.page(`${local.url}/ui/${path}`, { mayFail });

test('tenants and members apply to a trace, its link and its download', async () => {
  const page = await open(`trace/${CROSSING}`);
  await page.locator('.trace-facts', { hasText: '2 spans' }).waitFor();
  await page.getByTitle('Tenant').click();
  await page.getByLabel('Include bank').check();
  await assertAccessible(page);
  await browser.picture(page, 'federation-tenants');
  await page.getByRole('button', { name: 'Show selected' }).click();
  await page.locator('.trace-facts', { hasText: '3 spans' }).waitFor();
  await page.getByTitle('Members').click();
  await page.getByRole('button', { name: 'local', exact: true }).click();
  await page.locator('.trace-facts', { hasText: '2 spans' }).waitFor();
  await assertCopies(page, /tenant=0:0,1:0.*members=local/, async () => {
    await page.getByRole('button', { name: 'Copy link', exact: true }).first().click();
    await page.getByText('Copied the link').waitFor();
  });
  const download = page.waitForEvent('download');
  await page.getByRole('button', { name: 'JSON', exact: true }).first().click();
  await (await download).saveAs(join(folder, 'trace.json'));
  const saved = await readFile(join(folder, 'trace.json'), 'utf8');
  assert.ok(saved.includes('ledger') && !saved.includes('stock'), saved);
  await page.getByRole('button', { name: 'Erase…' }).click();
  await page.getByText('An erasure covers one tenant').waitFor();
});

test('no page sends a list of tenants or members to an endpoint that rejects it', async () => {
  for (const path of ['', 'services', 'map', 'status', 'retention', 'usage']) {
    const page = await open(`${path}?tenant=0:0,1:0&members=eu,local`, false);
    await page.waitForLoadState('networkidle');
    if (path === 'usage') await page.getByText('Usage covers one tenant at a time').waitFor();
    await page.close();
  }
});

test('the first page requests its anomalies and traces without waiting for its numbers', async () => {
  const page = await open('services');
  await page.route('**/logsql/query', () => {});
  const requests = [/logsql\/findings.*depth=full/, /logsql\/traces/].map((url) => page.waitForRequest(url));
  await Promise.all([page.getByRole('link', { name: 'Explore', exact: true }).click(), ...requests]);
  await page.close();
});

test('an archived trace shows its expiry date, and an erasure reports the copy', async () => {
  const page = await open(`trace/${LOCAL}`);
  const expiry = page.getByText(/1 span archived, expiring on \d{4}-\d\d-\d\d/);
  await page.getByRole('button', { name: 'Archive', exact: true }).click();
  await expiry.waitFor();
  await page.reload();
  await expiry.waitFor();
  await browser.look(page, 'federation-archived');
  await page.setViewportSize({ width: 1440, height: 900 });
  await page.getByRole('button', { name: 'Erase…' }).click();
  const dialog = page.getByRole('dialog');
  await dialog.getByLabel('token').fill(await readFile(join(folder, 'data', 'operator.token'), 'utf8'));
  await dialog.getByRole('button', { name: 'Count' }).click();
  await dialog.getByText('The archive has 1 matching trace').waitFor();
  await dialog.getByLabel('type the number').fill('1');
  await page.keyboard.press('Enter');
  await dialog.getByText('Erased 1 trace').waitFor();
  assert.match(await dialog.innerText(), /The archive has 1 .*vtctl --addr.*Member eu .*vtctl --addr.* --ids=b{32} --yes/s);
  await browser.picture(page, 'federation-erased');
});

test('the bar fits with all selectors and a range that spans midnight', async () => {
  const page = await open('services?range=24h&env=production-europe-west');
  await page.getByText('All members').waitFor();
  for (const width of [1120, 780, 390]) {
    await page.setViewportSize({ width, height: 900 });
    assert.equal(await page.locator('header.bar').evaluate((bar) => bar.scrollWidth), width);
  }
});

test('a trace reports an archive that is down', async () => {
  await archive.stop();
  const page = await open(`trace/${CROSSING}`);
  await page.getByText('The archive cannot be read').waitFor();
  await page.getByRole('button', { name: 'Archive', exact: true }).click();
  await page.getByText('Archiving failed').waitFor();
  await browser.look(page, 'federation-archive-failed');
});

test('every page names a member that is down, and offers the others', async () => {
  await eu.stop();
  const page = await open('status');
  await page
    .getByRole('region', { name: 'Federation' })
    .getByRole('row', { name: /^eu .* unavailable/ })
    .waitFor();
  await browser.picture(page, 'federation-status');
  const banner = page.getByText('The member eu is unavailable');
  for (const path of [`trace/${CROSSING}`, 'map', 'live', 'services', '']) {
    await page.goto(`${local.url}/ui/${path}`);
    await banner.waitFor();
  }
  await browser.look(page, 'federation-down');
  await page.getByRole('button', { name: 'Query the other members' }).click();
  await page.getByText('Only local').waitFor();
  await page.getByRole('link', { name: 'Services', exact: true }).click();
  await page.getByRole('link', { name: 'shop' }).waitFor();
  assert.equal(await banner.count(), 0);
});
