// Searches that take several requests: their results, their progress, and stopping them.

import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { openBrowser, waitUntilStable } from './support/browser.js';
import { send } from './support/otlp.js';
import { startServer } from './support/server.js';

/** @typedef {import('playwright-core').Page} Page */

const HOUR = 3_600_000;
const END = Math.floor(Date.now() / 60_000) * 60_000 - 60_000;
const START = END - 6 * HOUR;
const iso = (/** @type {number} */ time) => new Date(time).toISOString();
const SEARCHES = /logsql\/traces\?|tempo\/api\/search\?/;
const STRUCTURAL = '{ name = "order" } >> { name = "pay" }';

/** An order with payments. @param {number} number @param {number} start @param {[number, number][]} payments Start and duration */
function order(number, start, payments) {
  const common = { trace: number.toString(16).padStart(32, 'a'), service: 'shop', kind: 2 };
  const root = { ...common, id: 'f'.repeat(16), name: 'order', start, duration: 5 };
  const children = payments.map(([start, duration], index) => {
    return { ...common, id: String(index + 1).repeat(16), parent: root.id, name: 'pay', start, duration };
  });
  return [root, ...children];
}

/** @type {Awaited<ReturnType<typeof openBrowser>>} */
let browser;
/** @type {import('./support/server.js').Server} */
let server;
before(async () => {
  [browser, server] = await Promise.all([openBrowser(), startServer()]);
  const older = Array.from({ length: 60 }, (_, index) => {
    const start = END - 2 * HOUR - index * 60_000;
    return order(0x100 + index, start, [[start + 1, 100 + ((index * 7) % 30)]]);
  });
  const boundary = END - HOUR;
  await send(server.url, [
    ...order(1, END - 60_000, [[END - 59_000, 10]]),
    // Matches in the first two windows.
    ...order(2, boundary - 9000, [
      [boundary - 8000, 900],
      [boundary + 8000, 20],
    ]),
    // Only the parent is in the second window.
    ...order(3, boundary - 7000, [[boundary + 7000, 30]]),
    // The longest matches are outside the range, and more than a spanset lists.
    ...order(4, START - 9000, [
      [START - 8000, 5000],
      [START - 8000, 4000],
      [START - 8000, 3000],
      [START + 8000, 1],
    ]),
    ...older.flat(),
  ]);
});
after(() => browser.close(server));

/**
 * Opens a search in which every request waits for `hold`.
 * @param {Record<string, string>} params
 * @param {(route: import('playwright-core').Route, isFirstHour: boolean) => Promise<unknown> | undefined} [hold]
 */
async function openSearch(params, hold = (route) => route.fallback()) {
  const page = await browser.page(`${server.url}/ui/compare`, { mayFail: true });
  await page.route(SEARCHES, (route) => {
    const start = new URL(route.request().url()).searchParams.get('start') ?? '';
    return hold(route, (Number(start) * 1000 || Date.parse(start)) >= END - HOUR);
  });
  const open = () => page.goto(`${server.url}/ui/?${new URLSearchParams({ from: iso(START), to: iso(END), of: 'spans', ...params })}`);
  return { page, open };
}

/** Responds only for the newest hour. @param {import('playwright-core').Route} route @param {boolean} isFirstHour */
const onlyFirstHour = (route, isFirstHour) => (isFirstHour ? route.fallback() : undefined);

/** @param {Page} page */
const listedIds = (page) =>
  page
    .locator('.traces a.whole, .spansets tr:not(.matched) a.whole')
    .evaluateAll((links) => links.map((link) => /trace\/(\w+)/.exec(link.getAttribute('href') ?? '')?.[1]));

/** The result of one request for the whole range. @param {{ q: string, sort?: string }} params @param {number} limit */
async function expectedIds({ q, sort = 'newest' }, limit) {
  const isTraceQl = q.startsWith('{');
  const path = isTraceQl
    ? `tempo/api/search?${new URLSearchParams({ q, start: String(START / 1000), end: String(END / 1000) })}`
    : `logsql/traces?${new URLSearchParams({ query: q, start: iso(START), end: iso(END), order: sort })}`;
  /** @type {{ traces: { trace_id?: string, traceID?: string, start: string }[] }} */
  const { traces } = await (await fetch(`${server.url}/select/${path}&limit=${limit}`)).json();
  if (!isTraceQl && sort === 'newest') traces.sort((a, b) => Number(BigInt(b.start) - BigInt(a.start)));
  return traces.map((trace) => trace.trace_id ?? trace.traceID);
}

