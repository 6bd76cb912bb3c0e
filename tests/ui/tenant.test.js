// The tenant selector in the top bar.

import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { assertCopies, openBrowser } from './support/browser.js';
import { request } from './support/otlp.js';
import { startServer } from './support/server.js';

const TENANTS = `
[[tenant]]
id = "1:0"
names = ["shop"]
[[tenant]]
id = "2:0"
names = ["bank"]
`;

/** @type {Awaited<ReturnType<typeof openBrowser>>} */
let browser;
/** @type {import('./support/server.js').Server} */
let server;
let folder = '';

before(async () => {
  folder = await mkdtemp(join(tmpdir(), 'ui-tenants-'));
  const tenants = join(folder, 'tenants.toml');
  await writeFile(tenants, TENANTS);
  [browser, server] = await Promise.all([openBrowser(), startServer([`--tenant.config=${tenants}`])]);
});
after(async () => {
  await browser.close(server);
  await rm(folder, { recursive: true });
});

test('the default tenant is shown and can be selected again', async () => {
  const page = await browser.page(`${server.url}/ui/`);
  const button = page.getByTitle('Tenant');
  const expectTenant = (/** @type {string} */ name) => button.filter({ hasText: name }).waitFor();
  await expectTenant('0:0');
  await button.click();
  await page.getByRole('button', { name: 'shop' }).click();
  await expectTenant('shop');
  await page.waitForURL((url) => url.searchParams.get('tenant') === '1:0');
  await page.goBack();
  await expectTenant('0:0');
  await page.goForward();
  await expectTenant('shop');
  await page.getByRole('link', { name: 'vt', exact: true }).click();
  await expectTenant('shop');
  await button.click();
  // The label of the time range button may contain that too, for example from 10:00 to 10:09.
  await page.getByRole('button', { name: '0:0', exact: true }).click();
  await expectTenant('0:0');
});

test('going back to a page of another tenant shows that tenant', async () => {
  const page = await browser.page(`${server.url}/ui/?tenant=1:0`);
  const expectTenant = (/** @type {string} */ name) => page.getByTitle('Tenant').filter({ hasText: name }).waitFor();
  await expectTenant('shop');
  await page.goto(`${server.url}/ui/?tenant=2:0`);
  await expectTenant('bank');
  await page.goBack();
  await expectTenant('shop');
});

test('a copied link names the tenant, because other users may default to another one', async () => {
  const page = await browser.page(`${server.url}/ui/services`);
  await page.getByTitle('Tenant').waitFor();
  await assertCopies(page, /[?&]tenant=0(:|%3A)0(&|$)/, async () => {
    await page.keyboard.press('y');
    await page.getByText('Copied the link').waitFor();
  });
});

test('users are offered their own tenants, and no selector if they have only one', async (t) => {
  const patterns = { one: ['1:0'], two: ['2:0', '1:0'], account: ['7:1', '7:*'], many: ['9:0', '9:*'] };
  const users = Object.entries(patterns).map(([name, tenants]) => {
    const digest = createHash('sha256').update(name).digest('hex');
    return `[[user]]\nname = "${name}"\ntoken_sha256 = "${digest}"\npermissions = ["select"]\ntenants = ${JSON.stringify(tenants)}\n`;
  });
  const teams = Array.from({ length: 12 }, (_, number) => `[[tenant]]\nid = "9:${number}"\nnames = ["team-${number}"]\n`);
  await writeFile(join(folder, 'users.toml'), ['open = ["health"]\n', ...users].join(''));
  await writeFile(join(folder, 'teams.toml'), TENANTS + teams.join(''));
  const guarded = await startServer([`--auth.config=${join(folder, 'users.toml')}`, `--tenant.config=${join(folder, 'teams.toml')}`]);
  const ownBrowser = await openBrowser();
  t.after(() => ownBrowser.close(guarded));
  const page = await ownBrowser.page(`${server.url}/ui/`);
  const [button, panel] = [page.getByTitle('Tenant'), page.getByRole('group', { name: 'Tenant' })];
  const expectTenant = (/** @type {string} */ name) => button.filter({ hasText: name }).waitFor();
  const visitAs = async (/** @type {string} */ user) => {
    // Otherwise the open page would keep requesting its tenant as the next user.
    await page.goto('about:blank');
    await page.setExtraHTTPHeaders({ authorization: `Bearer ${user}` });
    await page.goto(`${guarded.url}/ui/`);
  };

  await visitAs('two');
  await expectTenant('bank');
  await button.click();
  assert.deepEqual(await panel.getByRole('button').allTextContents(), ['bank2:0', 'shop1:0']);

  await visitAs('account');
  await button.click();
  await panel.getByLabel('Other tenant').fill('7:5');
  await page.keyboard.press('Enter');
  await expectTenant('7:5');

  await visitAs('many');
  await button.click();
  await panel.getByLabel('Find a tenant').fill('M-11');
  await page.keyboard.press('Enter');
  await expectTenant('team-11');

  await visitAs('one');
  await page.waitForLoadState('networkidle');
  assert.equal(await button.count(), 0);
});

test('an empty tenant offers the tenants with spans that the user may read', async (t) => {
  const users = Object.entries({ sre: ['*'], team: ['1:5', '1:*'] }).map(([name, tenants]) => {
    const digest = createHash('sha256').update(name).digest('hex');
    return `[[user]]\nname = "${name}"\ntoken_sha256 = "${digest}"\npermissions = ["insert", "select"]\ntenants = ${JSON.stringify(tenants)}\n`;
  });
  await writeFile(join(folder, 'readers.toml'), ['open = ["health"]\n', ...users].join(''));
  const guarded = await startServer([`--auth.config=${join(folder, 'readers.toml')}`, `--tenant.config=${join(folder, 'tenants.toml')}`]);
  const ownBrowser = await openBrowser();
  t.after(() => ownBrowser.close(guarded));
  for (const account of ['1', '3']) {
    const span = {
      trace: 'a'.repeat(32),
      id: 'b'.repeat(16),
      service: 'till',
      name: 'pay',
      kind: 2,
      start: Date.now() - 60_000,
      duration: 1,
    };
    const headers = { 'Content-Type': 'application/json', authorization: 'Bearer sre', AccountID: account };
    assert.equal((await fetch(`${guarded.url}/v1/traces`, { method: 'POST', headers, body: request([span]) })).status, 200);
  }
  const visitAs = (/** @type {string} */ user) =>
    ownBrowser.page(`${guarded.url}/ui/services`, { context: { extraHTTPHeaders: { authorization: `Bearer ${user}` } } });

  const team = await visitAs('team');
  await team.getByText('AccountID=1,ProjectID=5').waitFor();
  assert.deepEqual(await team.locator('main .row').getByRole('button').allTextContents(), ['shop (1:0)']);

  const sre = await visitAs('sre');
  await sre.getByText('Tenant 0:0 has no spans').waitFor();
  await sre.getByRole('button', { name: '3:0', exact: true }).click();
  await sre.getByRole('link', { name: 'till' }).waitFor();
});

test('the setup instructions do not name a select node as the OTLP endpoint', async () => {
  const page = await browser.page(`${server.url}/ui/services`);
  await page.getByText(`OTEL_EXPORTER_OTLP_ENDPOINT=${server.url}`).waitFor();
  await page.route('**/select/ui/about', (route) => route.fulfill({ json: { tenant: '0:0', accepts_spans: false } }));
  await page.reload();
  await page.getByText('OTEL_EXPORTER_OTLP_ENDPOINT=http://VTINSERT_HOST:10481').waitFor();
});
