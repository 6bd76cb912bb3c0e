// The trace page, with real clicks and keys.

import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { after, before, test } from 'node:test';
import { dropFile, openBrowser, pathAtRoot, waitUntilStable, server, measureMs } from './support/browser.js';
import { PLANTED } from './support/corpus.js';
import { send } from './support/otlp.js';

/** @typedef {import('playwright-core').Page} Page */

/** @type {Awaited<ReturnType<typeof openBrowser>>} */
let browser;
before(async () => void (browser = await openBrowser()));
after(() => browser.close());

/** @param {Page} page */
const tree = (page) => page.getByRole('treegrid', { name: 'Spans' });
/** @param {Page} page */
const selected = (page) => tree(page).locator('[aria-selected=true]');
/** Rows are drawn with the next frame. @param {Page} page @param {RegExp} name */
const isSelected = (page, name) => selected(page).and(page.getByRole('row', { name })).waitFor();
/** @param {Page} page */
const details = (page) => page.getByRole('complementary', { name: 'Details' });
/** The first anomaly card, once the baseline has loaded. @param {Page} page @param {RegExp} text */
const firstCause = (page, text) => page.getByRole('region', { name: 'Anomalies' }).getByRole('button').first().filter({ hasText: text });

test('each planted cause comes first, and a click selects it', async () => {
  for (const [id, cause, row] of /** @type {const} */ ([
    [PLANTED.slow, /orders SELECT stock.*usually/, /^orders, SELECT stock/],
    [PLANTED.failing, /checkout POST payment-gateway.*connection refused/, /^checkout, POST payment-gateway/],
    [
      PLANTED.repeated,
      new RegExp(`cart GET /price.*×${PLANTED.repeatedCalls}, sequential`),
      new RegExp(`^cart, GET /price, ${PLANTED.repeatedCalls} calls`),
    ],
  ])) {
    const page = await browser.page(pathAtRoot(id));
    await firstCause(page, cause).click();
    await isSelected(page, row);
    await page.close();
  }
});

test('details show the attributes of the selected span, with links to Explore', async () => {
  const page = await browser.page(pathAtRoot(PLANTED.slow));
  await firstCause(page, /SELECT stock/).click();
  await details(page)
    .getByRole('button', { name: `db.namespace ${PLANTED.slowDatabase}` })
    .click();
  await details(page).getByRole('button', { name: 'Count matches' }).click();
  await details(page)
    .getByRole('link', { name: /spans in .* traces/ })
    .waitFor();
  const includeHref = await details(page).getByRole('link', { name: 'Include' }).getAttribute('href');
  assert.equal(new URL(includeHref ?? '', page.url()).searchParams.get('q'), `"span_attr:db.namespace":="${PLANTED.slowDatabase}"`);
  await browser.picture(page, 'trace');
});

test('the keyboard opens an attribute even while text is selected', async () => {
  const page = await browser.page(pathAtRoot(PLANTED.slow));
  await details(page).getByText('enduser.id').waitFor();
  await page.evaluate(() => getSelection()?.selectAllChildren(document.querySelector('h1') ?? document.body));
  await details(page)
    .getByRole('button', { name: /^enduser.id/ })
    .press('Enter');
  await details(page).getByRole('button', { name: 'Copy', exact: true }).waitFor();
});

test('an error message uses the full width of the details', async () => {
  const page = await browser.page(pathAtRoot(PLANTED.failing));
  const widths = () =>
    Promise.all([details(page), details(page).locator('.message')].map(async (locator) => (await locator.boundingBox())?.width ?? 0));
  await details(page).locator('.message').waitFor();
  const [panelWidth = 0, message = 0] = await widths();
  assert.ok(message > panelWidth * 0.85, `${message} of ${panelWidth} px`);
});

test('the URL holds the view state', async () => {
  const page = await browser.page(pathAtRoot(PLANTED.slow));
  await page.getByRole('textbox', { name: 'Find in this trace' }).fill('stock');
  await page.keyboard.press('Enter');
  await page.getByText('1 of 1').waitFor();
  await page.getByRole('button', { name: 'matches', exact: true }).click();
  await page.waitForURL(/find=stock.*only=matches/);
  await page.reload();
  await isSelected(page, /^orders, SELECT stock/);
  await tree(page)
    .getByRole('row', { name: /INSERT orders/ })
    .waitFor({ state: 'hidden' });
  await page.getByRole('button', { name: 'matches', exact: true, pressed: true }).waitFor();
});

