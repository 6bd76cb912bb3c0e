// Single sign-on with OIDC. Two servers run behind one address: one starts each sign-in and the other completes it.

import assert from 'node:assert/strict';
import { createHmac } from 'node:crypto';
import { once } from 'node:events';
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { createServer, request } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { setTimeout } from 'node:timers/promises';
import { assertAccessible, openBrowser, openUserMenu, waitUntilStable } from './support/browser.js';
import { Provider, encoded, newKey, signed } from './support/provider.js';
import { startServer } from './support/server.js';

/** @typedef {import('playwright-core').Page} Page */
/** @typedef {import('./support/provider.js').Claims} Claims */

const TRACE = '0af7651916cd43dd8448eb211c80319c';
/** The password of `local`, and its hash. */
const [PASSWORD, HASH] = ['open sesame', '$2b$04$EGdrhbKUv8Oc9vGiXX0HQOo7/Y02M3gu7bREmrhnVk7cCKshM98su'];

/** @type {Awaited<ReturnType<typeof openBrowser>>} */
let browser;
/** @type {import('./support/server.js').Server[]} */
let servers = [];
/** @type {Provider} */
let company;
/** @type {Provider} */
let partner;
let [folder, url] = ['', ''];
/** Number of lines already checked in each server's audit log */
const checkedLines = [0, 0];

/** Strips its path prefix, like an ingress. */
const balancer = createServer((incoming, outgoing) => {
  const path = (incoming.url ?? '').replace(/^\/traces/, '');
  const server = servers[path.includes('/done?') ? 1 : 0];
  const proxied = request(`${server?.url}${path}`, { method: incoming.method, headers: incoming.headers }, (response) =>
    response.pipe(outgoing.writeHead(response.statusCode ?? 502, response.headers)),
  );
  incoming.pipe(proxied.on('error', () => outgoing.destroy()));
});

/** @param {string} tenant The tenant of the group `shop` */
const users = (tenant) => `
public_url = "${url}/"
session_key = "${'k'.repeat(32)}"
open = ["health"]

[[provider]]
name = "company"
label = "Company"
issuer = "${company.issuer}"
client_id = "vt"
client_secret_file = "${join(folder, 'secret')}"

[[provider]]
name = "partner"
issuer = "${partner.issuer}"
client_id = "traces"
client_secret = "${partner.client.secret}"
end_session = true

[[grant]]
provider = "company"
claim = "groups"
value = "shop"
permissions = ["select", "insert"]
tenants = ["${tenant}"]

[[grant]]
provider = "partner"
claim = "groups"
value = ["bank", "shop"]
permissions = ["select"]
tenants = ["2:0"]

[[user]]
name = "local"
password_hash = "${HASH}"
permissions = ["select"]
tenants = ["0:0"]
`;

before(async () => {
  folder = await mkdtemp(join(tmpdir(), 'ui-providers-'));
  await once(balancer.listen(0, '127.0.0.1'), 'listening');
  url = `http://127.0.0.1:${/** @type {import('node:net').AddressInfo} */ (balancer.address()).port}/traces`;
  const redirect = (/** @type {string} */ name) => `${url}/select/ui/session/${name}/done`;
  company = await new Provider({ id: 'vt', secret: 'a:b+c%d', redirect: redirect('company') }).start();
  partner = await new Provider({ id: 'traces', secret: 'other', redirect: redirect('partner'), secretInForm: true }).start();
  company.people = { ann: { groups: ['all', 'shop'] }, bob: { groups: ['<b>bank'] }, many: { hasgroups: true } };
  partner.people = { ann: { groups: ['shop'], hasgroups: true } };
  await writeFile(join(folder, 'secret'), `${company.client.secret}\n`);
  await writeFile(join(folder, 'users.toml'), users('1:0'));
  const flags = (/** @type {number} */ node) => [
    `--auth.config=${join(folder, 'users.toml')}`,
    `--audit.log=${join(folder, `audit-${node}`)}`,
  ];
  [browser, ...servers] = await Promise.all([openBrowser(), startServer(flags(0)), startServer(flags(1))]);
});
after(async () => {
  try {
    await browser.close(...servers);
  } finally {
    balancer.close().closeAllConnections();
    for (const provider of [company, partner]) provider.stop();
    await rm(folder, { recursive: true });
  }
});

