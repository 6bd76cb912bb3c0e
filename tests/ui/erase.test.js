// Erasure in the web UI: by trace and by filter, after confirming the count, and only with the permission.

import assert from 'node:assert/strict';
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { assertAccessible, openBrowser, waitUntilStable } from './support/browser.js';
import { send } from './support/otlp.js';
import { startServer } from './support/server.js';

/** @typedef {import('./support/server.js').Server} Server */

// The hash of "open sesame".
const user = (/** @type {string} */ name, /** @type {string[]} */ rights) => `
[[user]]
name = "${name}"
password_hash = "$2b$04$EGdrhbKUv8Oc9vGiXX0HQOo7/Y02M3gu7bREmrhnVk7cCKshM98su"
permissions = ${JSON.stringify(rights)}
tenants = ["0:0"]
`;

/** @type {Awaited<ReturnType<typeof openBrowser>>} */
let browser;
/** Without users @type {Server} */
let server;
let folder = '';
let token = '';

before(async () => {
  folder = await mkdtemp(join(tmpdir(), 'ui-erase-'));
  [browser, server] = await Promise.all([openBrowser(), startServer([], join(folder, 'data'))]);
  token = await readFile(join(folder, 'data', 'operator.token'), 'utf8');
});
after(async () => {
  await browser.close(server);
  await rm(folder, { recursive: true });
});

const id = (/** @type {number} */ number) => number.toString(16).padStart(32, '0');

/**
 * A request and its child query, both with a customer attribute.
 * @param {number} number
 * @param {string} customer
 * @param {number} [hours] Age of the trace
 */
function trace(number, customer, hours = 0.1) {
  const span = { trace: id(number), service: 'shop', start: Date.now() - hours * 3_600_000, duration: 5, attributes: { customer } };
  return [
    { ...span, id: '0000000000000001', name: 'GET /cart', kind: 2 },
    { ...span, id: '0000000000000002', parent: '0000000000000001', name: 'SELECT', kind: 3 },
  ];
}

/** @param {string} filter */
async function countSpans(filter) {
  const body = new URLSearchParams({ query: `${filter} | stats count() spans` });
  return Number((await (await fetch(`${server.url}/select/logsql/query`, { method: 'POST', body })).json()).spans);
}

/** @param {string} path */
async function dialogAt(path) {
  return openDialog(await browser.page(`${server.url}/ui/${path}`, { mayFail: true }));
}

/** @param {import('playwright-core').Page} page */
async function openDialog(page) {
  await page.getByRole('button', { name: 'Erase…' }).click();
  const dialog = page.getByRole('dialog', { name: /^Erase/ });
  const press = (/** @type {string} */ name) => dialog.getByRole('button', { name, exact: true }).click();
  await dialog.getByLabel('token').fill(token);
  return { page, dialog, press };
}

test('a trace is erased with the admin token after the count is typed', async () => {
  await send(server.url, [...trace(1, 'ann'), ...trace(2, 'ann')]);
  const { page, dialog, press } = await dialogAt(`trace/${id(1)}`);
  await dialog.getByLabel('token').fill('wrong');
  await press('Count');
  await dialog.getByRole('alert').getByText('token').waitFor();
  await dialog.getByLabel('token').fill(token);
  await assertAccessible(page);
  await press('Count');
  await dialog.getByText('Erase 1 trace with 2 spans').waitFor();
  await dialog.getByLabel('type the number').fill('2');
  await page.keyboard.press('Enter');
  assert.ok(await dialog.getByRole('button', { name: 'Erase', exact: true }).isDisabled());
  assert.equal(await countSpans('"span_attr:customer":=ann'), 4);

  const saved = page.waitForEvent('download');
  await press('Export the spans first');
  await (await saved).saveAs(join(folder, 'saved'));
  assert.match(await readFile(join(folder, 'saved'), 'utf8'), /GET \/cart/);
  await dialog.getByLabel('type the number').fill('1');
  await browser.picture(page, 'erase-question');
  await assertAccessible(page);
  await press('Erase');
  await dialog.getByText('Erased 1 trace with 2 spans').waitFor();
  await browser.picture(page, 'erase-done');
  assert.deepEqual([await countSpans(`trace_id:=${id(1)}`), await countSpans('"span_attr:customer":=ann')], [0, 2]);
  await Promise.all([page.waitForEvent('load'), press('Close')]);
  await waitUntilStable(page);
  assert.equal(await page.getByText('GET /cart').count(), 0);
});

