// Find in a stored trace and in a dropped file, and what the tabs and the details claim about a trace.

import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { after, before, test } from 'node:test';
import { dropFile, openBrowser, pathAtRoot, server } from './support/browser.js';
import { request, send } from './support/otlp.js';
import { Random } from './support/random.js';

/** @typedef {import('playwright-core').Page} Page */
/** @typedef {import('./support/otlp.js').Span} Span */

/** @type {Awaited<ReturnType<typeof openBrowser>>} */
let browser;
before(async () => void (browser = await openBrowser()));
after(() => browser.close());

/** @param {Page} page */
const findField = (page) => page.getByRole('textbox', { name: 'Find in this trace' });
/** @param {Page} page @param {string | RegExp} text */
const expectStatus = (page, text) => page.locator('.find').getByText(text, { exact: true }).waitFor();
/** @param {Page} page */
const details = (page) => page.getByRole('complementary', { name: 'Details' });
/** @param {Page} page @param {string} name */
const openTab = (page, name) => page.getByRole('navigation', { name: 'Trace views' }).getByRole('link', { name }).click();

/**
 * Waits until so many marks stand out below the root of the flame graph. Spans that do not match are translucent.
 * @param {Page} page @param {{ failed: number, other: number }} expected
 */
const expectFlameMarks = (page, expected) =>
  page.waitForFunction(({ failed, other }) => {
    const canvas = /** @type {HTMLCanvasElement} */ (document.querySelector('.flame canvas'));
    const probe = document.body.appendChild(document.createElement('i'));
    probe.style.color = 'var(--failed)';
    const sample = /** @type {CanvasRenderingContext2D} */ (document.createElement('canvas').getContext('2d'));
    sample.fillStyle = getComputedStyle(probe).color;
    probe.remove();
    sample.fillRect(0, 0, 1, 1);
    const pixels = (/** @type {ImageData | undefined} */ image) => [...new Uint32Array(image?.data.buffer ?? new ArrayBuffer(0))];
    const [failedColor] = pixels(sample.getImageData(0, 0, 1, 1));
    const context = canvas.getContext('2d');
    const [ruler, secondLane] = [0, 54].map((top) => pixels(context?.getImageData(0, top * devicePixelRatio, canvas.width, 1)));
    const opaque = secondLane?.map((color, x) => (color >>> 24 === 255 && !ruler?.[x] ? color : 0)) ?? [];
    // A line of the ruler may divide a mark.
    const marks = opaque.filter((color, x) => color && !opaque[x - 1] && !opaque[x - 2]);
    return marks.filter((color) => color === failedColor).length === failed && marks.length === failed + other;
  }, expected);

const SEED = 7;
/** Each `@@` becomes a random word. */
const AWKWARD_TEXTS = [
  'List<String> cannot be cast to @@',
  'expected status=200, got @@',
  'db:5432 unreachable @@',
  `"@@" isn't 'quoted'`,
  String.raw`C:\new\@@.txt`,
  '(@@) [a|b] $1^ 100% +',
  'Größe 日本語 @@',
  '@@@example.com',
  'SELECT * FROM @@ WHERE id = ?',
  'this or not @@ # and | that',
  'https://shop.example/a?b=@@&c=2',
  '@@-4e1f-11ef-9a3c-0242ac120002',
  'KeyError: @@',
];

/** A root and its children, which share some of their values. @param {Random} random @param {string} trace @returns {Span[]} */
function awkwardTrace(random, trace) {
  const texts = Array.from({ length: 40 }, (_, index) => AWKWARD_TEXTS[index % AWKWARD_TEXTS.length]?.replace('@@', random.hex(8)) ?? '');
  const text = () => random.pick(texts);
  const [root, start] = [random.hex(16), Date.now() - 600_000];
  const children = Array.from({ length: 12 }, (_, index) => ({
    ...{ trace, id: random.hex(16), parent: root, service: 'awkward', kind: 1, start: start + index, duration: 5 },
    name: text(),
    failure: text(),
    attributes: { detail: text() },
    resource: { 'host.name': text() },
    events: [{ name: text(), attributes: { 'exception.type': text() } }],
    links: [{ trace: random.hex(32), span: random.hex(16), attributes: { reason: text() } }],
  }));
  return [{ trace, id: root, service: 'awkward', name: 'root', kind: 2, start, duration: 20 }, ...children];
}

