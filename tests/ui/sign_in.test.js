// Password sign-in: a form instead of the browser's prompt, and a persistent session.

import assert from 'node:assert/strict';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { assertAccessible, openBrowser, openUserMenu, waitUntilStable } from './support/browser.js';
import { startServer } from './support/server.js';

// The hash of "open sesame".
const USERS = `
[[user]]
name = "ann"
password_hash = "$2b$04$EGdrhbKUv8Oc9vGiXX0HQOo7/Y02M3gu7bREmrhnVk7cCKshM98su"
permissions = ["select"]
tenants = ["0:0"]

[[user]]
name = "collector"
password_hash = "$2b$04$EGdrhbKUv8Oc9vGiXX0HQOo7/Y02M3gu7bREmrhnVk7cCKshM98su"
permissions = ["insert"]
tenants = ["0:0"]

[[user]]
name = "bob"
password_hash = "$2b$04$EGdrhbKUv8Oc9vGiXX0HQOo7/Y02M3gu7bREmrhnVk7cCKshM98su"
permissions = ["select"]
tenants = ["2:*"]
`;

/** @type {Awaited<ReturnType<typeof openBrowser>>} */
let browser;
/** @type {import('./support/server.js').Server} */
let server;
let folder = '';

const LEAVING_USER = `
[[user]]
name = "carl"
password_hash = "$2b$04$EGdrhbKUv8Oc9vGiXX0HQOo7/Y02M3gu7bREmrhnVk7cCKshM98su"
permissions = ["select"]
tenants = ["0:0"]
`;

before(async () => {
  folder = await mkdtemp(join(tmpdir(), 'ui-users-'));
  const file = join(folder, 'users.toml');
  await writeFile(file, USERS + LEAVING_USER);
  [browser, server] = await Promise.all([openBrowser(), startServer([`--auth.config=${file}`])]);
});
after(async () => {
  await browser.close(server);
  await rm(folder, { recursive: true });
});

/** @typedef {Awaited<ReturnType<typeof browser.page>>} Page */

/** @param {Page} page */
const signInForm = (page) => page.getByRole('dialog', { name: 'Sign in' });

/** @param {Page} page @param {string} name */
async function signIn(page, name) {
  await signInForm(page).getByLabel('Username').fill(name);
  await signInForm(page).getByLabel('Password').fill('open sesame');
  await signInForm(page).getByRole('button', { name: 'Sign in' }).click();
  await signInForm(page).waitFor({ state: 'detached' });
}

/** @param {Page} page */
async function clickSignOut(page) {
  await openUserMenu(page);
  await page.getByText('Sign out').click();
}

/** Sends a span that started a moment ago. @param {string} name */
async function sendSpan(name) {
  const start = BigInt(Date.now() - 2000) * 1_000_000n;
  const id = start.toString(16).padStart(16, '0');
  const span = { traceId: id + id, spanId: id, name, startTimeUnixNano: `${start}`, endTimeUnixNano: `${start + 9n}` };
  const response = await fetch(`${server.url}/v1/traces`, {
    method: 'POST',
    headers: { 'content-type': 'application/json', authorization: `Basic ${btoa('collector:open sesame')}` },
    body: JSON.stringify({ resourceSpans: [{ scopeSpans: [{ spans: [span] }] }] }),
  });
  assert.equal(response.status, 200);
}

test('a sign-out clears the other tabs, which their user can resume', async () => {
  const page = await browser.page(`${server.url}/ui/`, { mayFail: true });
  await signIn(page, 'ann');
  const live = await page.context().newPage();
  await live.goto(`${server.url}/ui/live`);
  await sendSpan('payroll');
  await live.getByText('payroll').waitFor();
  await clickSignOut(page);
  await signInForm(live).waitFor();
  assert.equal(await live.getByText('payroll').count(), 0);
  await signIn(live, 'ann');
  await openUserMenu(live);
  assert.match(live.url(), /\/ui\/live/);
});

test('Live ends when its user is deleted, and the next user of the tab sees none of its spans', async () => {
  const page = await browser.page(`${server.url}/ui/live`, { mayFail: true });
  await signIn(page, 'carl');
  await sendSpan('bonus');
  await page.getByText('bonus').waitFor();
  await writeFile(join(folder, 'users.toml'), USERS);
  await signInForm(page).waitFor();
  await sendSpan('bonus');
  await signIn(page, 'bob');
  await page.getByTitle('Tenant').filter({ hasText: '2:0' }).waitFor();
  assert.equal(await page.getByText('bonus').count(), 0);
});

test('the next user of a tab gets nothing of the previous one', async () => {
  await sendSpan('salary');
  const page = await browser.page(`${server.url}/ui/?q=name:salary`, { mayFail: true });
  const stored = () => page.evaluate(() => JSON.stringify([{ ...localStorage }, { ...sessionStorage }]));
  await signIn(page, 'ann');
  await page.waitForFunction(() => localStorage.getItem('vt.opened')?.includes('salary'));
  await waitUntilStable(page);
  // The session expires.
  await page.context().clearCookies();
  await page.evaluate(() => document.dispatchEvent(new Event('visibilitychange')));
  await signIn(page, 'bob');
  await page.waitForURL((url) => !url.search.includes('salary'));
  // A user of a whole account starts in its first tenant.
  await page.getByTitle('Tenant').filter({ hasText: '2:0' }).waitFor();
  assert.equal(await page.getByText('salary').count(), 0);
  assert.doesNotMatch(await stored(), /salary|ann/);
});

test('a sign-out that fails says so, and can be repeated', async () => {
  const page = await browser.page(`${server.url}/ui/`, { mayFail: true });
  await signIn(page, 'ann');
  await page.route('**/ui/session', (route) => route.abort(), { times: 1 });
  await clickSignOut(page);
  await page.getByText('You are still signed in').waitFor();
  await page.getByRole('button', { name: 'Try again' }).click();
  await signInForm(page).waitFor();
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

test('a server without users asks for its query token, and signs out like any other', async (t) => {
  const token = 'the-query-token-of-this-test';
  const file = join(folder, 'query.token');
  await writeFile(file, token);
  const guarded = await startServer([`--auth.queryTokenFile=${file}`]);
  t.after(() => guarded.stop());
  const page = await browser.page(`${guarded.url}/ui/`, { mayFail: true });
  const form = signInForm(page);
  await form.getByLabel('Query token').fill('wrong');
  await page.keyboard.press('Enter');
  await form.getByText('not the query token').waitFor();
  await form.getByLabel('Query token').fill(token);
  await page.keyboard.press('Enter');
  await form.waitFor({ state: 'detached' });
  await clickSignOut(page);
  await form.getByLabel('Query token').waitFor();
  await page.close();
});
