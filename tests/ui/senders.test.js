// The Status page shows why the spans of a service are missing, and why its traces are broken.

import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { SPAN_REASONS } from '../../vtselect/ui/status/rejections.js';
import { openBrowser } from './support/browser.js';
import { request, send } from './support/otlp.js';
import { startServer } from './support/server.js';

const MINUTE = 60_000;
const HOUR = 60 * MINUTE;

/** @type {Awaited<ReturnType<typeof openBrowser>>} */
let browser;
/** @type {Awaited<ReturnType<typeof startServer>>} */
let server;

const traceId = (/** @type {number} */ number) => String(number).padStart(32, '0');

/** @param {number} trace @param {string} service @param {number} start */
const span = (trace, service, start) => ({
  trace: traceId(trace),
  id: 'a'.repeat(16),
  service,
  name: 'work',
  kind: 2,
  start,
  duration: 10,
});

before(async () => {
  [browser, server] = await Promise.all([openBrowser(), startServer([])]);
  const now = Date.now();
  const settled = now - 5 * MINUTE;
  await send(server.url, [
    { ...span(1, 'gateway', settled), kind: 3 },
    { ...span(1, 'payments', settled - 2000), id: 'b'.repeat(16), parent: 'a'.repeat(16) },
    { ...span(2, 'orders', settled), parent: 'f'.repeat(16) },
    span(3, 'orders', settled),
    span(4, 'reports', now - 5 * HOUR),
    span(5, 'mobile', now + 3 * HOUR),
  ]);
  const body = request([span(6, 'legacy', now / 1e6), span(7, 'replay', now - 1000 * 24 * HOUR)]);
  const response = await fetch(`${server.url}/v1/traces`, { method: 'POST', headers: { 'Content-Type': 'application/json' }, body });
  assert.match(await response.text(), /rejectedSpans/);
});
after(() => browser.close(server));

test('each service shows its problem, and problems come first', async () => {
  const page = await browser.page(`${server.url}/ui/status`);
  const senders = page.getByRole('region', { name: 'Senders', exact: true });
  const row = (/** @type {string} */ name) => senders.getByRole('row').filter({ has: page.getByRole('rowheader', { name }) });
  await row('legacy').getByText('1 span: start time is in 1970').waitFor();
  const names = await senders.getByRole('rowheader').allTextContents();
  assert.deepEqual(names, ['legacy', 'replay', 'mobile', 'orders', 'payments', 'reports', 'gateway']);
  await row('replay').getByText('1 span: start time is older than --retentionPeriod').waitFor();
  await row('mobile')
    .getByText(/^(3 h 00|2 h 5\d) min ahead$/)
    .waitFor();
  await row('payments').getByRole('link', { name: '2.00 s behind gateway' }).waitFor();
  await row('reports')
    .getByText(/^5 h 0\d min ago$/)
    .waitFor();
  for (const warning of [
    'Spans of 1 service start in the future',
    'No recent spans from 1 service',
    'Clock offset in 1 service',
    'Spans of 1 service have missing parents',
  ])
    await page.locator('.warnings').getByText(warning).waitFor();
  await page.getByText('older than the retention: 2').waitFor();
  await browser.look(page, 'senders');
  await row('orders').getByRole('link', { name: /^50/ }).click();
  await page.waitForURL(new RegExp(`/trace/${traceId(2)}`));
});

test('the status does not wait for the senders, and rejections that no node reports are unknown', async () => {
  const page = await browser.page(`${server.url}/ui/status`);
  const real = await (await fetch(`${server.url}/select/ui/senders`)).json();
  /** @type {(value?: unknown) => void} */
  let release = () => {};
  const released = new Promise((resolve) => (release = resolve));
  await page.route('**/select/ui/senders*', async (route) => {
    await released;
    const rejections = { ...real.rejections, reporting_nodes: 0 };
    await route.fulfill({ json: { ...real, senders: real.senders.slice(-1), rejections } });
  });
  await page.reload();
  await page.getByText('oldest span').waitFor();
  release();
  await page.getByText('Rejections are unknown').waitFor();
  assert.equal(await page.locator('.senders tbody td').nth(1).textContent(), 'unknown');
  await page.locator('.warnings').getByText('The senders could be checked only in part').waitFor();
});

test('every reason for rejecting a span has a text', async () => {
  const source = await readFile(new URL('../../vtinsert/src/otlp/validate/reason.rs', import.meta.url), 'utf8');
  const labels = [...source.matchAll(/=> "(\w+)",/g)].map(([, label]) => label);
  assert.deepEqual(Object.keys(SPAN_REASONS).sort(), labels.sort());
});

test('senders that get 429 or 401 are listed by address, but not to other tenants', async (context) => {
  const folder = await mkdtemp(join(tmpdir(), 'senders-'));
  /** The token of a user is its name. @param {string} name @param {string[]} permissions @param {string} tenant */
  const user = (name, permissions, tenant) => {
    const hash = createHash('sha256').update(name).digest('hex');
    return `[[user]]\nname = "${name}"\ntoken_sha256 = "${hash}"\npermissions = ${JSON.stringify(permissions)}\ntenants = ["${tenant}"]\n`;
  };
  const users = [user('admin', ['admin', 'select'], '*'), user('shop', ['insert', 'select'], '0:0'), user('other', ['select'], '7:0')];
  await writeFile(join(folder, 'users.toml'), users.join(''));
  await writeFile(join(folder, 'tenants.toml'), '[limits]\nspans_per_second = 1\n');
  const limited = await startServer([`--auth.config=${folder}/users.toml`, `--tenant.config=${folder}/tenants.toml`]);
  context.after(() => limited.stop().finally(() => rm(folder, { recursive: true, force: true })));
  const as = (/** @type {string} */ name) => ({ Authorization: `Bearer ${name}` });
  const body = request(Array.from({ length: 500 }, (_, index) => span(index + 1, 'shop', Date.now())));
  const statuses = [];
  for (const name of ['shop', 'shop', 'shop', 'nobody']) {
    const headers = { 'Content-Type': 'application/json', ...as(name) };
    statuses.push((await fetch(`${limited.url}/v1/traces`, { method: 'POST', headers, body })).status);
  }
  assert.deepEqual(statuses, [200, 429, 429, 401]);
  // The path of this query ends like that of an export.
  assert.equal((await fetch(`${limited.url}/select/logsql/traces`, { method: 'POST' })).status, 401);

  const page = await browser.page(`${limited.url}/ui/status`, { context: { extraHTTPHeaders: as('admin') } });
  await page.locator('.warnings').getByText('Requests of 1 sender were rejected').waitFor();
  const rows = await page.getByRole('group', { name: 'Rejected requests' }).locator('tbody tr').allInnerTexts();
  assert.match(rows.join('\n'), /^127\.0\.0\.1\s+unknown\s+1 with status 401.*\n127\.0\.0\.1\s+0:0\s+2 with status 429[^\n]*$/s);
  await page.getByRole('cell', { name: 'none known' }).waitFor();
  await page.close();

  /** @param {Record<string, string>} headers */
  const statusesFor = async (headers) => {
    /** @type {import('../../vtselect/ui/status/types.js').Senders} */
    const senders = await (await fetch(`${limited.url}/select/ui/senders`, { headers })).json();
    return senders.rejected_requests.map(({ status }) => status);
  };
  assert.deepEqual(await statusesFor(as('shop')), [429]);
  assert.deepEqual(await statusesFor({ ...as('other'), AccountID: '7' }), []);
});