test('find accepts filters and reports invalid ones', async () => {
  const page = await browser.page(pathAtRoot(PLANTED.slow), { mayFail: true });
  const field = page.getByRole('textbox', { name: 'Find in this trace' });
  await field.fill(`"span_attr:db.namespace":="${PLANTED.slowDatabase}"`);
  await page.getByText('2 found').waitFor();
  await field.fill('kind:=2 # of a server');
  await page.getByText('1 of 3').waitFor();
  await field.fill('duration:>quick');
  await page.locator('.find.wrong').waitFor();
  await field.fill('nowhere');
  await page.getByText('no matches').waitFor();
});

test('find accepts comparisons as the UI displays them', async () => {
  const page = await browser.page(pathAtRoot(PLANTED.failing));
  const field = page.getByRole('textbox', { name: 'Find in this trace' });
  for (const typed of [
    'error',
    'error=true',
    'status = failed',
    'kind=client',
    'service:checkout',
    'took < 1h',
    'serviceName = checkout',
    'span.kind = client && duration < 1h',
  ]) {
    await field.fill('duration > 1h');
    await page.getByText('no matches').waitFor();
    await field.fill(typed);
    await page
      .locator('.find')
      .getByText(/^\d+ (found|of \d+)$/)
      .waitFor();
  }
});

test('find accepts text that looks like a filter', async () => {
  const page = await browser.page(pathAtRoot(PLANTED.failing));
  await page.getByRole('textbox', { name: 'Find in this trace' }).fill('payment-gateway: connection refused');
  await page.getByText('1 found').waitFor();
  await page.locator('.span-row mark', { hasText: 'refused' }).first().waitFor();
});

test('a trace can be navigated by keyboard', async () => {
  const page = await browser.page(pathAtRoot(PLANTED.failing));
  await selected(page).waitFor();
  await page.keyboard.press('ArrowDown');
  await isSelected(page, /^shop, PlaceOrder/);
  await page.keyboard.press('ArrowLeft');
  await selected(page).and(page.locator('[aria-expanded=false]')).waitFor();
  assert.equal(
    await tree(page)
      .getByRole('row', { name: /^checkout/ })
      .count(),
    0,
  );
  await page.keyboard.press('ArrowRight');
  await page.keyboard.press('ArrowRight');
  await isSelected(page, /^checkout, PlaceOrder/);
  await page.keyboard.press('x');
  await isSelected(page, /POST payment-gateway.*failed/);
  await page.keyboard.press('s');
  await page.waitForFunction(() => document.querySelectorAll('.span-row:not([hidden])').length === 1);
  await page.keyboard.press('Escape');
  await page.keyboard.press('z');
  await page.getByRole('button', { name: 'Whole trace' }).waitFor();
  await page.keyboard.press('0');
  await page.getByRole('button', { name: 'Whole trace' }).waitFor({ state: 'hidden' });
  await page.keyboard.press('/');
  await page.keyboard.type('reserve');
  await page.getByText('2 found').waitFor();
});

test('dragging over the minimap zooms', async () => {
  const page = await browser.page(pathAtRoot(PLANTED.slow));
  await selected(page).waitFor();
  // It is above the minimap and loads later.
  await firstCause(page, /usually/).waitFor();
  await waitUntilStable(page);
  const box = await page.locator('.overview-area').boundingBox();
  assert.ok(box);
  await page.mouse.move(box.x + box.width * 0.5, box.y + 5);
  await page.mouse.down();
  await page.mouse.move(box.x + box.width * 0.75, box.y + 5, { steps: 3 });
  await page.mouse.up();
  await page.waitForURL(/zoom=/);
  await waitUntilStable(page);
  await page.getByRole('button', { name: 'Whole trace' }).click();
  await page.waitForURL((url) => !url.search.includes('zoom='));
});

test('a missing parent and clock skew are reported', async () => {
  const orphan = await browser.page(pathAtRoot(PLANTED.orphan));
  await orphan.getByText(/not stored: not sampled, not sent, or lost/).waitFor();
  const skewed = await browser.page(pathAtRoot(PLANTED.skewed));
  await skewed.getByText('Clock skew was corrected: 1 span of catalogue moved 20.0 ms later.').waitFor();
  await skewed.getByRole('button', { name: 'Show an adjusted span' }).click();
  await details(skewed).getByText('Shown 20.0 ms later than reported').waitFor();
  const overflow = await tree(skewed).evaluate((element) => element.scrollHeight - element.clientHeight);
  assert.equal(overflow, 0, 'two rows do not scroll');
});

