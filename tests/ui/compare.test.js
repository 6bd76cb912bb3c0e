// Comparing two traces, and a trace with its baseline.

import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { after, before, test } from 'node:test';
import { openBrowser, server } from './support/browser.js';
import { PLANTED } from './support/corpus.js';
import { send } from './support/otlp.js';

/** @type {Awaited<ReturnType<typeof openBrowser>>} */
let browser;
before(async () => void (browser = await openBrowser()));
after(() => browser.close());

test('the step that made a trace slow comes first and links to its span', async () => {
  const page = await browser.page(`trace/${PLANTED.slow}`);
  await page.getByRole('link', { name: 'Compare with baseline' }).click();
  const first = page.getByRole('row').nth(1);
  await first.filter({ hasText: 'orders SELECT stock' }).waitFor();
  await browser.picture(page, 'compare-usual');
  await first.getByRole('link').first().click();
  await page.getByRole('complementary', { name: 'Details' }).getByRole('heading', { name: 'SELECT stock' }).waitFor();
});

test('another trace is selected by ID, and differing attributes are listed', async () => {
  const [firstId, secondId] = [randomBytes(16).toString('hex'), randomBytes(16).toString('hex')];
  const span = { id: '00000000000000a1', service: 'shop', name: 'quote', kind: 2, start: Date.now() - 600_000 };
  await send(server, [
    { ...span, trace: firstId, duration: 90, version: '5.3.0', attributes: { engine: 'new', same: 1 } },
    { ...span, trace: secondId, duration: 10, version: '5.2.4', attributes: { same: 1 } },
  ]);
  const page = await browser.page(`trace/${firstId}`);
  await page.getByRole('button', { name: 'Compare with another trace' }).click();
  await page.getByRole('textbox', { name: 'ID of another trace' }).fill(secondId);
  await page.keyboard.press('Enter');
  await page.getByRole('link', { name: 'shop service.version 5.3.0, other trace: 5.2.4' }).waitFor();
  await page.getByRole('button', { name: 'Attributes' }).click();
  await page.getByRole('row', { name: 'shop quote engine new none' }).waitFor();
  assert.equal(await page.getByRole('row', { name: /same/ }).count(), 0);
});

test('a step that only failed is listed first, and so are hundreds of slower steps', async () => {
  const [firstId, secondId] = [randomBytes(16).toString('hex'), randomBytes(16).toString('hex')];
  const [root, start] = ['f'.repeat(16), Date.now() - 600_000];
  /** @param {string} trace @param {number} duration @param {{ failure?: string }} outcome */
  const spans = (trace, duration, outcome) => {
    const child = { trace, parent: root, service: 'shop', kind: 1, start };
    const steps = Array.from({ length: 260 }, (_, index) => ({
      ...child,
      id: String(index + 1).padStart(16, '0'),
      name: `step ${index}`,
      duration,
    }));
    return [
      { trace, id: root, service: 'shop', name: 'import', kind: 2, start, duration },
      { ...child, id: 'e'.repeat(16), name: 'verify', duration: 1, ...outcome },
      ...steps,
    ];
  };
  await send(server, [...spans(firstId, 100, { failure: 'wrong sum' }), ...spans(secondId, 10, {})]);
  const page = await browser.page(`compare?a=${firstId}&b=${secondId}`);
  await page.getByText('1 more step with no significant difference').waitFor();
  assert.equal(await page.locator('.step-name', { hasText: /step \d+/ }).count(), 260);
  await page.getByRole('row').nth(1).getByRole('link', { name: '1 failed in this trace' }).click();
  await page.getByRole('complementary', { name: 'Details' }).getByRole('heading', { name: 'verify' }).waitFor();
});

test('Back restores the previous view', async () => {
  const page = await browser.page(`compare?a=${PLANTED.slow}&b=${PLANTED.failing}`);
  const expectTab = (/** @type {string} */ name) => page.locator('[aria-current]', { hasText: name }).waitFor();
  const folds = page.getByRole('button', { name: /^Steps below/ });
  await expectTab('Largest difference');
  await page.getByRole('button', { name: 'Tree' }).click();
  await expectTab('Tree');
  await folds.first().waitFor();
  await page.goBack();
  await expectTab('Largest difference');
  assert.equal(await folds.count(), 0);
});

test('steps that only one trace has are labeled', async () => {
  const page = await browser.page(`compare?a=${PLANTED.slow}&b=${PLANTED.failing}&view=tree`);
  await page.getByRole('row', { name: /orders publish \+ only in this trace/ }).waitFor();
  await page.getByRole('button', { name: 'Swap' }).click();
  await page.getByRole('row', { name: /orders publish − not in this trace/ }).waitFor();
});

test('it is accessible in both themes, and fits a small window and a phone', async () => {
  for (const [name, other] of Object.entries({ compare: PLANTED.failing, 'compare-usual-tree': 'usual' })) {
    const page = await browser.page(`compare?a=${PLANTED.slow}&b=${other}&view=tree`);
    await page.getByRole('row', { name: /SELECT stock/ }).waitFor();
    await browser.look(page, name);
  }
});

test('the page asks for missing trace IDs and names a trace that is not found', async () => {
  const page = await browser.page('compare');
  await page.getByRole('textbox', { name: 'ID of this trace' }).fill('00000000000000000000000000000bad');
  await page.getByRole('button', { name: 'Compare' }).click();
  await page.getByText('Trace not found').waitFor();
  await page.waitForURL(/a=0+bad&b=usual/);
});
