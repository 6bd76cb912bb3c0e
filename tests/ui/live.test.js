// Live, while spans come one after the other.

import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { after, before, test } from 'node:test';
import { open, server } from './support/browser.js';
import { send } from './support/otlp.js';

/** @type {Awaited<ReturnType<typeof open>>} */
let browser;
before(async () => void (browser = await open()));
after(() => browser.close());

/** Sends a span each 50 ms until it is told to end. @param {string} service */
function flow(service) {
  let isOn = true;
  let sent = 0;
  const ended = (async () => {
    while (isOn) {
      const [trace, id] = [randomBytes(16).toString('hex'), randomBytes(8).toString('hex')];
      await send(server, [{ trace, id, service, name: `span ${(sent += 1)}`, kind: 2, start: Date.now(), duration: 1 }]);
      await new Promise((done) => setTimeout(done, 50));
    }
  })();
  return {
    end: () => {
      isOn = false;
      return ended;
    },
  };
}

test('a click pauses while spans come, and the button keeps the keys', async (context) => {
  const spans = flow('busy');
  context.after(spans.end);
  const page = await browser.page('live?q=%22resource_attr:service.name%22:=busy');
  await page.locator('.live tbody tr').nth(9).waitFor();
  await page.getByRole('button', { name: 'Pause' }).click({ delay: 300 });
  await page.getByText(/^Paused/).waitFor();
  await page.waitForTimeout(1500);
  await page.keyboard.press('Enter');
  await page.getByText(/^Paused/).waitFor({ state: 'detached' });
});

test('whoever leaves a row by keys sees what came meanwhile', async (context) => {
  const spans = flow('read by keys');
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

test('after a lost connection no span is listed twice', async () => {
  const page = await browser.page('services');
  let asked = 0;
  await page.route('**/logsql/tail', async (route) => {
    // The second answer begins with spans that the first one had.
    const names = asked++ ? ['b', 'c'] : ['a', 'b'];
    if (asked > 2) return;
    const lines = names.map((name) =>
      JSON.stringify({ _time: new Date().toISOString(), trace_id: name, span_id: name, name, duration: '1' }),
    );
    await route.fulfill({ contentType: 'application/x-ndjson', body: lines.join('\n') });
  });
  await page.getByRole('link', { name: 'Live', exact: true }).click();
  const rows = page.locator('.live tbody tr');
  await rows.filter({ hasText: 'c' }).waitFor();
  assert.deepEqual(await rows.locator('b').allInnerTexts(), ['c', 'b', 'a']);
});