test('a queue wait is named and drawn, and the trace opens zoomed to its request', async () => {
  const service = `queue-${randomBytes(4).toString('hex')}`;
  const [request, sent, consumed] = ['00000000000000a1', '00000000000000a2', '00000000000000a3'];
  const spans = Array.from({ length: 26 }, (_, index) => {
    const [trace, start] = [randomBytes(16).toString('hex'), Date.now() - 600_000 - index * 60_000];
    return [
      { trace, id: request, service, name: 'order', kind: 2, start, duration: 100 },
      { trace, id: sent, parent: request, service, name: 'send', kind: 4, start: start + 90, duration: 5 },
      { trace, id: consumed, parent: sent, service, name: 'take', kind: 5, start: start + 95 + (index ? 20 : 20_800), duration: 30 },
    ];
  }).flat();
  await send(server, spans);
  const page = await browser.page(pathAtRoot(spans[0]?.trace));
  const cause = firstCause(page, /take.*waited 20.8 s, usually 20.0 ms/);
  await cause.waitFor();
  await page.getByRole('img', { name: /^Shown: 0 ns to 115 ms of 20.9 s/ }).waitFor();
  await cause.click();
  await isSelected(page, /take.*waited 20.8 s/);
  await page.waitForURL(/zoom=all/);
  const [line, lane] = await Promise.all(['.span-wait', '.span-lane'].map((part) => selected(page).locator(part).boundingBox()));
  assert.ok(line && lane && line.height <= 2 && line.width > lane.width * 0.9);
  await page.getByRole('button', { name: 'Zoom to request' }).click();
  await page.waitForURL((url) => !url.search.includes('zoom='));
});

test('siblings that differ in a number form one row, which stays collapsed for a link to one of them', async () => {
  const [trace, start, root] = [randomBytes(16).toString('hex'), Date.now() - 600_000, '00000000000000ff'];
  const id = (/** @type {number} */ index) => String(index + 1).padStart(16, '0');
  const span = { trace, service: 'shop', kind: 1 };
  const shards = Array.from({ length: 90 }, (_, index) => ({
    ...span,
    id: id(index),
    parent: root,
    name: `shard ${index}`,
    start: start + index,
    duration: 1,
  }));
  await send(server, [{ ...span, id: root, name: 'all', start, duration: 90 }, ...shards]);
  const page = await browser.page(`trace/${trace}?span=${id(70)}`);
  await isSelected(page, /^shop, shard 70,/);
  await tree(page)
    .getByRole('row', { name: /^shop, shard <N>, 90 calls/, expanded: false })
    .waitFor();
  assert.equal(await tree(page).getAttribute('aria-rowcount'), '4');
});

test('a long value opens in a wide dialog, with pretty-printed JSON', async () => {
  const trace = randomBytes(16).toString('hex');
  const attributes = { order: JSON.stringify({ items: Array.from({ length: 9 }, (_, sku) => ({ sku })) }) };
  await send(server, [
    { trace, id: '00000000000000a1', service: 'shop', name: 'get', kind: 2, start: Date.now() - 600_000, duration: 9, attributes },
  ]);
  const page = await browser.page(pathAtRoot(trace));
  await details(page).getByRole('button', { name: 'Show all: order' }).click();
  const fullValue = page.getByRole('dialog', { name: 'order' }).getByRole('region');
  assert.equal(await fullValue.textContent(), JSON.stringify(JSON.parse(attributes.order), null, 2));
  assert.ok(((await fullValue.boundingBox())?.width ?? 0) > 1000);
  await page.keyboard.press('Escape');
  await fullValue.waitFor({ state: 'detached' });
  assert.ok(await details(page).isVisible());
});

test('links work in both directions, and a linked trace is embedded in the timeline', async () => {
  const page = await browser.page(pathAtRoot(PLANTED.slow));
  await tree(page)
    .getByRole('row', { name: /orders publish/ })
    .click();
  await page.getByRole('button', { name: '1 linked trace' }).waitFor();
  await details(page).getByText('linked from mailer confirm order').waitFor();
  await details(page).getByRole('button', { name: 'Show below' }).click();
  await tree(page)
    .getByRole('row', { name: /^mailer, confirm order/ })
    .waitFor();
  // The selected span is written to the URL slightly later.
  await page.waitForURL((url) => url.searchParams.has('with') && url.searchParams.has('span'));
  await page.reload();
  await tree(page)
    .getByRole('row', { name: /^mailer, confirm order/ })
    .waitFor();
  await details(page).getByRole('link', { name: 'Open' }).click();
  await page.getByRole('heading', { name: 'mailer confirm order' }).waitFor();
  await details(page)
    .getByText(/links to trace/)
    .waitFor();
});

