// Explore, Services, Map and Live: filters, selections, shortcuts, themes, untrusted strings and error states.

import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { assertCopies, dropFile, openBrowser, waitUntilStable, server } from './support/browser.js';
import { PLANTED } from './support/corpus.js';
import { send } from './support/otlp.js';

/** @typedef {import('playwright-core').Page} Page */

/** @type {Awaited<ReturnType<typeof openBrowser>>} */
let browser;
before(async () => void (browser = await openBrowser()));
after(() => browser.close());

/**
 * Waits until the URL has this query. The test sees the URL slightly later than the page does.
 * @param {Page} page
 * @param {string | RegExp} expected
 */
const waitForQuery = (page, expected) =>
  page.waitForURL((url) => {
    const query = url.searchParams.get('q') ?? '';
    return typeof expected === 'string' ? query === expected : expected.test(query);
  });

test('the root URL redirects to the web UI, which loads nothing from other origins', async () => {
  const page = await browser.page(`${server}/`);
  assert.equal(new URL(page.url()).pathname, '/ui/');
  const loaded = await page.evaluate(() => performance.getEntriesByType('resource').map((entry) => entry.name));
  assert.deepEqual(
    loaded.filter((address) => !address.startsWith(`${server}/`)),
    [],
  );
});

test('strings that look like HTML are shown as text', async () => {
  const service = encodeURIComponent(`"resource_attr:service.name":=${JSON.stringify(PLANTED.markupText)}`);
  const paths = [
    `?q=${service}`,
    `?q=${service}&tab=differs`,
    `?q=${service}&tab=errors`,
    `?q=${service}&tab=time`,
    `?q=${service}&tab=groups`,
    'services',
    'map',
    `services?service=${encodeURIComponent(PLANTED.markupText)}`,
    `map?service=${encodeURIComponent(PLANTED.markupText)}`,
  ];
  for (const path of paths) {
    const page = await browser.page(path);
    await page.getByText('onerror=').first().waitFor({ state: 'attached' });
    await page.waitForLoadState('networkidle');
    assert.equal(await page.locator('main img, main b:text-is("bold")').count(), 0, path);
    assert.doesNotMatch(await page.title(), /^read as HTML/, path);
    await page.close();
  }
});

test('a filter can be typed, negated, disabled and removed', async () => {
  const page = await browser.page('');
  await page.getByRole('combobox', { name: /Filter/ }).waitFor();
  await page.keyboard.press('/');
  await page.keyboard.type('checkou');
  await page.getByRole('option', { name: /^text contains checkou\b/ }).waitFor();
  await page.keyboard.press('ArrowDown');
  await page.keyboard.press('ArrowDown');
  await page.getByRole('option', { name: /service = checkout/, selected: true }).waitFor();
  await page.keyboard.press('Enter');
  await page.getByRole('button', { name: 'service = checkout', exact: true }).waitFor();
  await waitForQuery(page, '"resource_attr:service.name":=checkout');
  await page.getByRole('combobox', { name: /Filter/ }).fill('duration > 500');
  await page.keyboard.press('Enter');
  await waitForQuery(page, '"resource_attr:service.name":=checkout duration:>500ms');
  await page.getByRole('button', { name: 'service = checkout', exact: true }).click();
  await page.getByRole('button', { name: 'Exclude matches' }).click();
  await waitForQuery(page, '!"resource_attr:service.name":=checkout duration:>500ms');
  await page
    .getByRole('button', { name: /^service ≠ checkout/ })
    .first()
    .click();
  await page.getByRole('button', { name: 'Disable' }).click();
  await waitForQuery(page, 'duration:>500ms');
  await page.getByRole('button', { name: /is disabled/ }).click();
  await waitForQuery(page, /service\.name/);
  await page.getByRole('button', { name: /^Remove duration/ }).click();
  await waitForQuery(page, /^(?!.*duration)/);
  await page.goBack();
  await waitForQuery(page, /duration/);
});