/** @param {Page} page @param {RegExp} text */
const waitForStatus = (page, text) => page.getByRole('status').filter({ hasText: text }).waitFor();

for (const [params, pageSize] of /** @type {const} */ ([
  [{ q: 'name:=pay' }, 50],
  [{ q: 'name:=pay', sort: 'slowest' }, 50],
  [{ q: STRUCTURAL }, 20],
  [{ q: `${STRUCTURAL} with(order="slowest")` }, 20],
])) {
  test(`a stopped and continued search equals one request: ${JSON.stringify(params)}`, async () => {
    const { page, open } = await openSearch(params, onlyFirstHour);
    await open();
    await waitForStatus(page, /^Searching\. Covered .* \(16\.7 % of the time range\): 3 traces so far/);
    assert.equal((await listedIds(page)).length, 3);
    assert.equal(await page.getByText('provisional').count(), JSON.stringify(params).includes('slowest') ? 1 : 0);
    const aborted = page.waitForEvent('requestfailed', (request) => SEARCHES.test(request.url()));
    await page.getByRole('button', { name: 'Stop' }).press('Enter');
    await aborted;
    await waitForStatus(page, /^Stopped\. Covered .*16\.7 %/);
    await page.route(SEARCHES, (route) => route.continue());
    await page.keyboard.press('Enter');
    await waitForStatus(page, /^(Searched the whole|Found the newest)/);
    assert.deepEqual(await listedIds(page), await expectedIds(params, pageSize));
    await page.getByRole('button', { name: 'More', exact: true }).click();
    const expected = await expectedIds(params, 2 * pageSize);
    await page
      .getByText(new RegExp(`^(First )?${expected.length} traces$`))
      .first()
      .waitFor();
    await waitForStatus(page, /^(Searched the whole|Found the newest)/);
    assert.deepEqual(await listedIds(page), expected);
    await page.close();
  });
}

test('other panels wait for a slow search, stop with it, and load after it', async () => {
  const { page, open } = await openSearch({ q: 'name:=pay' }, onlyFirstHour);
  const pending = new Set();
  await page.route('**/logsql/query', (route) => void pending.add(route.request()));
  page.on('requestfailed', (request) => pending.delete(request));
  await open();
  await page.getByText('Charts load after the search').waitFor();
  await waitForStatus(page, /3 traces so far/);
  await browser.look(page, 'scan-running');
  await page.getByRole('button', { name: 'Stop' }).click();
  await page.getByText('Totals were stopped with the search').waitFor();
  assert.equal(pending.size, 0);
  await page.route(/select\/logsql/, (route) => route.continue());
  await page.getByRole('button', { name: 'Continue' }).click();
  await page.getByRole('heading', { name: '65 spans' }).waitFor();
  await page.locator('.chart.durations').waitFor();
  await page.close();
});

test('a failed search names the covered range, and reports no match only for the whole range', async () => {
  const { page, open } = await openSearch({ q: 'name:=refund' }, (route, isFirstHour) =>
    isFirstHour ? route.fallback() : route.fulfill({ status: 500, contentType: 'text/plain', body: 'disk error' }),
  );
  await open();
  await waitForStatus(page, /^The search failed\. Covered .*16\.7 %.*0 traces so far/);
  assert.equal(await page.getByText('No spans found').count(), 0);
  await page.route(SEARCHES, (route) => route.continue());
  await page.getByRole('button', { name: 'Try again' }).click();
  await page.getByText('No spans found').waitFor();
  await page.close();
});

test('the automatic refresh continues after a failed search', async () => {
  const { page, open } = await openSearch({ q: 'name:=pay', refresh: '10s' }, (route) => route.abort());
  // Applies to the page that `open` loads.
  await page.clock.install();
  await open();
  await waitForStatus(page, /^The search failed/);
  await waitUntilStable(page);
  await page.route(SEARCHES, (route) => route.continue());
  await page.clock.fastForward(10_000);
  await page.locator('.traces a.whole').nth(49).waitFor();
  assert.deepEqual(await listedIds(page), await expectedIds({ q: 'name:=pay' }, 50));
  await page.close();
});

test('subqueries and relative times refer to the whole range', async () => {
  for (const q of ['name:=order trace_id:in(name:=pay duration:<50ms | fields trace_id)', 'name:=pay _time:125m']) {
    const { page, open } = await openSearch({ q });
    await open();
    await page
      .getByText(/^\d+ traces$/)
      .and(page.getByRole('status'))
      .waitFor();
    assert.deepEqual(await listedIds(page), await expectedIds({ q }, 50), q);
    await page.close();
  }
});