test('a filter erases only the listed data unless it is widened, and nothing that was not counted', async () => {
  await send(server.url, [...trace(3, 'bob'), ...trace(4, 'bob', 30), ...trace(5, 'eve')]);
  const { page, dialog, press } = await dialogAt(`?q=${encodeURIComponent('"span_attr:customer":=bob')}`);
  await dialog.getByLabel('One attribute').check();
  await press('Count');
  await dialog.getByRole('alert').getByText('the key of the attribute to erase is missing').waitFor();
  await dialog.getByLabel('Key').fill('customer');
  await browser.picture(page, 'erase-filter');
  await press('Count');
  await dialog.getByText('Erase the attribute “customer” of 1 span in 1 trace').waitFor();
  await press('Back');
  await dialog.getByLabel('At all times').check();
  await dialog.getByLabel('Among all spans').check();
  await press('Count');
  await dialog.getByText('of 4 spans in 2 traces').waitFor();

  await send(server.url, trace(6, 'bob'));
  await dialog.getByLabel('type the number').fill('4');
  await press('Erase');
  await dialog.getByRole('alert').getByText(/./).waitFor();
  assert.equal(await countSpans('"span_attr:customer":=bob'), 6);
  await press('Count');
  await dialog.getByLabel('type the number').fill('6');
  await press('Erase');
  await dialog.getByText('Erased the attribute “customer” of 6 spans in 3 traces').waitFor();
  const remaining = ['"span_attr:customer":=bob', '"span_attr:customer":=eve', `trace_id:=${id(3)}`];
  assert.deepEqual(await Promise.all(remaining.map(countSpans)), [0, 2, 2]);
});

test('the dialog lists the matching values, and narrows to one of them in all fields', async () => {
  const mail = 'ann@example.com';
  const prompt = `${'Answer briefly. '.repeat(20)}<b>Write</b> to mary.${mail} today.`;
  const inEvent = trace(13, 'none').map((span) => ({ ...span, events: [{ name: 'sent', attributes: { to: mail } }] }));
  await send(server.url, [...trace(10, mail), ...trace(11, `jo${mail}`), ...trace(12, prompt), ...inEvent]);
  const { page, dialog, press } = await dialogAt(`?q=${encodeURIComponent('*:~"(?i)ann@example"')}&of=requests`);
  await press('Count');
  await dialog.getByText('Erase 4 traces').waitFor();
  await dialog.getByText('The filter matches 3 values').waitFor();
  const rows = dialog.getByRole('list', { name: 'Matching values' }).getByRole('listitem');
  assert.deepEqual(await rows.locator('.value').allTextContents(), [
    mail,
    mail,
    `jo${mail}`,
    `…riefly. Answer briefly. <b>Write</b> to mary.${mail} today.`,
  ]);
  await browser.picture(page, 'erase-values');
  await assertAccessible(page);

  await rows.filter({ hasText: 'event:event_attr:to' }).getByRole('button').click();
  await dialog.getByText('Narrowing leaves out 2 matching traces').waitFor();
  // A match that arrives after the count is not erased unseen, and the next count is still narrowed.
  await send(server.url, trace(14, mail));
  await dialog.getByLabel('type the number').fill('2');
  await press('Erase');
  await dialog.getByText('Erase 3 traces').waitFor();
  await dialog.getByRole('alert').getByText('the count is now 3').waitFor();
  await dialog.getByLabel('type the number').fill('3');
  await press('Erase');
  await dialog.getByText('Erased 3 traces with 6 spans').waitFor();
  const remaining = [10, 11, 12, 13, 14].map((number) => countSpans(`trace_id:=${id(number)}`));
  assert.deepEqual(await Promise.all(remaining), [0, 2, 2, 0, 0]);
  await dialog.getByText('Narrowing left out at least 1 matching trace').waitFor();
  await press('Count the rest');
  await dialog.getByText('Erase 2 traces').waitFor();
  await Promise.all([page.waitForEvent('load'), press('Cancel')]);
});