/** Summarizes the new lines of both audit logs. Asserts that no line contains a secret. */
async function newAuditLines() {
  const entries = [];
  for (const node of [0, 1]) {
    const log = await readFile(join(folder, `audit-${node}`), 'utf8');
    for (const secret of [...company.secrets, ...partner.secrets, company.client.secret, PASSWORD, 'eyJ'])
      assert.ok(!log.includes(secret), secret);
    const lines = log.split('\n').slice(checkedLines[node], -1);
    checkedLines[node] = (checkedLines[node] ?? 0) + lines.length;
    entries.push(...lines.map((line) => JSON.parse(line)));
  }
  return entries.map(({ event, user }) => [event.action, event.outcome, user?.name, event.reason].filter(Boolean).join(' | '));
}

/** Enters a name at the provider and waits for the redirect back. @param {Page} page @param {string} name */
async function signInAtProvider(page, name) {
  await page.getByLabel('Who').fill(name);
  await page.keyboard.press('Enter');
  await page.waitForURL((current) => current.href.startsWith(url));
}

/** @param {Page} page */
async function signOut(page) {
  // A request that the page still has in flight would be refused, and add a line to the audit log.
  await waitUntilStable(page);
  await openUserMenu(page);
  await page.getByText('Sign out').click();
  await page.getByRole('dialog', { name: 'Sign in' }).waitFor();
}

/** The user and tenant of a page, or the HTTP status if access is denied. @param {Page} page */
function currentUser(page) {
  return page.evaluate(async (url) => {
    const response = await fetch(`${url}/select/ui/about`, { headers: { 'X-Sign-In': 'page' } });
    return response.ok ? response.json().then(({ user, tenant }) => `${user} in ${tenant}`) : response.status;
  }, url);
}

/** @param {string} token */
const statusWithToken = async (token) => (await fetch(`${url}/select/ui/about`, { headers: { authorization: `Bearer ${token}` } })).status;
const keyFetches = () => company.requestedPaths.filter((path) => path === '/keys').length;

test('users sign in at their provider, return to their page, and sign out', async () => {
  assert.equal(company.requestedPaths.length, 0, 'a provider is asked before anybody needs it');
  const start = BigInt(Date.now()) * 1_000_000n;
  const span = {
    traceId: TRACE,
    spanId: 'b7ad6b7169203331',
    name: 'pay the bill',
    startTimeUnixNano: `${start}`,
    endTimeUnixNano: `${start + 9n}`,
  };
  const sent = await fetch(`${url}/v1/traces`, {
    method: 'POST',
    headers: { 'content-type': 'application/json', authorization: `Bearer ${signed(company.key, company.claims('ann'))}` },
    body: JSON.stringify({ resourceSpans: [{ scopeSpans: [{ spans: [span] }] }] }),
  });
  assert.equal(sent.status, 200);

  const page = await browser.page(`${url}/select/vmui/trace/${TRACE}?range=3h`, { mayFail: true });
  await page.getByLabel('Password').waitFor();
  await browser.picture(page, 'sign-in-providers');
  await assertAccessible(page);
  await page.getByRole('link', { name: 'Sign in with Company' }).click();
  await signInAtProvider(page, 'ann');
  await page.getByText('pay the bill').first().waitFor();
  assert.match(page.url(), new RegExp(`^${url}/select/vmui/trace/${TRACE}\\?.*range=3h`));
  assert.equal(await currentUser(page), 'company:ann in 1:0');
  const cookies = (await page.context().cookies()).map(({ name, httpOnly, sameSite }) => [name, httpOnly, sameSite]);
  assert.deepEqual(cookies, [['vt_session', true, 'Strict']]);
  assert.deepEqual(await newAuditLines(), ['sign-in | success | company:ann']);

  // Back leads to the provider, which repeats its redirect for a sign-in that has already finished.
  await page.goBack();
  await signInAtProvider(page, 'ann');
  await page.waitForURL(`${url}/select/vmui/**`);
  assert.deepEqual(await newAuditLines(), []);

  await signOut(page);
  assert.deepEqual(await newAuditLines(), ['sign-out | success | company:ann']);
  assert.ok(!company.requestedPaths.includes('/end'));

  // The provider still has its session, and must ask for an account nevertheless.
  await page.getByRole('link', { name: 'Sign in with Company' }).click();
  await page.waitForURL((current) => current.searchParams.get('prompt') === 'login');
  await signInAtProvider(page, 'ann');
  assert.deepEqual(
    (await page.context().cookies()).map(({ name }) => name),
    ['vt_session'],
  );
  await newAuditLines();
});