test("a server span that shares its client's ID is shown below it, with its own details", async () => {
  const trace = randomBytes(16).toString('hex');
  const start = Date.now() - 600_000;
  const [root, call] = ['00000000000000a5', '00000000000000a6'];
  const sharedFields = { trace, id: call, parent: root, name: 'get' };
  await send(server, [
    { trace, id: root, service: 'shop', name: 'page', kind: 2, start, duration: 100 },
    { ...sharedFields, service: 'shop', kind: 3, start: start + 10, duration: 50, attributes: { end: 'asks' } },
    { ...sharedFields, service: 'cart', kind: 2, start: start + 20, duration: 30, attributes: { end: 'answers' } },
  ]);
  const page = await browser.page(pathAtRoot(trace));
  await tree(page)
    .getByRole('row', { name: /^cart, get/ })
    .click();
  await details(page).getByText('answers').waitFor();
  await page.waitForURL(new RegExp(`span=${call}`));
  await page.waitForTimeout(300);
  assert.match((await selected(page).getAttribute('aria-label')) ?? '', /^cart, get/);
  assert.equal(await selected(page).getAttribute('aria-level'), '3');
});

test('a link within the trace is not listed as a linked trace', async () => {
  const [mainTrace, other] = Array.from({ length: 2 }, () => randomBytes(16).toString('hex'));
  const [root, child] = ['00000000000000f1', '00000000000000f2'];
  const span = { trace: mainTrace, service: 'shop', kind: 2, start: Date.now() - 600_000, duration: 10 };
  const links = [
    { trace: mainTrace, span: root },
    { trace: other, span: root },
  ];
  await send(server, [
    { ...span, id: root, name: 'first' },
    { ...span, id: child, parent: root, name: 'second', links },
  ]);
  const page = await browser.page(pathAtRoot(mainTrace));
  await page.getByRole('button', { name: '1 linked trace', exact: true }).waitFor();
});

test('the list of linked traces says if it is incomplete, or could not be loaded', async () => {
  const span = { id: '00000000000000f1', service: 'shop', name: 'batch', kind: 2, start: Date.now() - 600_000, duration: 10 };
  const [mainTrace = '', ...others] = Array.from({ length: 103 }, () => randomBytes(16).toString('hex'));
  await send(server, [{ ...span, trace: mainTrace }]);
  const page = await browser.page(pathAtRoot(mainTrace), { mayFail: true });
  const rows = others.map((id) => JSON.stringify({ trace_id: id, span_id: span.id, 'link:link_trace_id:0': mainTrace }));
  await page.route('**/logsql/query', (route) => {
    const form = new URLSearchParams(route.request().postData() ?? '');
    if (!form.get('query')?.startsWith('"link:link_trace_id":=')) return route.fallback();
    return route.fulfill({ body: rows.slice(0, Number(form.get('limit'))).join('\n') });
  });
  await page.reload();
  await page.getByRole('button', { name: 'at least 101 linked traces' }).click();
  await page.getByRole('link', { name: 'Search all linking spans' }).waitFor();
  await page.route('**/logsql/query', (route) => route.abort());
  await page.reload();
  await page.getByText('Linked traces could not be loaded').waitFor();
});

test('a reload restores linked traces and a span selected in one of them', async () => {
  const [mainTrace, second, third] = Array.from({ length: 3 }, () => randomBytes(16).toString('hex'));
  const start = Date.now() - 600_000;
  const span = (/** @type {string} */ trace, /** @type {string} */ id, /** @type {string} */ name) => ({
    trace,
    id: id.repeat(16),
    service: 'shop',
    name,
    kind: 2,
    start,
    duration: 10,
  });
  await send(server, [span(mainTrace, '1', 'first'), span(second, '2', 'second'), span(third, '3', 'third')]);
  const page = await browser.page('compare');
  // The nested trace arrives before its parent trace.
  const responded = page.waitForResponse((response) => response.url().includes(`outline?trace_id=${third}`));
  await page.route(new RegExp(`outline\\?trace_id=${second}`), async (route) => {
    await responded;
    await route.continue();
  });
  await page.goto(`${server}/ui/trace/${mainTrace}?with=${second}.${'1'.repeat(16)},${third}.${'2'.repeat(16)}&span=${'3'.repeat(16)}`);
  await isSelected(page, /^shop, third/);
  assert.equal(await selected(page).getAttribute('aria-level'), '3');
});

