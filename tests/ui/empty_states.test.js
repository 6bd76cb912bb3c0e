// Empty states: every page and view offers a next step.

import { after, before, test } from 'node:test';
import { assertCopies, openBrowser } from './support/browser.js';
import { PLANTED } from './support/corpus.js';

/** @type {Awaited<ReturnType<typeof openBrowser>>} */
let browser;
before(async () => void (browser = await openBrowser()));
after(() => browser.close());

const VIEWS = [
  '?',
  '?tab=differs',
  '?tab=differs&select=failed',
  '?tab=errors',
  '?tab=time',
  '?tab=groups',
  'map?',
  'map?service=shop',
  'services?',
  'services?service=shop',
];

test('on an empty store, every view explains how to send spans', async () => {
  for (const path of VIEWS) {
    // This tenant has no data.
    const page = await browser.page(`${path}&tenant=404:0`);
    await page.getByText('OTEL_EXPORTER_OTLP_ENDPOINT').waitFor();
    await page.close();
  }
});

test('in an empty time range, every view links to the latest spans', async () => {
  for (const path of VIEWS) {
    const page = await browser.page(`${path}&from=2020-01-01T00:00:00Z&to=2020-01-01T01:00:00Z`);
    await page.getByRole('button', { name: 'Jump to that time' }).click();
    await page.getByRole('button', { name: 'Jump to that time' }).waitFor({ state: 'detached' });
    await page.close();
  }
});

test('a bare word is offered as a search in all fields', async () => {
  const page = await browser.page('?q=checkout', { mayFail: true });
  await page.getByRole('button', { name: /text contains checkout|^Search for \*:/ }).click();
  await page.locator('.traces tbody tr').first().waitFor();
  await page.goto(new URL('/ui/?q=error', page.url()).href);
  await page.getByRole('button', { name: 'derived outcome = failed' }).click();
  await page.locator('.traces tbody tr').first().waitFor();
});

test('an empty selection offers an alternative', async () => {
  const page = await browser.page('?q=name:=ListProducts&tab=differs&select=failed');
  await page.getByText('None of them failed').waitFor();
  await page.getByRole('button', { name: 'Explain the slowest 5 %' }).click();
  await page.getByText('No value is more frequent in the selection').waitFor();
  await page.getByRole('button', { name: 'Show traces' }).click();
  await page.locator('.traces tbody tr').first().waitFor();
});

test('a query whose pipes return no rows says so', async () => {
  const page = await browser.page(`?q=${encodeURIComponent('* | stats by (name) count() n | filter n:>1000000000')}`);
  await page.getByText('The query returned no rows').waitFor();
  await page.getByRole('button', { name: 'Remove the pipes' }).click();
  await page.locator('.view tbody tr').first().waitFor();
});

test('traces that are too large to aggregate are not reported as missing', async () => {
  const page = await browser.page(`?q=trace_id:=${PLANTED.large}&of=spans&tab=time&range=24h`);
  await page.getByText('1 trace too large to aggregate').waitFor();
  await page.locator('.view').getByRole('button', { name: 'Traces' }).click();
  await page.locator('.traces tbody a').first().click();
  await page.waitForURL(new RegExp(`/trace/${PLANTED.large}`));
});

test('the query of every table and chart can be copied', async () => {
  for (const [path, name, expected] of /** @type {const} */ ([
    ['?tab=time', 'LogsQL', /^!parent_span_id:\*$/],
    ['map?service=shop', 'curl', /logsql\/calls' .*service=shop'/s],
    ['live?q=kind:=2', 'LogsQL', /^kind:=2$/],
    // A crafted link must not control what runs in a shell.
    [`live?tenant=7'$(date)`, 'curl', /-H 'AccountID: 7'\\''\$\(date\)'/],
  ])) {
    const page = await browser.page(path, { mayFail: true, context: { permissions: ['clipboard-read', 'clipboard-write'] } });
    const copyButton = page.locator('.view, .map-controls, .live-head').getByRole('button', { name: 'Copy query' });
    await assertCopies(page, expected, async () => {
      await copyButton.click();
      await page.getByRole('button', { name, exact: true }).click();
      await page.getByText('Copied the').waitFor();
    });
    await page.close();
  }
});