test('the same name and group at another provider is a different user, who is also signed out there', async () => {
  const page = await browser.page(`${url}/ui/`, { mayFail: true });
  await page.getByRole('link', { name: 'Sign in with partner' }).click();
  await signInAtProvider(page, 'ann');
  assert.equal(await currentUser(page), 'partner:ann in 2:0');
  await openUserMenu(page);
  await page.getByText('did not send all your groups').waitFor();
  await page.keyboard.press('Escape');
  await signOut(page);
  assert.ok(partner.requestedPaths.includes('/end'));
  assert.deepEqual(await newAuditLines(), ['sign-out | success | partner:ann', 'sign-in | success | partner:ann']);
});

test('each invalid provider response is rejected with a reason and one audit line', async () => {
  const page = await browser.page(`${url}/robots.txt`, { mayFail: true });
  const startSignIn = (query = '') => page.goto(`${url}/select/ui/session/company${query}`);
  const assertRejected = async (/** @type {string} */ reason, user = '') => {
    await page.getByText(reason).waitFor();
    assert.ok(!(await page.context().cookies()).some(({ name }) => name === 'vt_session'), reason);
    const lines = await newAuditLines();
    assert.ok(lines.length === 1 && lines[0]?.startsWith(`sign-in | failure | ${user && `${user} | `}${reason}`), `${reason}: ${lines}`);
  };
  const { idToken, changeRedirect: changeRedirect } = company;
  const changed = (/** @type {Claims} */ changes) => (/** @type {Claims} */ claims) => idToken({ ...claims, ...changes });
  const withPublicKey = (/** @type {Claims} */ claims) => {
    const content = `${encoded({ alg: 'HS256', kid: company.key.kid })}.${encoded(claims)}`;
    const key = company.key.publicKey.export({ type: 'spki', format: 'pem' });
    return `${content}.${createHmac('sha256', key).update(content).digest('base64url')}`;
  };
  /** @type {[string, Partial<Pick<Provider, 'idToken' | 'changeRedirect'>>][]} */
  const cases = [
    ['the token is for a different audience', { idToken: changed({ aud: 'grafana' }) }],
    ['the token was issued to a different client', { idToken: changed({ aud: ['vt', 'grafana'], azp: 'grafana' }) }],
    ['the token is from a different issuer', { idToken: changed({ iss: partner.issuer }) }],
    ["the token's nonce does not match this sign-in", { idToken: changed({ nonce: 'other' }) }],
    ["the token's nonce does not match this sign-in", { idToken: changed({ nonce: undefined }) }],
    ['the token has expired', { idToken: (claims) => idToken({ ...claims, exp: Math.floor(Date.now() / 1000) - 60 }) }],
    ["the token's algorithm is not accepted", { idToken: (claims) => `${encoded({ alg: 'none' })}.${encoded(claims)}.` }],
    ["the token's algorithm is not accepted", { idToken: withPublicKey }],
    ["the token's signature is invalid", { idToken: (claims) => signed({ ...partner.key, kid: company.key.kid }, claims) }],
    ["the token is not signed by any of the provider's keys", { idToken: (claims) => signed(partner.key, claims) }],
    ['this browser did not start a sign-in with this state', { changeRedirect: (params) => params.set('state', 'of another browser') }],
    ['the state parameter is invalid', { changeRedirect: (params) => params.set('state', `${params.get('state')}x`) }],
    ['the response is from a different issuer', { changeRedirect: (params) => params.set('iss', partner.issuer) }],
    ['the provider did not sign the user in', { changeRedirect: (params) => params.set('error', 'access_denied') }],
  ];
  for (const [reason, overrides] of cases) {
    Object.assign(company, overrides);
    await startSignIn();
    await signInAtProvider(page, 'ann');
    Object.assign(company, { idToken, changeRedirect });
    await assertRejected(reason);
  }

  // PKCE: the unused code of the previous sign-in is not valid for another one.
  const stolen = company.secrets.at(-1) ?? '';
  company.changeRedirect = (params) => params.set('code', stolen);
  await startSignIn();
  await signInAtProvider(page, 'ann');
  company.changeRedirect = changeRedirect;
  await assertRejected('the provider rejected the authorization code');

  await startSignIn('?to=//elsewhere.invalid/');
  await assertRejected('the return address is not a path on this server');
  await startSignIn();
  await signInAtProvider(page, 'many');
  await assertRejected('no grant matches company:many: the provider did not send all groups', 'company:many');
  await startSignIn();
  await signInAtProvider(page, 'bob');
  await assertRejected('no grant matches company:bob: groups has "<b>bank"', 'company:bob');
  await browser.picture(page, 'not-signed-in');
  await page.getByRole('link', { name: 'Try again' }).click();
  await page.getByRole('dialog', { name: 'Sign in' }).waitFor();
});

