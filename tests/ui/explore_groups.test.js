// Explore on a system with database calls: sorted groups, hand-written queries, and background calls.

import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { hold, openBrowser, waitUntilStable } from './support/browser.js';
import { send } from './support/otlp.js';
import { startServer } from './support/server.js';

const NOW = Date.now();
const HOUR = 3_600_000;
const COLUMNS = Array.from({ length: 26 }, (_, index) => `orders.column_${String.fromCharCode(97 + index)}`).join(', ');

/** @type {Awaited<ReturnType<typeof openBrowser>>} */
let browser;
/** @type {import('./support/server.js').Server} */
let server;
let lastId = 0;

/** @typedef {import('./support/otlp.js').Span} Span */

/** A root span. @param {string} name @param {number} kind @param {Partial<Span>} [more] @returns {Span} */
function span(name, kind, more = {}) {
  const id = (++lastId).toString(16).padStart(16, '0');
  return { trace: id + id, id, service: 'shop', name, kind, start: NOW - HOUR / 6, duration: 1, ...more };
}

/** A request with one database call. @param {string} name @param {string} statement @param {Partial<Span>} [more] */
function request(name, statement, more = {}) {
  const root = span('GET /orders', 2, { duration: 900 });
  const attributes = { 'db.system.name': 'postgresql', 'db.query.text': statement };
  return [root, span(name, 3, { trace: root.trace, parent: root.id, attributes, ...more })];
}

/** @template T @param {number} length @param {(index: number) => T} create */
const times = (length, create) => Array.from({ length }, (_, index) => create(index));

/** @param {number} hoursAgo */
const rangeAround = (hoursAgo) =>
  `from=${new Date(NOW - (hoursAgo + 0.5) * HOUR).toISOString()}&to=${new Date(NOW - (hoursAgo - 0.5) * HOUR).toISOString()}`;

before(async () => {
  [browser, server] = await Promise.all([openBrowser(), startServer()]);
  // More groups than are shown, each more frequent than the costly and the failing one.
  const frequent = times(210 * 3, (index) => request(`read ${index % 210}`, 'SELECT name FROM products'));
  const costly = times(2, (index) => request('report', `SELECT ${COLUMNS} FROM orders WHERE id = ${index}`, { duration: 800 }));
  const failing = request('write', 'DELETE FROM carts', { failure: 'deadlock' });
  const polling = times(60, () => span('BRPOP', 3));
  const onlyCalls = times(60, () => span('GET', 3, { start: NOW - 3 * HOUR }));
  const browserCalls = times(60, () => {
    const call = span('GET', 3, { start: NOW - 5 * HOUR });
    return [call, span('GET /', 2, { start: call.start, trace: call.trace, parent: call.id })];
  });
  const job = span('job', 1, { start: NOW - 5 * HOUR });
  await send(server.url, [...frequent, ...costly, failing, polling, onlyCalls, ...browserCalls, [job]].flat());
});
after(() => browser.close(server));

/** @param {string} path */
const visit = (path) => browser.page(`${server.url}/ui/${path}`);

test('groups are sorted before the top ones are chosen, also by keyboard', async () => {
  const page = await visit('?tab=groups&of=database&by=name');
  const first = page.locator('.groups tbody tr').first();
  await first.filter({ hasText: 'read' }).waitFor();
  assert.equal(await page.locator('.groups').getByText('report').count(), 0);
  for (const [column, name] of /** @type {const} */ ([
    ['Total time', 'report'],
    ['Failed', 'write'],
    ['p95', 'report'],
  ])) {
    await page.locator('.groups').getByRole('button', { name: column }).press('Enter');
    await page.locator('th[aria-sort="descending"] :focus', { hasText: column }).waitFor();
    await first.filter({ hasText: name }).waitFor();
  }
  await page.reload();
  await first.filter({ hasText: 'report' }).filter({ hasText: '1.60 s' }).waitFor();
});