test('strings that look like HTML are shown as text in every view', async () => {
  const page = await browser.page(pathAtRoot(PLANTED.markup));
  for (const view of ['Timeline', 'Flame graph', 'Operations', 'Events']) {
    await page.getByRole('navigation', { name: 'Views' }).getByRole('link', { name: view }).click();
    await page.waitForFunction((name) => document.querySelector('.trace-page .tabs [aria-current]')?.textContent === name, view);
    if (view === 'Events') await page.getByRole('cell', { name: PLANTED.markupText }).first().waitFor();
  }
  await details(page).getByText(PLANTED.markupText).first().waitFor();
  assert.equal(await page.locator('main img, main b b').count(), 0);
  assert.ok((await page.title()).includes('<img'));
});

test('operations and events link to their spans', async () => {
  const page = await browser.page(`trace/${PLANTED.failing}?view=operations`);
  await page.getByRole('button', { name: 'shop PlaceOrder' }).click();
  await details(page).getByRole('heading', { name: 'PlaceOrder' }).waitFor();
  await page.getByRole('link', { name: 'Events', exact: true }).click();
  await page.getByRole('cell', { name: /payment-gateway: connection refused/ }).waitFor();
  await page.getByRole('button', { name: 'checkout POST payment-gateway', exact: true }).click();
  await details(page).getByRole('heading', { name: 'POST payment-gateway' }).waitFor();
});

test('operations are sorted as the URL says, also after Back', async () => {
  const page = await browser.page(`trace/${PLANTED.failing}?view=operations`);
  const sorted = (/** @type {string} */ name) => page.locator('th[aria-sort]', { hasText: name }).waitFor();
  await sorted('On the critical path');
  await page.getByRole('button', { name: 'Calls', exact: true }).click();
  await sorted('Calls');
  await page.locator('tr.on[data-operation]').waitFor();
  await page.goBack();
  await sorted('On the critical path');
});

test('an unknown trace says what was searched', async () => {
  const page = await browser.page('trace/00000000000000000000000000000bad');
  await page.getByText('Trace not found').waitFor();
  await page.getByRole('button', { name: 'Try again' }).waitFor();
  const wrong = await browser.page('trace/hello');
  await wrong.getByText('Invalid trace ID').waitFor();
});

test('every view is accessible in both themes, and fits a small window and a phone', async () => {
  const page = await browser.page(pathAtRoot(PLANTED.failing));
  for (const view of ['Timeline', 'Flame graph', 'Operations', 'Events']) {
    await page.getByRole('link', { name: view, exact: true }).click();
    await details(page).getByText('http.route').waitFor();
    await browser.look(page, `trace-${view.toLowerCase()}`);
    await page.setViewportSize({ width: 1440, height: 900 });
  }
});

test('an attribute can be shown in the rows', async () => {
  const page = await browser.page(pathAtRoot(PLANTED.slow));
  await details(page)
    .getByRole('button', { name: /enduser.id/ })
    .click();
  await details(page).getByRole('button', { name: 'Show in rows' }).click();
  await tree(page)
    .getByRole('row', { name: /^shop, POST \/orders, .*, user-\d+/ })
    .waitFor();
  await page.getByRole('button', { name: 'enduser.id', exact: true }).click();
  await tree(page)
    .getByRole('row', { name: /^shop, POST \/orders, .*, 201/ })
    .waitFor();
});

test('right-to-left names keep their order', async () => {
  const trace = randomBytes(16).toString('hex');
  const [service, name] = ['חנות', 'הזמנה חדשה'];
  await send(server, [
    { trace, id: '00000000000000b1', service, name, kind: 2, start: Date.now() - 1000, duration: 900, failure: 'refused' },
  ]);
  /**
   * The x positions of the texts. An element that was just redrawn has no position.
   * @param {import('playwright-core').Locator} container
   * @returns {Promise<number[]>}
   */
  const textPositions = async (container) =>
    (await container.evaluate(
      (element, texts) => {
        if (!element.isConnected) return null;
        const walker = document.createTreeWalker(element, NodeFilter.SHOW_TEXT);
        /** @type {Record<string, number>} */
        const found = {};
        while (walker.nextNode()) {
          const range = document.createRange();
          range.selectNodeContents(walker.currentNode);
          found[walker.currentNode.textContent ?? ''] = range.getBoundingClientRect().left;
        }
        return texts.map((text) => found[text] ?? NaN);
      },
      [service, name],
    )) ?? textPositions(container);
  const page = await browser.page(`?q=${encodeURIComponent(`"resource_attr:service.name":="${service}"`)}`);
  const [first = NaN, second = NaN] = await textPositions(page.locator('.traces a.whole').first());
  assert.ok(first < second, 'in the list');
  await page.addInitScript(() => {
    const draw = CanvasRenderingContext2D.prototype.fillText;
    CanvasRenderingContext2D.prototype.fillText = function (text, ...coordinates) {
      document.documentElement.dataset['drawn'] = text;
      draw.call(this, text, ...coordinates);
    };
  });
  await page.goto(`${server}/ui/trace/${trace}?view=flame`);
  const [firstX = NaN, secondX = NaN] = await textPositions(firstCause(page, /refused/));
  assert.ok(firstX < secondX, 'in what is unusual');
  // On the canvas, bidi control characters keep the duration after the name.
  await page.locator(`html[data-drawn="\u2068${name}\u2069  900 ms"]`).waitFor();
  await browser.picture(page, 'trace-right-to-left');
});

