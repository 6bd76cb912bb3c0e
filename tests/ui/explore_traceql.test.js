// TraceQL in Explore: where it is accepted, how it is told from LogsQL, and the results of the documented queries.

import assert from 'node:assert/strict';
import { readFile } from 'node:fs/promises';
import { after, before, test } from 'node:test';
import { isTraceQl } from '../../vtselect/ui/filter/language.js';
import { openBrowser } from './support/browser.js';
import { load } from './support/corpus.js';
import { startServer } from './support/server.js';

/** @type {Awaited<ReturnType<typeof openBrowser>>} */
let browser;
/** @type {import('./support/server.js').Server} */
let server;
before(async () => {
  [browser, server] = await Promise.all([openBrowser(), startServer()]);
  // In the shared corpus, the example for span links exceeds its limit of matching spans.
  await load(server.url, 15_000);
});
after(() => browser.close(server));

// A range in the past and of whole intervals, so that the page and the test get the same response.
const END = Math.floor(Date.now() / 60_000) * 60 - 60;
const START = END - 3600;
const RANGE = { from: new Date(START * 1000).toISOString(), to: new Date(END * 1000).toISOString() };

/** @param {string} query */
const urlOf = (query) => `${server.url}/ui/?${new URLSearchParams({ q: query, ...RANGE })}`;

/** @param {string} path @param {Record<string, string>} params */
async function tempo(path, params) {
  const search = new URLSearchParams({ start: String(START), end: String(END), ...params });
  const response = await fetch(`${server.url}/select/tempo/api/${path}?${search}`);
  return response.ok ? response.json() : null;
}

