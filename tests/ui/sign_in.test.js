// Password sign-in: a form instead of the browser's prompt, and a persistent session.

import assert from 'node:assert/strict';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { assertAccessible, openBrowser, waitUntilStable } from './support/browser.js';
import { startServer } from './support/server.js';

// The hash of "open sesame".
const USERS = `
[[user]]
name = "ann"
password_hash = "$2b$04$EGdrhbKUv8Oc9vGiXX0HQOo7/Y02M3gu7bREmrhnVk7cCKshM98su"
rights = ["select"]
tenants = ["0:0"]

[[user]]
name = "collector"
password_hash = "$2b$04$EGdrhbKUv8Oc9vGiXX0HQOo7/Y02M3gu7bREmrhnVk7cCKshM98su"
rights = ["insert"]
tenants = ["0:0"]
`;

/** @type {Awaited<ReturnType<typeof openBrowser>>} */
let browser;
/** @type {import('./support/server.js').Server} */
let server;
let folder = '';

before(async () => {
  folder = await mkdtemp(join(tmpdir(), 'ui-users-'));
  const file = join(folder, 'users.toml');
  await writeFile(file, USERS);
  [browser, server] = await Promise.all([openBrowser(), startServer([`--auth.config=${file}`])]);
});
after(async () => {
  await browser.close(server);
  await rm(folder, { recursive: true });
});

test('users sign in once, and sign out', async () => {
  const page = await browser.page(`${server.url}/ui/`, { mayFail: true });
  const form = page.getByRole('dialog', { name: 'Sign in' });
  await form.getByLabel('Username').fill('ann');
  await form.getByLabel('Password').fill('wrong');
  await form.getByRole('button', { name: 'Sign in' }).click();
  await form.getByText('wrong username or password').waitFor();
  await browser.picture(page, 'sign-in');
  await assertAccessible(page);
  await form.getByLabel('Password').fill('open sesame');
  await page.keyboard.press('Enter');
  await form.waitFor({ state: 'detached' });

  const [cookie] = await page.context().cookies();
  assert.deepEqual({ httpOnly: cookie?.httpOnly, sameSite: cookie?.sameSite }, { httpOnly: true, sameSite: 'Strict' });
  // The menu has "Sign out" only once the user is known.
  const infoLoaded = page.waitForResponse(/\/ui\/about/);
  await page.reload();
  await infoLoaded;
  await waitUntilStable(page);
  const info = await page.evaluate(async () => (await fetch('../select/ui/about')).json());
  assert.equal(info.user, 'ann');

  await page.getByRole('button', { name: 'Menu' }).click();
  await page.getByText('Sign out').click();
  await form.waitFor();
});

test('a user without read permission sees one notice and can sign out', async () => {
  const page = await browser.page(`${server.url}/ui/`, { mayFail: true });
  const form = page.getByRole('dialog', { name: 'Sign in' });
  await form.getByLabel('Username').fill('collector');
  await form.getByLabel('Password').fill('open sesame');
  await page.keyboard.press('Enter');
  const other = page.getByRole('button', { name: 'Sign in as another user' });
  await other.waitFor();
  assert.equal(await page.getByText('You cannot read spans').count(), 1);
  await page.getByRole('button', { name: 'Menu' }).click();
  await page.getByRole('button', { name: 'Sign out' }).waitFor();
  await page.keyboard.press('Escape');
  await other.click();
  await form.waitFor();
});

test('Escape does not close the sign-in form, which would leave the page waiting forever', async () => {
  const page = await browser.page(`${server.url}/ui/`, { mayFail: true });
  const form = page.getByRole('dialog', { name: 'Sign in' });
  await form.waitFor();
  for (let times = 0; times < 3; times += 1) {
    await page.keyboard.press('Escape');
    await page.waitForTimeout(200);
    await form.waitFor();
  }
});

test('a session cannot be used from other origins', async () => {
  const page = await browser.page(`${server.url}/ui/`, { mayFail: true });
  const signedIn = await page.evaluate(async () => {
    const body = new URLSearchParams({ name: 'ann', password: 'open sesame' });
    return (await fetch('../select/ui/session', { method: 'POST', body })).status;
  });
  assert.equal(signedIn, 204);
  const [cookie] = await page.context().cookies();
  const statusWith = async (/** @type {Record<string, string>} */ headers) => {
    const response = await fetch(`${server.url}/select/ui/about`, { headers: { cookie: `${cookie?.name}=${cookie?.value}`, ...headers } });
    return response.status;
  };
  assert.equal(await statusWith({}), 200);
  assert.equal(await statusWith({ 'sec-fetch-site': 'same-site' }), 403);
  assert.equal(await statusWith({ origin: 'http://127.0.0.1:1' }), 401);
});