test('status and kind can be typed by their display names', async () => {
  const page = await browser.page('?of=spans');
  const field = page.getByRole('combobox', { name: /Filter/ });
  await field.fill('kind = cl');
  await page.getByRole('option', { name: /^client/ }).waitFor();
  await field.fill('status = failed');
  await field.press('Enter');
  await page.getByRole('button', { name: 'derived outcome = failed', exact: true }).waitFor();
  await page.getByText('100 % failed').waitFor();
});

test('a filter being edited stays until it is replaced', async () => {
  const page = await browser.page('?q=name:=PlaceOrder%20!name:~Get%20kind:=2');
  const field = page.getByRole('combobox', { name: /Filter/ });
  const change = async (/** @type {RegExp} */ name) => {
    await page.getByRole('button', { name }).first().click();
    await page.getByRole('button', { name: 'Edit', exact: true }).click();
  };
  await change(/^name = PlaceOrder/);
  await page.keyboard.press('Escape');
  await field.fill('duration > 5ms');
  await field.press('Enter');
  await waitForQuery(page, 'name:=PlaceOrder !name:~Get kind:=2 duration:>5ms');
  await change(/^name does not match/);
  await page.keyboard.type('List');
  await field.press('Enter');
  await waitForQuery(page, 'name:=PlaceOrder !name:~List kind:=2 duration:>5ms');
  await page.goBack();
  await waitForQuery(page, /!name:~Get/);
});

test('a time in a URL may have an unescaped +, and an invalid time is reported', async () => {
  const page = await browser.page('services?from=2026-01-31T14:00:00+02:00&to=2026-01-31T14:20:00%2B02:00');
  await page.getByRole('button', { name: /^2026-01-31 13:00 – 13:20 \+01:00/ }).waitFor();
  const alert = page.getByRole('alert');
  assert.equal(await alert.count(), 0);
  for (const [search, expected] of /** @type {const} */ ([
    ['from=bad', '“from=bad” in the URL is not a valid time. Showing the last 1h.'],
    ['from=2026-01-31T14:00:00Z&to=soon', '“to=soon”'],
    ['from=2026-01-31T14:00:00Z&to=2026-01-31T13:00:00Z', '“from” must be before'],
    ['to=2026-01-31T13:00:00Z', '“from” must be before'],
    ['range=long', '“range=long”'],
  ])) {
    await page.goto(`${server}/ui/services?${search}`);
    await alert.filter({ hasText: expected }).waitFor();
  }
  await page.getByRole('button', { name: /^1h/ }).click();
  await page.getByRole('button', { name: '6h', exact: true }).click();
  await alert.waitFor({ state: 'hidden' });
});

test('a very long time range shows all data', async () => {
  for (const path of ['', 'services']) {
    const page = await browser.page(`${path}?range=999999999999d`);
    await page.locator('tbody tr').first().waitFor();
    await page.getByRole('button', { name: /1970-01-01/ }).waitFor();
  }
});

test('a copied link has absolute times and keeps the path prefix of a proxy', async () => {
  const page = await browser.page('live');
  await page.route(
    (url) => url.pathname.startsWith('/trace/'),
    (route) => route.continue({ url: route.request().url().replace('/trace/', '/') }),
  );
  await page.goto(`${server}/trace/ui/?range=2h`);
  await page.locator('.traces tbody tr').first().waitFor();
  await assertCopies(page, /\/trace\/ui\/\?from=[\d-]+T.*&to=[\d-]+T/, async () => {
    await page.keyboard.press('y');
    await page.getByText('Copied the link').waitFor();
  });
});

test('the query editor follows the URL and keeps unsubmitted input', async () => {
  const page = await browser.page('?q=name:=GetCart');
  await page.getByRole('button', { name: 'Edit as query' }).click();
  const text = page.getByRole('combobox', { name: 'Query in LogsQL' });
  await text.fill('name:=PlaceOrder');
  await page.getByRole('link', { name: 'Errors', exact: true }).click();
  await page.waitForURL(/tab=errors/);
  assert.equal(await text.inputValue(), 'name:=PlaceOrder');
  await text.press('Enter');
  await page.waitForURL(/PlaceOrder/);
  await page.goBack();
  await page.waitForURL(/GetCart/);
  await page.waitForFunction(() => document.querySelector('textarea')?.value === 'name:=GetCart');
});