test('hiding a service does not affect others, whatever characters their names have', async () => {
  const trace = randomBytes(16).toString('hex');
  const span = (/** @type {number} */ index, /** @type {string} */ service) => ({
    trace,
    id: String(index).padStart(16, 'd'),
    ...(index ? { parent: '0'.padStart(16, 'd') } : {}),
    service,
    name: 'get',
    kind: 2,
    start: Date.now() - 1000 + index,
    duration: 900 - index,
  });
  await send(
    server,
    ['shop', 'c,d', 'c', '100%25'].map((service, index) => span(index, service)),
  );
  const page = await browser.page(pathAtRoot(trace));
  for (const service of ['c,d', '100%25']) {
    await tree(page)
      .getByRole('row', { name: `${service}, get` })
      .click();
    await details(page)
      .getByRole('button', { name: `Hide ${service}` })
      .click();
    // Row elements are reused, so the next click must not target one that has become another row.
    await tree(page)
      .getByRole('row', { name: `${service}, get` })
      .waitFor({ state: 'hidden' });
  }
  await page.waitForURL(/hide=.*100/);
  await page.reload();
  await page.getByRole('button', { name: 'Show c,d' }).waitFor();
  await page.getByRole('button', { name: 'Show 100%25' }).waitFor();
  await tree(page)
    .getByRole('row', { name: /^c, get/ })
    .waitFor();
});

test('a recent trace reloads as spans arrive, and keeps the text typed in a menu', async () => {
  const trace = randomBytes(16).toString('hex');
  const [first, second] = ['00000000000000a1', '00000000000000a2'];
  await send(server, [{ trace, id: first, service: 'shop', name: 'GET /now', kind: 2, start: Date.now() - 1000, duration: 900 }]);
  const page = await browser.page(pathAtRoot(trace));
  await page.getByText('Still arriving').waitFor();
  await page.getByRole('button', { name: 'Compare with another trace' }).click();
  const field = page.getByRole('textbox', { name: 'ID of another trace' });
  await field.fill('abc');
  await send(server, [
    { trace, id: second, parent: first, service: 'cart', name: 'came later', kind: 2, start: Date.now() - 900, duration: 100 },
  ]);
  await tree(page)
    .getByRole('row', { name: /came later/ })
    .waitFor();
  await page.getByText('1 span arrived since you opened it').waitFor();
  assert.equal(await field.inputValue(), 'abc');
  await page.keyboard.press('Escape');
  await page.locator('.trace-facts', { hasText: '2 spans' }).waitFor();
});

test('details are unchanged when a span with an earlier start arrives', async () => {
  const trace = randomBytes(16).toString('hex');
  const [root, child] = ['00000000000000d1', '00000000000000d2'];
  const start = Date.now() - 2000;
  const attributes = { 'http.route': '/now' };
  await send(server, [
    { trace, id: child, parent: root, service: 'cart', name: 'read', kind: 2, start: start + 100, duration: 10, attributes },
  ]);
  const page = await browser.page(pathAtRoot(trace));
  await details(page).getByRole('button', { name: 'http.route /now' }).click();
  const copy = details(page).getByRole('button', { name: 'Copy', exact: true });
  await copy.waitFor();
  await send(server, [{ trace, id: root, service: 'shop', name: 'came later', kind: 2, start, duration: 1000 }]);
  await page.getByText('1 span arrived since you opened it').waitFor();
  await page.waitForTimeout(500);
  assert.ok(await copy.isVisible());
});