test('a widened erasure covers all times, levels, span types and environments, also with a selected area', async () => {
  const mail = { 'user.email': 'zed@example.com' };
  const recent = trace(20, 'none').map((span) => ({ ...span, attributes: mail, resource: { 'deployment.environment.name': 'qa' } }));
  const inResource = trace(21, 'none', 30).map((span) => ({ ...span, resource: mail }));
  const inChildEvent = trace(22, 'none', 30).map((span) => ({
    ...span,
    events: span.kind === 3 ? [{ name: 'sent', attributes: mail }] : [],
  }));
  await send(server.url, [...recent, ...inResource, ...inChildEvent]);
  const select = `${new Date(Date.now() - 1_800_000).toISOString()}..${new Date(Date.now() - 60_000).toISOString()}`;
  const address = new URLSearchParams({ q: '*:="zed@example.com"', of: 'requests', env: 'qa', select });
  const { dialog, press } = await dialogAt(`?${address}`);
  await press('Count');
  await dialog.getByText('Erase 1 trace with').waitFor();
  await dialog.getByText(/^Limited to: .*; requests; “qa”/).waitFor();
  await press('Back');
  for (const label of ['At all times', 'Among all spans', 'In all environments']) await dialog.getByLabel(label).check();
  await press('Count');
  await dialog.getByText('Erase 3 traces with').waitFor();
  assert.equal(await dialog.getByText('Limited to').count(), 0);
  await dialog.getByLabel('type the number').fill('3');
  await press('Erase');
  await dialog.getByText('Erased 3 traces with 6 spans').waitFor();
  assert.equal(await countSpans(`trace_id:in(${id(20)},${id(21)},${id(22)})`), 0);
});

test('a typed key is erased at all times and levels, although the range shows it only on spans', async () => {
  const mail = { 'user.email': 'kim@example.com' };
  const recent = Array.from({ length: 640 }, (_, index) => trace(1000 + index, 'none').map((span) => ({ ...span, attributes: mail })));
  const inResource = [30, 31, 32].map((number) => trace(number, 'none', 30).map((span) => ({ ...span, resource: mail })));
  const events = [{ name: 'sent', attributes: mail }];
  const inEvent = [33, 34].map((number) => trace(number, 'none', 30).map((span) => ({ ...span, events: span.kind === 3 ? events : [] })));
  const other = trace(35, 'none').map((span) => ({ ...span, attributes: { 'user.email': 'hakim@example.com' } }));
  await send(server.url, [...recent, ...inResource, ...inEvent, other].flat());
  const page = await browser.page(`${server.url}/ui/?range=1h`, { mayFail: true });
  await page.getByRole('combobox', { name: /^Filter/ }).fill('user.email = kim@example.com');
  await page.keyboard.press('Enter');
  await page.waitForURL((url) => url.searchParams.has('q'));
  const { dialog, press } = await openDialog(page);
  await press('Count');
  await dialog.getByText('Erase 640 traces with').waitFor();
  await press('Back');
  for (const label of ['At all times', 'Among all spans']) await dialog.getByLabel(label).check();
  await press('Count');
  await dialog.getByText('Erase 645 traces with').waitFor();
  await dialog.getByLabel('type the number').fill('645');
  await press('Erase');
  await dialog.getByText('Erased 645 traces with').waitFor();
  assert.deepEqual([await countSpans('*:="kim@example.com"'), await countSpans(`trace_id:=${id(35)}`)], [0, 2]);
});