test('a query that is too long for a URL still works', async () => {
  const page = await browser.page('');
  await page.getByRole('button', { name: 'Edit as query' }).click();
  const names = Array.from({ length: 8000 }, (_, index) => `other-${index}`);
  await page.getByRole('combobox', { name: 'Query in LogsQL' }).fill(`name:in(PlaceOrder, ${names.join(', ')})`);
  await page.getByRole('button', { name: 'Run' }).click();
  await page.locator('.traces tbody tr').filter({ hasText: 'PlaceOrder' }).first().waitFor();
  await page.locator('.traces tbody tr', { hasText: 'GET /cart' }).first().waitFor({ state: 'detached' });
});

test('the trace name column is the widest, also in a small window and with extra columns', async () => {
  const page = await browser.page('?columns=span_attr:http.route,span_attr:http.request.method,resource_attr:service.version');
  const titles = page.locator('.traces thead th');
  for (const width of [1000, 1300, 1440]) {
    await page.setViewportSize({ width, height: 900 });
    await titles.first().waitFor();
    const widths = await titles.evaluateAll((all) =>
      all.map((header) => ({ name: header.textContent, width: header.getBoundingClientRect().width })),
    );
    assert.equal(widths.sort((a, b) => b.width - a.width)[0]?.name, 'Trace', `at ${width} px`);
  }
});

test('an existing column is not added twice', async () => {
  const page = await browser.page('?columns=span_attr:http.route');
  await page.getByRole('button', { name: 'Add a column' }).click();
  await page.getByRole('combobox', { name: 'Field', exact: true }).fill('http.route');
  await page.getByRole('option', { name: /^http.route/ }).click();
  await page.getByRole('option').first().waitFor({ state: 'detached' });
  assert.equal(new URL(page.url()).searchParams.get('columns'), 'span_attr:http.route');
});

test('a range without earlier data reports that there is no baseline', async () => {
  const page = await browser.page('?from=2020-01-01T00:00:00Z&to=2020-01-01T01:00:00Z');
  await page.getByRole('region', { name: 'Anomalies' }).getByText('No baseline').waitFor();
});

test('an empty time range offers a jump to the latest spans', async () => {
  const page = await browser.page('services?from=2020-01-01T00:00:00Z&to=2020-01-01T01:00:00Z');
  await page.getByRole('button', { name: 'Jump to that time' }).click();
  await page.locator('.measured tbody tr').first().waitFor();
});

test('requests without a service name are linked', async () => {
  const [start, end] = [Date.now() - 1000, Date.now() - 990].map((at) => `${at}000000`);
  const span = {
    traceId: 'c'.repeat(32),
    spanId: 'c'.repeat(16),
    name: 'of nobody',
    kind: 2,
    startTimeUnixNano: start,
    endTimeUnixNano: end,
  };
  const body = JSON.stringify({ resourceSpans: [{ scopeSpans: [{ spans: [span] }] }] });
  await fetch(`${server}/v1/traces`, { method: 'POST', headers: { 'Content-Type': 'application/json' }, body });
  const page = await browser.page('services');
  await page.getByRole('link', { name: 'unnamed' }).click();
  await page.getByRole('link', { name: 'of nobody' }).first().waitFor();
  await page.getByRole('button', { name: 'service is missing', exact: true }).waitFor();
});

test('a call on the map links to its spans of any kind', async () => {
  const [trace, start] = ['e'.repeat(32), Date.now() - 1000];
  await send(server, [
    { trace, id: '1'.repeat(16), service: 'front', name: 'open', kind: 1, start, duration: 9 },
    { trace, id: '2'.repeat(16), parent: '1'.repeat(16), service: 'back', name: 'of no kind', kind: 1, start, duration: 5 },
  ]);
  const page = await browser.page('map?service=back');
  await page.getByRole('link', { name: /front calls back/ }).click();
  await page
    .getByRole('link', { name: /of no kind/ })
    .first()
    .waitFor();
});

