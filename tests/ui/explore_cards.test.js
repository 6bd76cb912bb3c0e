// The layout and keyboard use of the anomaly cards, with findings that replace those of the server.

import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { assertAccessible, openBrowser } from './support/browser.js';
import { PLANTED } from './support/corpus.js';

/** @typedef {import('../../vtselect/ui/explore/types.js').Finding} Finding */

/** @type {Awaited<ReturnType<typeof openBrowser>>} */
let browser;
before(async () => void (browser = await openBrowser()));
after(() => browser.close());

const LAPTOP = { width: 1366, height: 768 };
const ALL = { hits: 159, all: 159 };

/** @param {Partial<Finding>} fields @returns {Finding} */
const finding = (fields) => ({
  summary: "checkout 1.1.0 fails 27 % of PlaceOrder with KeyError: 'GBP'",
  operation: { service: 'checkout', name: 'PlaceOrder', request: true },
  symptom: 'failing',
  suspect: 'checkout',
  within: null,
  since: `${Date.now() - 630_000}000000`,
  until: null,
  now: 0.27,
  usual: 0.02,
  border: 0,
  affected: { hits: 44, all: 160 },
  sure: true,
  peer: null,
  message: null,
  statement: null,
  repeats: null,
  values: [],
  victims: [],
  missing_calls: [],
  evidence: [],
  example: { trace_id: PLANTED.slow, span_id: 'none' },
  ...fields,
});

const INCIDENTS = [
  finding({}),
  finding({ summary: 'mailer does not consume its messages in receipts', symptom: 'unconsumed', affected: ALL }),
  finding({
    summary: 'Host node-7 slows down cart and checkout: checkout needs 58 ms instead of 2 ms',
    symptom: 'slower',
    suspect: 'node-7',
  }),
  finding({ summary: 'catalog is still called, but has sent no spans', symptom: 'unreported', affected: ALL }),
];

/** @param {Finding[]} findings @param {{ width: number, height: number }} viewport */
async function openWith(findings, viewport = LAPTOP) {
  const page = await browser.page('services', { context: { viewport } });
  const json = { findings, more: 0, from: '0', judged: 9, unknown: 0, lacks_waits: false, lacks_call_graph: false };
  await page.route(/depth=first/, (route) => route.fulfill({ json }));
  await page.route(/depth=full/, (route) => route.fulfill({ json: { ...json, sampled: true } }));
  await page.goto(new URL('./', page.url()).href);
  // The full analysis replaces the cards of the quick one.
  await page.getByText('partly from a sample').waitFor({ state: 'attached' });
  const cards = page.getByRole('region', { name: 'Anomalies' }).getByRole('link');
  await cards.first().waitFor();
  return { page, cards };
}

test('with remote members, the first cards wait neither for the services nor for the full analysis', async () => {
  const page = await browser.page('services');
  // Stops the timer after which the page would do without the services.
  await page.clock.install({ time: 0 });
  await page.clock.pauseAt(Date.now());
  const json = { findings: INCIDENTS, more: 0, from: '0', judged: 9, unknown: 0 };
  await page.route(/ui\/about/, (route) => route.fulfill({ json: { members: ['eu'] } }));
  await page.route(/api\/services|depth=full/, () => {});
  await page.route(/depth=first/, (route) => route.fulfill({ json }));
  await Promise.all([page.waitForRequest(/depth=full/), page.goto(new URL('./', page.url()).href)]);
  await page.getByRole('region', { name: 'Anomalies' }).getByText('mailer does not consume').waitFor();
  await page.close();
});

test('a long sentence is shown whole and as text, and the version precedes other values', async () => {
  const summary = `checkout fails 27 % of PlaceOrder with ${PLANTED.markupText} ${'x'.repeat(200)}`;
  const values = [
    { field: 'resource_attr:service.instance.id', values: ['0a1b2c3d-'.repeat(30)], affected: ALL, others: ALL },
    { field: 'resource_attr:service.version', values: ['1.1.0'], affected: ALL, others: ALL },
  ];
  for (const viewport of [LAPTOP, { width: 390, height: 800 }]) {
    const { page, cards } = await openWith([finding({ summary, values }), ...INCIDENTS.slice(1)], viewport);
    const sentence = cards.first().locator('.sentence');
    assert.equal((await sentence.innerText()).replace(/ since [\d :-]+$/, ''), summary);
    assert.ok(await sentence.evaluate((text) => text.scrollWidth <= text.clientWidth && text.getBoundingClientRect().right <= innerWidth));
    assert.match(await cards.first().locator('.cut').innerText(), /^version .1\.1\.0/);
    await assertAccessible(page);
    await browser.picture(page, `long-sentence-${viewport.width}`);
  }
});

test('three findings leave room for nine traces on a laptop', async () => {
  const { page, cards } = await openWith(INCIDENTS);
  await page.getByText('partly from a sample').waitFor();
  assert.match(await cards.nth(1).innerText(), /about 159 messages/);
  await page.locator('.chart.durations').waitFor();
  const ninth = page.locator('.traces tbody tr').nth(8);
  const bottom = await ninth.evaluate((row) => row.getBoundingClientRect().bottom);
  await browser.picture(page, 'cards');
  assert.ok(bottom <= LAPTOP.height, `it ends at ${bottom}`);
  await page.getByRole('button', { name: '1 more' }).press('Enter');
  await cards.and(page.locator(':focus')).getByText('about 159 calls').waitFor();
});

test('a skip link leads to the cards, and the focus stays in the page when one is opened', async () => {
  for (const [keys, url] of /** @type {const} */ ([
    [['Enter'], /select=failed/],
    [['Tab', 'Enter'], /\/trace\//],
  ])) {
    const { page, cards } = await openWith(INCIDENTS);
    for (const key of ['Tab', 'Tab', 'Enter', ...keys]) await page.keyboard.press(key);
    await page.waitForURL(url);
    await cards.first().waitFor({ state: 'detached' });
    assert.ok(await page.evaluate(() => document.activeElement?.closest('main') !== null));
  }
});

test('a call to one peer links to the spans of that peer', async () => {
  const within = { field: 'derived:peer', value: 'pay.example' };
  const { cards } = await openWith([
    finding({ summary: 'pay.example fails 27 % of the calls from checkout', suspect: 'pay.example', within }),
  ]);
  assert.match(decodeURIComponent((await cards.getAttribute('href')) ?? ''), /derived:peer"?:="?pay\.example/);
  assert.doesNotMatch(await cards.innerText(), /peer/);
});

test('silence names the time since the last span', async () => {
  const operation = { service: '', name: null, request: false };
  const { page, cards } = await openWith([
    finding({ summary: 'No spans have arrived', symptom: 'no_spans', operation, suspect: '', usual: 480 }),
  ]);
  assert.match(await cards.innerText(), /^No spans have arrived since [\d :-]+\slast span 1\d min ago, usually 480 per minute$/);
  await assertAccessible(page);
});