test('an event links to its span, also after earlier spans have arrived', async () => {
  const trace = randomBytes(16).toString('hex');
  const [root, first, second] = ['00000000000000c1', '00000000000000c2', '00000000000000c3'];
  const start = Date.now() - 2000;
  const common = { trace, kind: 2, events: [{ name: 'retry' }] };
  await send(server, [
    { ...common, id: first, parent: root, service: 'cart', name: 'read', start: start + 100, duration: 10 },
    { ...common, id: second, parent: root, service: 'cart', name: 'write', start: start + 200, duration: 500 },
  ]);
  const page = await browser.page(`trace/${trace}?view=events`);
  const span = page.getByRole('button', { name: 'cart read', exact: true });
  await span.waitFor();
  await send(server, [{ trace, id: root, service: 'shop', name: 'came later', kind: 2, start, duration: 1000 }]);
  await page.getByText('1 span arrived since you opened it').waitFor();
  await span.click();
  await details(page).getByRole('heading', { name: 'read', exact: true }).waitFor();
});

/** @param {string} call Relative to `/select/jaeger/api/` */
const fetchJaeger = async (call) => (await fetch(`${server}/select/jaeger/api/${call}`)).text();

test('a second dropped file opens, and Back returns to the first', async () => {
  const page = await browser.page('compare');
  const heading = (/** @type {string} */ name) => page.getByRole('heading', { name }).waitFor();
  await dropFile(page, 'order.json', await fetchJaeger(`traces/${PLANTED.failing}`));
  await heading('shop POST /orders');
  await dropFile(page, 'cart.json', await fetchJaeger(`traces/${PLANTED.repeated}`));
  await heading('shop GET /cart');
  await page.goBack();
  await heading('shop POST /orders');
  await dropFile(page, 'order.json', await fetchJaeger(`traces/${PLANTED.repeated}`));
  await heading('shop GET /cart');
});

test('a Collector file opens, with a trace from several requests', async () => {
  const page = await browser.page('compare');
  const { resourceSpans } = JSON.parse(await fetchJaeger(`v3/traces/${PLANTED.failing}`)).result;
  assert.ok(resourceSpans.length > 1);
  await dropFile(
    page,
    'traces.json',
    resourceSpans.map((/** @type {unknown} */ resourceSpan) => `${JSON.stringify({ resourceSpans: [resourceSpan] })}\n`).join(''),
  );
  await page.getByRole('heading', { name: 'shop POST /orders' }).waitFor();
  await tree(page)
    .getByRole('row', { name: /^checkout, POST payment-gateway/ })
    .waitFor();
});

test('a Zipkin file opens, and its truncated line and ignored field are reported', async () => {
  const page = await browser.page('compare');
  const span = { traceId: '1', id: '1', name: 'order', timestamp: 1.7e15, duration: 900, localEndpoint: { serviceName: 'shop' } };
  await dropFile(page, 'zipkin.json', `${JSON.stringify([{ ...span, cost: 3 }])}\n[{"traceId":`);
  await page.getByText(/zipkin.json: .*line 2: the record is truncated.*ignored fields: cost/).waitFor();
  await page.getByRole('heading', { name: 'shop order' }).waitFor();
});

test('a dropped file opens as a trace', async () => {
  const page = await browser.page('compare');
  await dropFile(page, 'incident.json', await fetchJaeger(`traces/${PLANTED.failing}`));
  await page.getByText(/from the file incident.json/).waitFor();
  await firstCause(page, /POST payment-gateway.*connection refused/).click();
  await details(page).getByText('443', { exact: true }).waitFor();
  await page.reload();
  await page.getByText('The file is no longer loaded').waitFor();
});

/**
 * If timings are checked, takes the best of three attempts, since the others were delayed by something else.
 * @param {() => Promise<number>} measure
 */
async function best(measure) {
  const tries = [await measure()];
  while (process.env['VT_UI_TIMES'] && tries.length < 3) tries.push(await measure());
  return Math.min(...tries);
}

