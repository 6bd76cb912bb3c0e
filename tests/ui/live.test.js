// The Live page while spans keep arriving.

import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { hold, openBrowser, server } from './support/browser.js';
import { send } from './support/otlp.js';
import { startServer } from './support/server.js';

/** @type {Awaited<ReturnType<typeof openBrowser>>} */
let browser;
before(async () => void (browser = await openBrowser()));
after(() => browser.close());

/** A server that stops waits for its open tails. */
const QUICK_STOP = '--http.maxGracefulShutdownDuration=1s';

/**
 * A span in a trace of its own.
 * @param {string} service @param {string} name @param {Partial<import('./support/otlp.js').Span>} [changes]
 */
function span(service, name, changes = {}) {
  const [trace, id] = [randomBytes(16).toString('hex'), randomBytes(8).toString('hex')];
  return { trace, id, service, name, kind: 2, start: Date.now(), duration: 1, ...changes };
}

/** The span names in the list, newest first. @param {import('playwright-core').Page} page */
const listedNames = (page) => page.locator('.live tbody b').allInnerTexts();

/** Sends a span every 50 ms until it is stopped. @param {string} service */
function streamSpans(service, ageMs = 0) {
  let isOn = true;
  let sent = 0;
  const ended = (async () => {
    while (isOn) {
      await send(server, [span(service, `span ${(sent += 1)}`, { start: Date.now() - ageMs })]);
      await new Promise((resolve) => setTimeout(resolve, 50));
    }
  })();
  return {
    end: () => {
      isOn = false;
      return ended;
    },
  };
}

test('a click pauses the stream, and the button keeps the focus', async (context) => {
  const spans = streamSpans('busy');
  context.after(spans.end);
  const page = await browser.page('live?q=%22resource_attr:service.name%22:=busy');
  await page.locator('.live tbody tr').nth(9).waitFor();
  await page.getByRole('button', { name: 'Pause' }).click({ delay: 300 });
  await page.getByText(/^Paused/).waitFor();
  await page.waitForTimeout(1500);
  await page.keyboard.press('Enter');
  await page.getByText(/^Paused/).waitFor({ state: 'detached' });
});

test('moving the focus out of a row shows the buffered spans', async (context) => {
  const spans = streamSpans('read by keys');
  context.after(spans.end);
  const page = await browser.page('live?q=%22resource_attr:service.name%22:=%22read%20by%20keys%22');
  const rows = page.locator('.live tbody tr');
  await rows.nth(2).waitFor();
  await page.keyboard.press('j');
  await page.getByText(/^Paused: \d\d/).waitFor();
  const shown = await rows.count();
  await page.getByRole('button', { name: 'Pause' }).focus();
  await rows.nth(shown).waitFor();
});

test('the warning about late spans fits a phone', async (context) => {
  const spans = streamSpans('late', 20_000);
  context.after(spans.end);
  const page = await browser.page('live?q=%22resource_attr:service.name%22:=late', { width: 390 });
  await page.getByText(/^These spans ended/).waitFor();
  assert.equal(await page.evaluate(() => document.documentElement.scrollWidth - document.documentElement.clientWidth), 0);
});

test('a reconnect resumes at its position, lists no span twice and links to a gap', async () => {
  const page = await browser.page('services');
  let requestCount = 0;
  const time = new Date().toISOString();
  const position = `${Date.now()}000000`;
  const gap = { start: `${Date.now() - 60_000}000000`, end: position, cause: 'a restart' };
  let resumed = '';
  await page.route('**/logsql/tail', async (route) => {
    // The second response repeats spans of the first.
    const names = requestCount++ ? ['b', 'c'] : ['a', 'b'];
    if (requestCount > 2) return;
    resumed = route.request().postData() ?? '';
    const lines = names.map((name) => JSON.stringify({ _time: time, trace_id: name, span_id: name, name, duration: '1' }));
    lines.push(JSON.stringify({ _tail: { position, gap: requestCount === 2 ? gap : null } }));
    await route.fulfill({ contentType: 'application/x-ndjson', body: lines.join('\n') });
  });
  await page.getByRole('link', { name: 'Live', exact: true }).click();
  const rows = page.locator('.live tbody tr');
  await rows.filter({ hasText: 'c' }).waitFor();
  assert.deepEqual(await rows.locator('b').allInnerTexts(), ['c', 'b', 'a']);
  assert.ok(resumed.includes(`resume_from=${position}`), resumed);
  const link = page.locator('.live-gaps').getByRole('link', { name: 'Open in Explore' });
  assert.match((await link.getAttribute('href')) ?? '', /from=.+&to=/);
});