/** The queries in the `curl` commands and the tables of examples. */
async function documentedQueries() {
  const files = ['README.md', 'docs/start/tutorial.md', 'docs/query/traceql.md'];
  const texts = await Promise.all(files.map((file) => readFile(new URL(`../../${file}`, import.meta.url), 'utf8')));
  const matches = [...texts.join('\n').matchAll(/'q=([({].*)'|^\| [^|`]+ \| `([({].*)` \|$/gm)];
  return matches.map(([, inCommand, inTable = '']) => inCommand ?? inTable.replaceAll('\\|', '|'));
}

test('stream filters are LogsQL, and other queries with a brace are TraceQL', () => {
  const logsql = [
    'name:="{ x }"',
    '{}',
    '{name="x"}',
    '{name="a && b"}',
    '{ name="x" } duration:>100ms',
    '{ name in (a, b) }',
    '{ name="a", resource_attr:service.name=~"b.*" }',
    '{"resource_attr:service.name"="shop"}',
    '{service.name="shop"}',
    '({name="a"} or {name="b"}) -{name="c"}',
    '{name="x"} | count()',
    '{name="x"} | rate()',
    '{ name="x" } | by (kind) count() n | filter n:>5',
    '{name="x"} | stats by (name) rate() r',
    '{} | rate()',
    '{ name = "x" } | count()',
    '{ name = "x" } | stats count()',
    '{ name = "x" } duration:>100ms',
    '{ name = "a", resource_attr:service.name = "b" }',
  ];
  assert.deepEqual(logsql.filter(isTraceQl), []);
  const traceql = [
    '{ }',
    '{ name = "x" }',
    '{ name = "x" } | rate()',
    '{status=error}',
    '{.a="b"}',
    '{name="x"&&duration>1s}',
    '{name="a"}>>{name="b"}',
    '{name="a"} || {name="b"}',
    '{name="x"} | count() > 2',
    '{name="x"} with(order="slowest")',
    '{} | rate() by (name)',
    '{} | by(name)',
    '{ name = "x"',
    '{ service.name = "shop" }',
    '{ service = "shop" } | rate()',
    '{ name = "x" } | rat()',
    '{} | rat()',
    '{ name == "x" }',
    '{ name = "x", status = error }',
    '{ name = "x" } | rate()[5m]',
    '{ name = "x" } by (kind)',
  ];
  assert.deepEqual(traceql.filter(isTraceQl), traceql);
});

test('every documented query shows what the Tempo API returns', async () => {
  const queries = await documentedQueries();
  assert.ok(queries.length >= 27, `only ${queries.length} queries`);
  const page = await browser.page(urlOf('{ }'));
  await page.locator('.spansets').waitFor();
  for (const query of queries) {
    await page.locator('textarea').fill(query);
    await page.locator('.traceql .part-body').evaluate((body) => body.replaceChildren());
    await page.locator('textarea').press('Enter');
    await page.locator('.traceql :is(table, .notice)').waitFor();
    assert.equal(await page.getByRole('alert').count(), 0, query);
    assert.equal(await page.locator('.facts, .charts, .explore-tabs').count(), 0, query);
    const search = await tempo('search', { q: query });
    if (search) {
      /** @type {import('../../vtselect/ui/explore/types.js').TempoTrace[]} */
      const traces = search.traces ?? [];
      const expected = traces.flatMap(({ traceID, spanSets = [] }) => [
        `/ui/trace/${traceID}`,
        ...spanSets.flatMap(({ spans = [] }) => spans.map(({ spanID }) => `/ui/trace/${traceID}?span=${spanID}`)),
      ]);
      const links = await page.locator('.spansets a').evaluateAll((all) => all.map((link) => link.getAttribute('href')));
      assert.deepEqual(links, expected, query);
    } else {
      const { series = [] } = await tempo('metrics/query_range', { q: query, step: '30s' });
      assert.equal((await page.locator('.lines path').count()) > 0, series.length > 0, query);
    }
  }
});

test('the filter, the query editor and "Go to" accept TraceQL', async () => {
  const query = '{ name = "POST /orders" } >> { name = "SELECT stock" }';
  /** @type {[string, (page: import('playwright-core').Page) => Promise<unknown>][]} */
  const entrances = [
    ['?q=name:=GetCart', (page) => page.locator('.filter input').click()],
    ['map', (page) => page.locator('.filter input').click()],
    ['', (page) => page.getByRole('button', { name: 'Edit as query' }).click()],
    [
      'services',
      (page) =>
        page
          .locator('.goto')
          .click()
          .then(() => page.locator('.goto-dialog input').waitFor()),
    ],
  ];
  for (const [path, focusInput] of entrances) {
    const page = await browser.page(`${server.url}/ui/${path}`);
    await focusInput(page);
    await page.keyboard.insertText(query);
    await page.keyboard.press('Enter');
    await page.locator('.matched', { hasText: 'SELECT stock' }).first().waitFor();
    assert.equal(await page.locator('textarea').inputValue(), query);
    await page.close();
  }
});

test('a search loads more traces, opens a matching span, and gives way to LogsQL', async () => {
  const page = await browser.page(urlOf('{ kind = server } | by(resource.service.name) | count() > 0 | select(span.http.route)'));
  await page.getByRole('heading', { name: 'First 20 traces' }).waitFor();
  await page.getByText('by(resource.service.name) = shop').first().waitFor();
  await page.getByText('http.route = /').first().waitFor();
  await page.getByRole('button', { name: 'More', exact: true }).click();
  await page.getByRole('heading', { name: 'First 40 traces' }).waitFor();
  await page.locator('.matched a').first().click();
  await page.waitForURL(/trace\/\w+\?span=/);
  await page.goBack();
  await page.locator('.spansets').waitFor();
  await page.locator('textarea').fill('{name="GET /cart"}');
  await page.locator('textarea').press('Enter');
  await page.locator('.traces tbody tr', { hasText: 'GET /cart' }).first().waitFor();
  await page.goBack();
  await page.locator('.spansets').waitFor();
  await page.getByRole('button', { name: 'Edit as filters' }).click();
  await page.getByRole('heading', { name: /root spans/ }).waitFor();
});

test('series show durations with their unit, and a comparison starts with the value that differs most', async () => {
  const page = await browser.page(urlOf('{ name = "GET /cart" } | quantile_over_time(duration, 0.5, 0.95) by (name)'));
  await page.locator('.series').waitFor();
  const names = await page.locator('.series td:first-child').allInnerTexts();
  assert.deepEqual(names, ['name = GET /cart, p = 0.95', 'name = GET /cart, p = 0.5']);
  assert.match(await page.locator('.series td.n').first().innerText(), /^[\d.]+ ms$/);
  await page.goto(urlOf('{ kind = server } | compare({ status = error })'));
  assert.match(await page.locator('.series tbody tr').first().innerText(), /^status = error\s+[\d,]+\s+100 %\s+0 %$/);
});

test('a syntax error shows its position and its correction', async () => {
  const page = await browser.page(urlOf('{ status = error ]'), { mayFail: true });
  await page.getByRole('alert').getByText('line 1, column 18').waitFor();
  assert.equal(await page.locator('.refused mark').innerText(), ']');
  await page.locator('textarea').fill('{ status = error');
  await page.locator('textarea').press('Enter');
  await page.getByRole('button', { name: 'Search for { status = error }' }).click();
  await page.locator('.spansets').waitFor();
});

test('a mistyped name gets the nearest right one', async () => {
  const page = await browser.page(urlOf('{ }'), { mayFail: true });
  const run = async (/** @type {string} */ query) => {
    await page.locator('textarea').fill(query);
    await page.locator('textarea').press('Enter');
  };
  for (const [typed, meant] of /** @type {const} */ ([
    ['{ duraton > 1s }', '{ duration > 1s }'],
    ['{ service.name = "shop" }', '{ resource.service.name = "shop" }'],
    ['{ name = "GET /cart" } | rat()', '{ name = "GET /cart" } | rate()'],
  ])) {
    await run(typed);
    await page.getByRole('button', { name: `Search for ${meant}` }).waitFor();
    assert.doesNotMatch(await page.locator('.refused').innerText(), /Grafana/);
  }
  await run('{ span.http.rout = "/cart" }');
  await page.getByText('did you mean "http.route"').waitFor();
});

test('a query that is too long for a URL runs, also after a reload', async () => {
  const page = await browser.page(urlOf('{ }'));
  const query = `{ name = "GET /cart" || name = "${'at Cart.load(Cart.java:12) '.repeat(3000)}" }`;
  await page.locator('.spansets').waitFor();
  await page.locator('textarea').fill(query);
  await page.locator('textarea').press('Enter');
  await page.waitForURL(/#\?q=/);
  await page.reload();
  await page.locator('.matched', { hasText: 'GET /cart' }).first().waitFor();
  assert.equal(await page.locator('textarea').inputValue(), query);
});

test('traces, series and errors are accessible', async () => {
  for (const [name, query, shown] of /** @type {const} */ ([
    ['search', '{ status = error }', '.spansets'],
    ['metrics', '{ kind = server } | rate() by (resource.service.name)', '.series'],
    ['error', '{ status = error', '.refused mark'],
  ])) {
    const page = await browser.page(urlOf(query), { mayFail: name === 'error' });
    await page.locator(shown).waitFor();
    await browser.look(page, `traceql-${name}`);
    await page.close();
  }
});