test('50,000 spans: fast first render, fast find and smooth scrolling', async () => {
  const page = await browser.page('compare');
  const timeToOpen = (/** @type {string} */ id) =>
    best(() =>
      measureMs(async () => {
        await page.goto(`${server}/ui/trace/${id}`);
        await selected(page).waitFor({ timeout: 60_000 });
      }),
    );
  const small = await timeToOpen(PLANTED.slow);
  const large = await timeToOpen(PLANTED.large);
  const outline = await page.evaluate(
    () =>
      performance
        .getEntriesByType('resource')
        .map((entry) => entry.name)
        .find((name) => name.includes('/outline?')) ?? '',
  );
  const fetched = await best(() => measureMs(async () => (await fetch(outline)).text()));

  // Measure CPU time, because the machine may be busy with other work.
  const browserSession = await page.context().newCDPSession(page);
  await browserSession.send('Performance.enable', { timeDomain: 'threadTicks' });
  const cpuTime = async () =>
    ((await browserSession.send('Performance.getMetrics')).metrics.find(({ name }) => name === 'TaskDuration')?.value ?? NaN) * 1000;
  /** @param {() => Promise<unknown>} action */
  const cpuTimeOf = async (action) => {
    const before = await cpuTime();
    await action();
    return (await cpuTime()) - before;
  };
  const find = await best(() =>
    cpuTimeOf(() =>
      page.evaluate(async () => {
        const input = /** @type {HTMLInputElement} */ (document.querySelector('.find input'));
        input.value = input.value === 'token' ? 'tokeni' : 'token';
        input.dispatchEvent(new Event('input'));
        await new Promise((resolve) => requestAnimationFrame(() => requestAnimationFrame(resolve)));
      }),
    ),
  );
  await page.getByText(/ found$/).waitFor();
  await page.getByRole('button', { name: 'matches', exact: true }).click();
  const scroll =
    (await best(() =>
      cpuTimeOf(() =>
        page.evaluate(async () => {
          const list = /** @type {HTMLElement} */ (document.querySelector('.timeline'));
          for (let frame = 0; frame < 30; frame++) {
            list.scrollTop += 500;
            await new Promise((resolve) => requestAnimationFrame(resolve));
          }
        }),
      ),
    )) / 30;
  const memory = await page.evaluate(() => /** @type {any} */ (performance).memory.usedJSHeapSize / 2 ** 20);
  const times = Object.entries({ outline: fetched, 'small trace': small, 'first rows': large, find, 'a frame of scrolling': scroll });
  const summary = `${times.map(([description, elapsed]) => `${description} ${elapsed.toFixed()} ms`).join(', ')}, ${memory.toFixed()} MiB`;
  console.log(summary);
  await browser.picture(page, 'trace-large');
  assert.ok(memory <= 80, summary);
  // Timings are meaningless on a slow or busy machine.
  if (process.env['VT_UI_TIMES']) assert.ok(large - small <= 3 * fetched && find <= 50 && scroll <= 50, summary);
});

test('a failed trace opens at its exception, from the server and from a file, with a whole header on a laptop', async () => {
  const trace = randomBytes(16).toString('hex');
  const start = Date.now() - 60_000;
  const id = (/** @type {number} */ number) => String(number).padStart(16, '0');
  /** @param {number} number @param {number} parent @param {string} name @param {number} kind @param {number} duration */
  const span = (number, parent, name, kind, duration) => ({
    trace,
    id: id(number),
    ...(parent ? { parent: id(parent) } : {}),
    service: 'shop',
    name,
    kind,
    start: start + number * 2,
    duration,
  });
  const exception = { name: 'exception', at: 1, attributes: { 'exception.type': 'KeyError', 'exception.message': "'GBP'" } };
  const reads = ['products', ...Array(6).fill('reviews')].map((table, index) => ({
    ...span(4 + index, 3, 'SELECT shop', 3, 1),
    attributes: { 'db.statement': `SELECT * FROM ${table} WHERE id = ${index}` },
  }));
  await send(server, [
    { ...span(1, 0, 'POST /customers/{customer}/baskets/{basket}/checkout', 2, 100), failure: '' },
    span(2, 1, 'middleware', 1, 90),
    { ...span(3, 2, 'convert', 1, 80), failure: '', events: [exception] },
    ...reads,
    { ...span(30, 3, 'http send', 1, 0.1), failure: '' },
  ]);
  const page = await browser.page(`trace/${trace}`, { width: 1366 });
  await firstCause(page, /convert.*KeyError: 'GBP'/).waitFor();
  await isSelected(page, /^shop, convert/);
  await tree(page)
    .getByRole('row', { name: /6 calls/ })
    .getByText('SELECT * FROM reviews WHERE id = ?')
    .waitFor();
  assert.equal(await page.locator('.trace-facts').evaluate((facts) => facts.scrollWidth - facts.clientWidth), 0);

  await dropFile(page, 'trace.json', await (await fetch(`${server}/select/jaeger/api/traces/${trace}`)).text());
  await page.getByText('from the file trace.json').waitFor();
  await firstCause(page, /convert.*KeyError: 'GBP'/).waitFor();
});