test('the Errors tab and the copied alert rule respect a filter with or', async () => {
  const page = await browser.page('?q=name:=GetCart%20or%20name:=ListProducts&of=spans&tab=errors');
  await page.getByText('No errors').waitFor();
  await page.goto(`${server}/ui/?q=name:=GetCart%20or%20name:=PlaceOrder&of=spans&tab=errors`);
  await page.locator('.errors tbody tr').first().waitFor();
  assert.equal(await page.locator('.errors tbody tr', { hasNotText: 'PlaceOrder' }).count(), 0);
  await assertCopies(page, /:>now-5m end_time_unix_nano:<=now \(name:=GetCart or name:=PlaceOrder\) \| stats/, async () => {
    await page.locator('.view').getByRole('button', { name: 'Copy query' }).click();
    await page.getByRole('button', { name: 'Rule for vmalert' }).click();
    await page.getByText('Copied the rule').waitFor();
  });
});

test('zero-duration spans do not stretch the heatmap axis', async () => {
  const [trace, start] = ['f'.repeat(32), Date.now() - 60_000];
  const span = { trace, service: 'instant', name: 'tick', kind: 2, start };
  await send(
    server,
    [0, 5, 900].map((duration, index) => ({ ...span, id: String(index + 1).repeat(16), duration })),
  );
  const page = await browser.page('?q=%22resource_attr:service.name%22:=instant');
  const chart = page.locator('.chart.durations');
  await chart.getByText('10 ms').waitFor();
  assert.equal(await chart.getByText(/ns|µs/).count(), 0);
  await waitUntilStable(page);
  const cell = await chart
    .locator('path')
    .first()
    .evaluate((path) => path.getBoundingClientRect().toJSON());
  const box = await chart.boundingBox();
  assert.ok(box);
  await page.mouse.click(cell.right - 1, box.y + box.height - 2);
  await page.getByText('3 requests').waitFor();
  await page.waitForURL(/select=[^&]*,\.\./);
  await page.locator('.traces tbody tr').first().waitFor();
});

test('an area dragged on the heatmap is selected, and can also be typed', async () => {
  const page = await browser.page('');
  const chart = page.locator('.chart.durations');
  await chart.waitFor();
  await waitUntilStable(page);
  const box = await chart.boundingBox();
  assert.ok(box);
  await page.mouse.move(box.x + box.width * 0.5, box.y + 4);
  await page.mouse.down();
  await page.mouse.move(box.x + box.width * 0.9, box.y + box.height * 0.3, { steps: 3 });
  await page.mouse.up();
  await page.waitForURL(/select=.*tab=differs/);
  await page.locator('.differs tbody tr').first().waitFor();
  await page.getByRole('button', { name: 'Clear the selection' }).click();
  await page.getByRole('button', { name: 'a range …' }).click();
  await page.getByRole('textbox', { name: 'Shortest' }).fill('1s');
  await page.keyboard.press('Enter');
  await page.waitForURL(/select=[^&]*,1s\.\./);
});

test('the URL holds the whole state, so a reload shows the same view', async () => {
  const page = await browser.page('?q=name:=PlaceOrder&select=failed&tab=groups&by=resource_attr:service.version&range=2h&of=spans');
  const table = page.locator('.groups tbody');
  await table.locator('tr').first().waitFor();
  const before = await table.locator('td:first-child').allInnerTexts();
  await page.reload();
  await table.locator('tr').first().waitFor();
  assert.deepEqual(await table.locator('td:first-child').allInnerTexts(), before);
});

