// The Live page while spans keep arriving.

import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { after, before, test } from 'node:test';
import { openBrowser, server } from './support/browser.js';
import { send } from './support/otlp.js';

/** @type {Awaited<ReturnType<typeof openBrowser>>} */
let browser;
before(async () => void (browser = await openBrowser()));
after(() => browser.close());

/** Sends a span every 50 ms until it is stopped. @param {string} service */
function streamSpans(service, ageMs = 0) {
  let isOn = true;
  let sent = 0;
  const ended = (async () => {
    while (isOn) {
      const [trace, id] = [randomBytes(16).toString('hex'), randomBytes(8).toString('hex')];
      await send(server, [{ trace, id, service, name: `span ${(sent += 1)}`, kind: 2, start: Date.now() - ageMs, duration: 1 }]);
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