test('a span that starts at the end of a selected area is not listed, and so not counted', async () => {
  const end = Date.now() - 60_000;
  const startingAt = (/** @type {number} */ number, /** @type {number} */ start) =>
    trace(number, 'liv').map((span) => ({ ...span, start }));
  await send(server.url, [...startingAt(40, end - 1), ...startingAt(41, end)]);
  const select = `${new Date(end - 60_000).toISOString()}..${new Date(end).toISOString()}`;
  const { dialog, press } = await dialogAt(`?${new URLSearchParams({ q: '"span_attr:customer":=liv', select })}`);
  await press('Count');
  await dialog.getByText('Erase 1 trace with').waitFor();
});

test('the commands for a federation member appear once the local erasure is confirmed', async (context) => {
  const file = join(folder, 'federation.toml');
  await writeFile(file, `[[member]]\nname = "eu"\nurls = ["${server.url}"]\n`);
  const us = await startServer([`--federation.config=${file}`], join(folder, 'us'));
  const ownBrowser = await openBrowser();
  context.after(() => ownBrowser.close(us));
  const spans = trace(7, 'joe');
  await Promise.all([send(us.url, spans.slice(0, 1)), send(server.url, spans.slice(1))]);
  const page = await ownBrowser.page(`${us.url}/ui/trace/${id(7)}`, { mayFail: true });
  await page.getByRole('button', { name: 'Erase…' }).click();
  const dialog = page.getByRole('dialog', { name: /^Erase/ });
  await dialog.getByLabel('token').fill(await readFile(join(folder, 'us', 'operator.token'), 'utf8'));
  await dialog.getByRole('button', { name: 'Count' }).click();
  await dialog.getByText('has 1 matching trace').waitFor();
  const command = dialog.getByText(`vtctl --addr=${server.url} erase --tenant=0:0 traces --ids=${id(7)} --yes`);
  assert.equal(await command.count(), 0);
  await dialog.getByLabel('type the number').fill('1');
  await dialog.getByRole('button', { name: 'Erase', exact: true }).click();
  await dialog.getByText('Erased 1 trace with 1 span').waitFor();
  await command.waitFor();
  await assertAccessible(page);
});

test('erasure is offered only with the permission, and not without a filter or with pipes', async (context) => {
  const file = join(folder, 'users.toml');
  await writeFile(file, user('ann', ['select', 'erase']) + user('bob', ['select', 'admin']));
  const guarded = await startServer([`--auth.config=${file}`]);
  const ownBrowser = await openBrowser();
  context.after(() => ownBrowser.close(guarded));
  const page = await ownBrowser.page(`${guarded.url}/ui/?q=name:=x`, { mayFail: true });
  const eraseButton = page.getByRole('button', { name: 'Erase…' });
  const signIn = async (/** @type {string} */ name) => {
    await page.getByLabel('Username', { exact: true }).fill(name);
    await page.getByLabel('Password').fill('open sesame');
    await Promise.all([
      page.waitForResponse((response) => response.url().includes('/ui/about') && response.ok()),
      page.keyboard.press('Enter'),
    ]);
    await waitUntilStable(page);
  };
  await signIn('bob');
  assert.equal(await eraseButton.count(), 0);
  await page.context().clearCookies();
  await page.reload();
  await signIn('ann');
  await eraseButton.click();
  const dialog = page.getByRole('dialog', { name: /^Erase/ });
  await dialog.getByRole('button', { name: 'Count' }).click();
  await dialog.getByText('Nothing matches').waitFor();
  for (const filter of ['', 'name:=x | filter duration:>1s']) {
    await page.goto(`${guarded.url}/ui/?q=${encodeURIComponent(filter)}`);
    await waitUntilStable(page);
    assert.equal(await eraseButton.count(), 0, filter);
  }
});