test('everything is reachable by keyboard', async () => {
  const page = await browser.page('');
  await page.locator('.traces tbody tr').first().waitFor();
  await page.keyboard.press('j');
  await page.keyboard.press('j');
  await page.keyboard.press('Enter');
  await page.waitForURL(/\/trace\//);
  for (const [keys, path] of /** @type {const} */ ([
    ['gs', 'services'],
    ['gm', 'map'],
    ['gl', 'live'],
    ['ge', ''],
  ])) {
    // Press without waiting in between: after 1.5 s the second key would no longer complete the sequence.
    await Promise.all([...keys].map((key) => page.keyboard.press(key)));
    await page.waitForURL((url) => url.pathname === `/ui/${path}`);
  }
  await page.keyboard.press('?');
  await page.getByRole('dialog', { name: 'Keyboard shortcuts' }).waitFor();
  await page.keyboard.press('Escape');
  // Nothing behind the dialog can take the focus.
  await page.getByRole('dialog', { name: 'Keyboard shortcuts' }).waitFor({ state: 'detached' });
  await page.getByRole('button', { name: /^Menu/ }).focus();
  await page.keyboard.press('Enter');
  await page.getByRole('button', { name: 'Dark' }).press('Enter');
  await page.waitForFunction(() => getComputedStyle(document.body).colorScheme === 'dark');
});

test('an open menu captures the keys: Escape closes it without affecting the page', async () => {
  const page = await browser.page('?select=failed');
  await page.locator('.traces tbody tr').first().waitFor();
  const menu = page.getByRole('button', { name: /^Menu/ });
  await menu.click();
  await page.getByRole('button', { name: 'System' }).waitFor();
  await page.keyboard.press('?');
  assert.equal(await page.getByRole('dialog').count(), 0);
  await page.keyboard.press('Escape');
  await page.getByRole('button', { name: 'System' }).waitFor({ state: 'detached' });
  assert.match(page.url(), /select=failed/);
  await page.keyboard.press('Escape');
  await page.waitForURL((url) => !url.search.includes('select'));
});

test('Go to opens the typed service, even before the services have loaded', async () => {
  const page = await browser.page('live');
  let release = () => {};
  const allowed = new Promise((resolve) => (release = () => resolve(null)));
  await page.route('**/logsql/query', async (route) => {
    await allowed;
    await route.continue();
  });
  await page.keyboard.press('Control+k');
  await page.getByRole('option', { name: 'Explore' }).waitFor();
  await page.keyboard.type('checkout');
  await page.keyboard.press('Enter');
  release();
  await page.waitForURL((url) => url.searchParams.get('q') === '"resource_attr:service.name":=checkout');
});

/** @type {[string, { status: number, body?: string, headers?: Record<string, string> }, RegExp][]} */
const ERROR_STATES = [
  ['a query that needs too much', { status: 422, body: 'needs more memory than 1 GiB' }, /memory limit[\s\S]*Halve the time range/],
  ['a query that takes too long', { status: 503, body: 'took longer than 30 s' }, /timed out[\s\S]*Halve the time range/],
  ['a right that is missing', { status: 403, body: 'the user has no permission to select' }, /cannot read spans/],
  ['storage that cannot be reached', { status: 502, body: 's3:10491 cannot be reached' }, /s3:10491[\s\S]*Show partial results/],
  ['a server that is busy', { status: 429, body: 'too many', headers: { 'Retry-After': '9' } }, /Retrying in 9 s/],
];

test('each error state explains itself, offers an action and does not affect other panels', async () => {
  for (const [name, response, expected] of ERROR_STATES) {
    const page = await browser.page('live', { mayFail: true });
    await page.route('**/logsql/traces?*', (route) => route.fulfill({ contentType: 'text/plain', ...response }));
    await page.getByRole('link', { name: 'Explore', exact: true }).click();
    await page
      .locator('.view')
      .filter({ hasText: expected })
      .waitFor()
      .catch((error) => assert.fail(`${name}: ${error}`));
    await page.locator('.chart.durations').waitFor();
    await page.close();
  }
});

test('a partial response shows a warning above the numbers', async () => {
  const page = await browser.page('live');
  await page.route('**/logsql/query', async (route) => {
    const response = await route.fetch();
    await route.fulfill({ response, headers: { ...response.headers(), 'x-partial-response': 'true' } });
  });
  await page.getByRole('link', { name: 'Services', exact: true }).click();
  await page.getByText('numbers may be too low').first().waitFor();
});

test('the estimate note stays as long as estimated numbers are shown', async () => {
  const page = await browser.page('live');
  await page.route('**/logsql/query', async (route) => {
    const response = await route.fetch();
    await route.fulfill({
      response,
      headers: { ...response.headers(), 'x-estimated-response': 'true', 'x-sampling-warning': 'a rate is not applied' },
    });
  });
  const note = page.getByText(/Numbers are estimated.*Counts may differ from the real traffic\. A rate is not applied/);
  await page.getByRole('link', { name: 'Services', exact: true }).click();
  await note.waitFor();
  await page.unrouteAll({ behavior: 'wait' });
  await page.goBack();
  await note.waitFor({ state: 'hidden' });
});

test('an empty result names the responsible filter, and a syntax error shows its position', async () => {
  const page = await browser.page('?q=name:=PlaceOrder%20kind:=consumer', { mayFail: true });
  await page
    .getByRole('button', { name: /^Without/ })
    .first()
    .click();
  await page.locator('.traces tbody tr').first().waitFor();
  await page.goto(new URL('/ui/?q=foo:%3E', page.url()).href);
  await page.getByRole('alert').filter({ hasText: 'line 1, column 6' }).waitFor();
  await page.getByRole('button', { name: /^Remove/ }).click();
  await page.locator('.traces tbody tr').first().waitFor();
});

test('a mistyped query offers its correction', async () => {
  const page = await browser.page('?q=service%20=%20checkout%20duration%3E1ms', { mayFail: true });
  await page.getByRole('button', { name: 'Search for "resource_attr:service.name":=checkout duration:>1ms' }).click();
  await page.locator('.traces tbody tr').first().waitFor();
});

test('the filter input accepts the field names of other tools', async () => {
  const page = await browser.page('');
  const field = page.getByRole('combobox', { name: /^Filter by/ });
  for (const [typed, query] of [
    ['operationName:=PlaceOrder', 'name:=PlaceOrder'],
    ['resource.host.unknown = a', 'name:=PlaceOrder "resource_attr:host.unknown":=a'],
  ]) {
    await field.fill(typed ?? '');
    await field.press('Enter');
    await page.waitForURL((url) => url.searchParams.get('q') === query);
  }
});

test('Live shows spans as they arrive, and pauses while a row is hovered', async () => {
  const page = await browser.page('live?q=name:=%22made%20for%20live%22');
  await page.locator('.live-head').waitFor();
  const send = (/** @type {number} */ number) =>
    page.evaluate(async (/** @type {number} */ number) => {
      const now = BigInt(Date.now()) * 1_000_000n;
      const span = {
        traceId: String(number).padStart(32, 'a'),
        spanId: String(number).padStart(16, 'b'),
        name: 'made for live',
        kind: 2,
        startTimeUnixNano: String(now),
        endTimeUnixNano: String(now + 5_000_000n),
      };
      await fetch('/v1/traces', {
        method: 'POST',
        headers: { 'Content-Type': 'application/json' },
        body: JSON.stringify({ resourceSpans: [{ scopeSpans: [{ spans: [span] }] }] }),
      });
    }, number);
  const rows = page.locator('.live tbody tr');
  await send(1);
  await rows.first().waitFor();
  await rows.first().hover();
  await send(2);
  await page.getByText(/Paused: 1 waiting/).waitFor();
  assert.equal(await rows.count(), 1);
  await page.mouse.move(2, 2);
  await rows.nth(1).waitFor();
});

test('a file dropped on any page opens as a trace', async () => {
  const page = await browser.page('services');
  await page.getByRole('heading', { name: 'Services' }).waitFor();
  const forms = { jaeger: `jaeger/api/traces/${PLANTED.failing}`, otlp: `jaeger/api/v3/traces/${PLANTED.failing}` };
  for (const [name, call] of Object.entries(forms)) {
    const body = await (await fetch(`${server}/select/${call}`)).json();
    await dropFile(page, `${name}.json`, JSON.stringify(body.result ?? body));
    await page.waitForURL(new RegExp(`trace/file.*${name}`));
    await page.getByText('POST payment-gateway').first().waitFor();
  }
});