/** One value from each level of a span. @param {Span} span */
function valuesOf({ id, name, failure, attributes, resource, events: [event] = [], links: [link] = [] }) {
  const levels = [attributes, resource, event?.attributes, link?.attributes];
  return [id, name, failure, event?.name, link?.trace, link?.span, ...levels.flatMap((level) => Object.values(level ?? {}))].map(String);
}

test('values from all levels are found as they are typed, in a stored trace and in a dropped file', async () => {
  const random = new Random(SEED);
  const [stored, dropped] = [0, 1].map(() => awkwardTrace(random, randomBytes(16).toString('hex')));
  assert.ok(stored && dropped);
  await send(server, stored);
  const page = await browser.page(pathAtRoot(stored[0]?.trace ?? ''));
  /** @param {Span[]} spans */
  const findEachLevel = async ([, ...children]) => {
    for (const level of valuesOf(random.pick(children)).keys()) {
      const value = valuesOf(random.pick(children))[level] ?? '';
      const expected = children.filter((span) => valuesOf(span).includes(value)).map((span) => span.id);
      await findField(page).fill(value);
      // The first step is taken before the result arrives.
      for (const _ of expected) {
        const previous = expected.length > 1 ? await details(page).getByTitle('Copy').textContent() : null;
        await page.keyboard.press('Enter');
        await expectStatus(page, new RegExp(`^\\d+ of ${expected.length}$`));
        const selectedId = await details(page).getByTitle('Copy').textContent();
        assert.ok(expected.includes(selectedId ?? '') && selectedId !== previous, `${value} selected ${selectedId}`);
      }
    }
  };
  await findEachLevel(stored);
  await details(page)
    .getByRole('button', { name: /^reason / })
    .waitFor();
  await dropFile(page, 'awkward.json', request(dropped));
  await page.getByText('from the file awkward.json').waitFor();
  await findEachLevel(dropped);
  await details(page)
    .getByRole('button', { name: /^reason / })
    .waitFor();
});

test('a text that is too long for a URL is found, in a stored trace and in a dropped file', async () => {
  const stackTrace = 'at "shop/Cart.load(Cart.java:12)" '.repeat(200).trim();
  const withStackTrace = () =>
    awkwardTrace(new Random(SEED), randomBytes(16).toString('hex')).map((span, index) =>
      index === 1 || index === 2 ? { ...span, attributes: { stack: stackTrace } } : span,
    );
  const stored = withStackTrace();
  await send(server, stored);
  const page = await browser.page(pathAtRoot(stored[0]?.trace ?? ''));
  // The default limit of nginx.
  await page.route(
    (url) => url.href.length > 8192,
    (route) => route.fulfill({ status: 414 }),
  );
  await findField(page).fill(stackTrace);
  await expectStatus(page, '2 found');
  await dropFile(page, 'stack.json', request(withStackTrace().filter((_, index) => index !== 1)));
  await page.getByText('from the file stack.json').waitFor();
  await findField(page).fill(stackTrace);
  await expectStatus(page, '1 found');
});

test('the labels of a zoomed axis differ', async () => {
  const spans = awkwardTrace(new Random(SEED), randomBytes(16).toString('hex'));
  await send(server, spans);
  const page = await browser.page(`trace/${spans[0]?.trace}?zoom=12ms..12.01ms`);
  const axis = page.getByRole('columnheader', { name: 'Time', exact: true });
  await axis
    .getByText(/^12\.00[1-9] ms$/)
    .first()
    .waitFor();
  const labels = await axis.locator('span').allTextContents();
  assert.deepEqual(labels, [...new Set(labels)]);
});