test('the costliest statement is two clicks away, is shown in full, and leads to its spans', async () => {
  const page = await visit('');
  await page.getByRole('heading', { name: 'entry spans' }).waitFor();
  await page.getByRole('link', { name: 'Groups' }).click();
  await page.getByRole('button', { name: 'Costliest database statements' }).click();
  const first = page
    .locator('.groups tbody tr')
    .first()
    .filter({ hasText: `SELECT ${COLUMNS} FROM orders WHERE id = ?` });
  await first.filter({ hasText: '1.60 s' }).waitFor();
  assert.ok(await first.locator('.wrapped').evaluate((cell) => cell.clientHeight > 40));
  await browser.look(page, 'groups-statements');
  await first.getByRole('link').click();
  await page.getByRole('heading', { name: '2 database calls' }).waitFor();
  await page.locator('.traces tbody tr', { hasText: 'report' }).nth(1).waitFor();
});

test('the derived fields are offered for grouping', async () => {
  const page = await visit('?tab=groups&by=name');
  await page.getByRole('button', { name: 'and by' }).click();
  for (const name of ['operation', 'peer', 'error']) await page.getByRole('option', { name: `derived ${name}` }).waitFor();
});

for (const [params, name] of /** @type {const} */ ([
  ['tab=groups&by=name', 'and by'],
  ['tab=traces', 'Add a column'],
  ['tab=traces', 'Download'],
  ['tab=traces', 'a range …'],
  ['q=name:=report', 'name = report'],
])) {
  test(`the menu "${name}" stays open when the span type is detected, and is redrawn after it closes`, async () => {
    const page = await visit('compare');
    // Only the detector searches for client spans, or for spans of the other types.
    const release = await hold(page, (url) => /kind:=3|!\(/.test(url.searchParams.get('query') ?? ''));
    await page.goto(`${server.url}/ui/?${params}`);
    await page.locator('.chart.durations').waitFor({ state: 'attached' });
    await page.getByRole('button', { name, exact: true }).click();
    const opener = await page.locator('button[aria-expanded=true]').elementHandle();
    release();
    await page.getByRole('heading', { name: /\d (entry )?spans$/ }).waitFor();
    await waitUntilStable(page);
    assert.equal(await page.locator(':popover-open :focus').count(), 1);
    await page.mouse.click(1, 1);
    await page.waitForFunction((button) => !button?.isConnected, opener);
    await page.close();
  });
}

test('Back closes a menu, which would keep the previous result on the screen', async () => {
  const page = await visit('?tab=groups&of=roots');
  const remove = page.getByRole('button', { name: 'Remove second field' });
  await remove.click();
  await page.getByRole('button', { name: 'and by' }).click();
  await page.locator(':popover-open').waitFor();
  await page.goBack();
  await remove.waitFor();
});

test('a hand-written query runs on all spans, unless the user selects a span type', async () => {
  const query = '"span_attr:db.query.text":* | stats by ("span_attr:db.query.text") sum(duration) total';
  const linked = await visit(`?q=${encodeURIComponent(query)}`);
  await linked.getByText('4 rows returned').waitFor();
  const page = await visit('?of=runs');
  await page.getByRole('button', { name: 'Edit as query' }).click();
  await page.locator('textarea').fill(query);
  await page.getByRole('button', { name: 'Run', exact: true }).click();
  await page.getByText('4 rows returned').waitFor();
  await page.getByRole('button', { name: 'All spans' }).click();
  await page.locator(':popover-open').getByText('Root spans').click();
  await page.locator('textarea').fill('kind:=3');
  await page.getByRole('button', { name: 'Run', exact: true }).click();
  await page.getByRole('heading', { name: '60 root spans' }).waitFor();
});

test('background calls are not counted, unless they are the only roots or lead to further spans', async () => {
  const mixed = await visit('');
  await mixed.getByRole('heading', { name: '633 entry spans' }).waitFor();
  await mixed.locator('.filter input').fill('service = shop');
  await mixed.locator('.filter input').press('Enter');
  await mixed.getByRole('heading', { name: '633 requests' }).waitFor();
  await (await visit(`?background=hidden&${rangeAround(3)}`)).getByRole('heading', { name: '60 root spans' }).waitFor();
  for (const [hoursAgo, name] of /** @type {const} */ ([
    [3, '60 root spans'],
    [5, '61 root spans'],
  ])) {
    const page = await visit(`?${rangeAround(hoursAgo)}`);
    await page.getByRole('heading', { name }).waitFor();
    await page.waitForLoadState('networkidle');
    assert.doesNotMatch(page.url(), /[?&](of|background)=/);
  }
});