test('Back restores the list, and adds the spans that arrived meanwhile', async () => {
  const page = await browser.page('live?q=%22resource_attr:service.name%22:=returning');
  await send(server, [span('returning', 'first')]);
  await page.locator('.live a', { hasText: 'first' }).click();
  await page.locator('main[data-page=trace]').waitFor();
  // The list pauses under the pointer.
  await page.mouse.move(0, 0);
  await send(server, [span('returning', 'meanwhile', { start: Date.now() - 60_000 })]);
  const release = await hold(page, '**/logsql/tail');
  await page.goBack();
  await page.locator('.live').getByText('first').waitFor();
  release();
  await page.locator('.live').getByText('meanwhile').waitFor();
  assert.deepEqual(await listedNames(page), ['meanwhile', 'first']);
});

test('a typed value that no span has yet finds its first span', async () => {
  const page = await browser.page('live');
  const filteredTail = page.waitForResponse(
    (response) => /tail$/.test(response.url()) && /newcomer/.test(response.request().postData() ?? ''),
  );
  await page.locator('.filter input').fill('newcomer-999');
  await page.keyboard.press('Enter');
  await filteredTail;
  await send(server, [span('welcome', 'other'), span('welcome', 'signup', { attributes: { 'newest.member': 'newcomer-999' } })]);
  await page.locator('.live').getByText('signup').waitFor();
  assert.deepEqual(await listedNames(page), ['signup']);
});

test('after a restart, late and long spans appear, no span appears again, and the gap links to Explore', async (context) => {
  const data = await mkdtemp(join(tmpdir(), 'ui-live-'));
  let own = await startServer([QUICK_STOP], data);
  const page = await browser.page(`${own.url}/ui/live`, { mayFail: true });
  context.after(async () => {
    await page.close();
    await own.stop();
    await rm(data, { recursive: true });
  });
  await send(own.url, [span('shop', 'first')]);
  await page.locator('.live').getByText('first').waitFor();
  // More than the minimum that Live remembers.
  await send(
    own.url,
    Array.from({ length: 12_000 }, () => span('shop', 'burst')),
  );
  await send(own.url, [span('shop', 'last', { start: Date.now() + 1 })]);
  await page.locator('.live').getByText('last').waitFor();
  await page.locator('.live tbody tr').evaluateAll((rows) => rows.forEach((row) => row.classList.add('old')));

  // The senders retry before Live reconnects.
  const release = await hold(page, '**/logsql/tail');
  await own.stop();
  own = await startServer([QUICK_STOP, `--httpListenAddr=${new URL(own.url).host}`], data);
  const now = Date.now();
  const retried = Array.from({ length: 90 }, (_, index) => span('shop', `retried ${index}`, { start: now - 47_000 + 500 * index }));
  await send(own.url, retried);
  release();
  const gap = page.locator('.live-gaps').getByRole('link', { name: 'Open in Explore' }).first();
  await gap.waitFor();
  await send(own.url, [span('shop', 'slow', { start: Date.now() - 30_000, duration: 30_000, failure: 'timeout' })]);
  await page.locator('.live').getByText('slow').waitFor();
  const added = await page.locator('.live tbody tr:not(.old) b').allInnerTexts();
  assert.deepEqual(added.toSorted(), [...retried.map(({ name }) => name), 'slow'].sort());
  await gap.click();
  await page.locator('.traces tbody tr').first().waitFor();
});