test('without a response, Find claims nothing and the details of another span disappear', async () => {
  const spans = awkwardTrace(new Random(SEED), randomBytes(16).toString('hex'));
  await send(server, spans);
  const page = await browser.page(`trace/${spans[0]?.trace}?span=${spans[1]?.id}`, { mayFail: true });
  await details(page).getByRole('heading', { name: 'Links' }).waitFor();
  await findField(page).fill('nowhere');
  await expectStatus(page, 'no matches');

  await page.route('**/ui/find?*', () => {});
  await findField(page).fill('root');
  await expectStatus(page, 'searching …');
  await page.route('**/ui/find?*', (route) => route.fulfill({ json: { spans: [] }, headers: { 'X-Partial-Response': 'true' } }));
  await findField(page).fill('roo');
  await expectStatus(page, '0 found, some spans were not searched');
  await page.route(/ui\/(find|spans)\?/, (route) => route.abort());
  await findField(page).fill('ro');
  await expectStatus(page, 'The server cannot be reached');

  await page.getByRole('row', { name: /^awkward, root/ }).click();
  await details(page).getByText('No connection to the server').waitFor();
  assert.equal(await details(page).getByRole('heading', { name: 'Links' }).count(), 0);
});

test('a file of 20,000 spans has all its events, and filters apply to every tab', async () => {
  const [traceID, startTime] = ['a'.repeat(32), 1.7e15];
  const id = (/** @type {number} */ index) => (index + 1).toString(16).padStart(16, '0');
  const tag = (/** @type {string} */ key, /** @type {string} */ value) => ({ key, type: 'string', value });
  const spans = Array.from({ length: 20_000 }, (_, index) => {
    const hasFailed = index > 0 && index % 3000 === 0;
    const fields = [tag('event', 'exception'), tag('exception.type', 'UniqueViolation')];
    return {
      ...{ traceID, spanID: id(index), processID: 'p1', startTime: startTime + index, duration: index ? 1 : 20_000 },
      operationName: index ? 'insert' : 'import',
      references: index ? [{ refType: 'CHILD_OF', traceID, spanID: id(0) }] : [],
      tags: hasFailed ? [tag('otel.status_code', 'ERROR')] : [],
      logs: hasFailed ? [{ timestamp: startTime + index, fields }] : [],
    };
  });
  const page = await browser.page('compare');
  await dropFile(page, 'large.json', JSON.stringify({ traceID, spans, processes: { p1: { serviceName: 'shop' } } }));
  const rowCount = (/** @type {number} */ rows) => page.locator(`.timeline[aria-rowcount="${rows + 1}"]`).waitFor();
  await page.getByRole('button', { name: 'Expand all' }).click();
  // The repeated calls have a row of their own.
  await rowCount(20_001);
  await page.getByRole('button', { name: 'Collapse all' }).click();
  await rowCount(1);

  await openTab(page, 'Flame graph');
  await findField(page).fill(id(4500));
  await expectFlameMarks(page, { failed: 6, other: 1 });
  await findField(page).fill('');

  await openTab(page, 'Events');
  await page.getByText('6 events', { exact: true }).waitFor();
  await findField(page).fill('UniqueViolation');
  await expectStatus(page, /^(6 found|\d of 6)$/);
  await findField(page).fill(id(3000));
  await expectStatus(page, /^1 (found|of 1)$/);
  await page.getByRole('button', { name: 'matches', exact: true }).click();
  await page.getByText('1 event of the chosen spans').waitFor();

  await openTab(page, 'Operations');
  await page.getByRole('button', { name: 'failed', exact: true }).click();
  await page.getByRole('row', { name: /^shop insert 6 6 / }).waitFor();
  assert.equal(await page.locator('tr[data-operation]').count(), 1);
});

test('a subtree restricts the operations', async () => {
  const spans = awkwardTrace(new Random(SEED), randomBytes(16).toString('hex')).map((span, index, all) => ({
    ...span,
    name: `step ${index}`,
    ...(index === 2 && { parent: all[1]?.id ?? '' }),
  }));
  await send(server, spans);
  const page = await browser.page(`trace/${spans[0]?.trace}?span=${spans[1]?.id}`);
  await details(page).getByRole('button', { name: 'Only this subtree' }).click();
  await openTab(page, 'Operations');
  await page.locator('tr[data-operation]', { hasText: 'step 2' }).waitFor();
  assert.equal(await page.locator('tr[data-operation]').count(), 2);
});
