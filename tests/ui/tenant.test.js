// Tenants: the bar names the one whose spans are shown.

import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { copies, open } from './support/browser.js';
import { start } from './support/server.js';

const TENANTS = `
[[tenant]]
id = "1:0"
names = ["shop"]
[[tenant]]
id = "2:0"
names = ["bank"]
`;

/** @type {Awaited<ReturnType<typeof open>>} */
let browser;
/** @type {import('./support/server.js').Server} */
let server;
let folder = '';

before(async () => {
  folder = await mkdtemp(join(tmpdir(), 'ui-tenants-'));
  const tenants = join(folder, 'tenants.toml');
  await writeFile(tenants, TENANTS);
  [browser, server] = await Promise.all([open(), start([`--tenant.config=${tenants}`])]);
});
after(async () => {
  await browser.close(server);
  await rm(folder, { recursive: true });
});

test('who names no tenant reads which one it is, and finds the way back to it', async () => {
  const page = await browser.page(`${server.url}/ui/`);
  const button = page.getByTitle('Tenant');
  const shown = (/** @type {string} */ name) => button.filter({ hasText: name }).waitFor();
  await shown('0:0');
  await button.click();
  await page.getByRole('button', { name: 'shop' }).click();
  await shown('shop');
  await page.waitForURL((url) => url.searchParams.get('tenant') === '1:0');
  await page.goBack();
  await shown('0:0');
  await page.goForward();
  await shown('shop');
  await page.getByRole('link', { name: 'vt', exact: true }).click();
  await shown('shop');
  await button.click();
  // The button of the time range may have that in its name, too: from 10:00 to 10:09, for one.
  await page.getByRole('button', { name: '0:0', exact: true }).click();
  await shown('0:0');
});

test('the way back to the page of another tenant shows that one', async () => {
  const page = await browser.page(`${server.url}/ui/?tenant=1:0`);
  const shown = (/** @type {string} */ name) => page.getByTitle('Tenant').filter({ hasText: name }).waitFor();
  await shown('shop');
  await page.goto(`${server.url}/ui/?tenant=2:0`);
  await shown('bank');
  await page.goBack();
  await shown('shop');
});

test('a copied link names the tenant, as others may begin with another one', async () => {
  const page = await browser.page(`${server.url}/ui/services`);
  await page.getByTitle('Tenant').waitFor();
  await copies(page, /[?&]tenant=0(:|%3A)0(&|$)/, async () => {
    await page.keyboard.press('y');
    await page.getByText('Copied the link').waitFor();
  });
});

test('users are offered their own tenants, and no picker where they have one', async (t) => {
  const patterns = { one: ['1:0'], two: ['2:0', '1:0'], account: ['7:1', '7:*'], many: ['9:0', '9:*'] };
  const users = Object.entries(patterns).map(([name, tenants]) => {
    const digest = createHash('sha256').update(name).digest('hex');
    return `[[user]]\nname = "${name}"\ntoken_sha256 = "${digest}"\nrights = ["select"]\ntenants = ${JSON.stringify(tenants)}\n`;
  });
  const teams = Array.from({ length: 12 }, (_, number) => `[[tenant]]\nid = "9:${number}"\nnames = ["team-${number}"]\n`);
  await writeFile(join(folder, 'users.toml'), ['open = ["health"]\n', ...users].join(''));
  await writeFile(join(folder, 'teams.toml'), TENANTS + teams.join(''));
  const guarded = await start([`--auth.config=${join(folder, 'users.toml')}`, `--tenant.config=${join(folder, 'teams.toml')}`]);
  const own = await open();
  t.after(() => own.close(guarded));
  const page = await own.page(`${server.url}/ui/`);
  const [button, panel] = [page.getByTitle('Tenant'), page.getByRole('group', { name: 'Tenant' })];
  const shown = (/** @type {string} */ name) => button.filter({ hasText: name }).waitFor();
  const comeAs = async (/** @type {string} */ user) => {
    // Or the page that is open would go on asking for its tenant, as the next user.
    await page.goto('about:blank');
    await page.setExtraHTTPHeaders({ authorization: `Bearer ${user}` });
    await page.goto(`${guarded.url}/ui/`);
  };

  await comeAs('two');
  await shown('bank');
  await button.click();
  assert.deepEqual(await panel.getByRole('button').allTextContents(), ['bank2:0', 'shop1:0']);

  await comeAs('account');
  await button.click();
  await panel.getByLabel('Other tenant').fill('7:5');
  await page.keyboard.press('Enter');
  await shown('7:5');

  await comeAs('many');
  await button.click();
  await panel.getByLabel('Find a tenant').fill('M-11');
  await page.keyboard.press('Enter');
  await shown('team-11');

  await comeAs('one');
  await page.waitForLoadState('networkidle');
  assert.equal(await button.count(), 0);
});