test('a new key is fetched once, and unknown keys do not cause repeated fetches', async () => {
  const [old, before] = [company.key, keyFetches()];
  company.key = newKey('ES256');
  const startTime = Date.now();
  assert.equal(await statusWithToken(signed(company.key, company.claims('ann'))), 200);
  assert.equal(keyFetches(), before + 1);
  const issuedEarlier = { ...company.claims('ann'), iat: Math.floor(startTime / 1000) - 120 };
  for (let times = 0; times < 10; times += 1) assert.equal(await statusWithToken(signed({ ...old, kid: `${times}` }, issuedEarlier)), 401);
  assert.ok(keyFetches() <= before + 1 + Math.floor((Date.now() - startTime) / 2000));
  assert.deepEqual(await newAuditLines(), Array(10).fill("refused | failure | the token is not signed by any of the provider's keys"));

  // Exporters retry on 503, and drop their spans on 401.
  company.key = newKey('ES256');
  const token = signed(company.key, company.claims('ann'));
  for (let status; (status = await statusWithToken(token)) !== 200; await setTimeout(200)) {
    assert.equal(status, 503);
    assert.ok(Date.now() < startTime + 60_000, 'the new key is not fetched');
  }
  await newAuditLines();

  // Sign-ins do not wait for the next refresh.
  const page = await browser.page(`${url}/robots.txt`, { mayFail: true });
  for (const algorithm of /** @type {const} */ (['PS256', 'ES384', 'EdDSA'])) {
    company.key = newKey(algorithm);
    await page.goto(`${url}/select/ui/session/company?to=/robots.txt`);
    await signInAtProvider(page, 'ann');
    assert.deepEqual(await newAuditLines(), ['sign-in | success | company:ann'], algorithm);
  }
});

test('during a provider outage, sessions, tokens and passwords keep working, also after a config change', async () => {
  const token = () => signed(partner.key, { ...partner.claims('ann'), jti: Math.random() });
  assert.equal(await statusWithToken(token()), 200);
  const page = await browser.page(`${url}/select/ui/session/company?to=/robots.txt`, { mayFail: true });
  await signInAtProvider(page, 'ann');
  const waiting = await browser.page(`${url}/select/ui/session/company`, { mayFail: true });
  await newAuditLines();
  // The outage starts between the redirect and the token request.
  company.changeRedirect = () => (company.isDown = partner.isDown = true);
  await signInAtProvider(waiting, 'ann');
  await waiting.getByText('the SSO provider is unavailable').waitFor();
  assert.equal((await newAuditLines()).length, 1);

  assert.equal(await currentUser(page), 'company:ann in 1:0');
  await writeFile(join(folder, 'users.toml'), users('3:0'));
  const deadline = Date.now() + 60_000;
  while ((await currentUser(page)) !== 'company:ann in 3:0') {
    assert.ok(Date.now() < deadline, 'a changed grant does not count for a session');
    await page.waitForTimeout(100);
  }
  assert.equal(await statusWithToken(token()), 200);

  await waiting.getByRole('link', { name: 'Try again' }).click();
  const form = waiting.getByRole('dialog', { name: 'Sign in' });
  await form.getByLabel('Username').fill('local');
  await form.getByLabel('Password').fill(PASSWORD);
  await waiting.keyboard.press('Enter');
  await form.waitFor({ state: 'detached' });
  assert.equal(await currentUser(waiting), 'local in 0:0');
  assert.deepEqual(await newAuditLines(), ['sign-in | success | local']);
});
