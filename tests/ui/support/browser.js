// Helpers that open and check pages in headless Chromium.
//
//   const browser = await openBrowser();          // once per file; in an `after`: await browser.close()
//   const page = await browser.page('services');  // /ui/services in a fresh context
//   await page.getByRole('link', { name: 'Explore' }).click();
//   await browser.look(page, 'services');         // checks themes, widths and accessibility, and saves screenshots
//
// A page that logs an error, throws one, or violates its Content-Security-Policy fails its test when the browser is closed.

import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import { mkdir, readFile } from 'node:fs/promises';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { chromium } from 'playwright-core';

/** @typedef {import('playwright-core').Page} Page */
/** @typedef {import('playwright-core').BrowserContextOptions} Options */
/**
 * @typedef {{ width?: number, theme?: 'light' | 'dark', mayFail?: boolean, clock?: boolean, context?: Options }} PageOptions
 *   `mayFail`: requests of the page may be rejected. `clock`: the test can control the time with `page.clock`
 */

/** Timeout for awaited conditions. Only a slow machine with a debug build needs this long. */
const WAIT_TIMEOUT_MS = 60_000;

/** The headless shell. Full Chromium builds windows and toolbars for every page of a test, even in headless mode. */
const SHELL = '/usr/bin/chromium-headless-shell';

/** Chromium launch options. */
export const LAUNCH_OPTIONS = {
  executablePath: process.env['CHROMIUM'] ?? (existsSync(SHELL) ? SHELL : '/usr/bin/chromium'),
  args: ['--disable-gpu'],
};

/** URL of the server, without a trailing slash. */
export const server = process.env['VT_UI_URL'] ?? 'http://127.0.0.1:10428';

/**
 * The path of a trace with its root selected, which is the fallback for an unknown span. Without a span, the selection would move to the
 * first anomaly as soon as that has loaded.
 * @param {string | undefined} traceId
 */
export const pathAtRoot = (traceId) => `trace/${traceId}?span=none`;

/** Connects to the browser that all test files share, or launches a new one. */
export async function openBrowser() {
  const shared = process.env['VT_UI_BROWSER'];
  const chromiumBrowser = await (shared ? chromium.connect(shared) : chromium.launch(LAUNCH_OPTIONS));
  /** @type {{ page: Page, faults: string[] }[]} */
  const opened = [];

  return {
    /**
     * Opens a page in a fresh browser context.
     * @param {string} [path] Relative to `/ui/`, or a full URL
     * @param {PageOptions} [wanted]
     * @returns {Promise<Page>} Once it is loaded
     */
    async page(path = '', { width = 1440, theme = 'light', mayFail = false, clock = false, context = {} } = {}) {
      const browserContext = await chromiumBrowser.newContext({
        viewport: { width, height: 900 },
        colorScheme: theme,
        locale: 'en-GB',
        timezoneId: 'Europe/Berlin',
        ...context,
      });
      browserContext.setDefaultTimeout(WAIT_TIMEOUT_MS);
      const page = await browserContext.newPage();
      /** @type {string[]} */
      const faults = [];
      page.on('pageerror', (error) => faults.push(String(error.stack ?? error)));
      page.on('console', (message) => {
        const isFailedRequest = message.text().startsWith('Failed to load resource');
        if (message.type() === 'error' && !(mayFail && isFailedRequest)) faults.push(`${message.text()} (${message.location().url})`);
      });
      opened.push({ page, faults });
      // Installed before the page loads, because the fake clock cannot cancel timers that the real one has started.
      if (clock) await page.clock.install();
      await page.goto(path.startsWith('http') ? path : `${server}/ui/${path}`);
      return page;
    },

    picture: saveScreenshot,

    /**
     * Checks a page in both themes, in a small window and on a phone. Fails on axe violations, unnamed controls and horizontal overflow.
     * @param {Page} page
     * @param {string} name Name of the screenshots
     */
    async look(page, name) {
      await assertAccessible(page);
      await saveScreenshot(page, name);
      await page.emulateMedia({ colorScheme: 'dark' });
      await assertAccessible(page, COLOR_RULES);
      await saveScreenshot(page, `${name}-dark`);
      await page.emulateMedia({ colorScheme: 'light' });
      assert.deepEqual(await unnamedControls(page), [], page.url());
      for (const width of [1000, 390]) {
        await page.setViewportSize({ width, height: 900 });
        await waitForIdle(page);
        await saveScreenshot(page, `${name}-${width}`);
        const overflow = await page.evaluate(() => document.documentElement.scrollWidth - document.documentElement.clientWidth);
        assert.ok(overflow <= 0, `${overflow} px of ${page.url()} stand out at ${width} px`);
      }
    },

    /**
     * Closes the browser. Fails if a page had errors.
     * @param {import('./server.js').Server[]} servers Stopped afterward, because a page that loses its server logs errors
     */
    async close(...servers) {
      await chromiumBrowser.close();
      await Promise.all(servers.map((server) => server.stop()));
      const faults = opened.flatMap(({ faults }) => faults);
      assert.deepEqual(faults, [], 'errors in pages');
    },
  };
}

/**
 * Saves a screenshot for manual review.
 * @param {Page} page
 * @param {string} name
 */
async function saveScreenshot(page, name) {
  const folder = process.env['VT_UI_SCREENSHOTS'];
  if (!folder) return;
  await mkdir(folder, { recursive: true });
  await page.screenshot({ path: join(folder, `${name}.png`), animations: 'disabled', caret: 'initial' });
}

/** Waits until loading and animations have finished and a resize has been handled. @param {Page} page */
async function waitForIdle(page) {
  await page.waitForFunction(() => {
    // The page may stay busy behind a dialog.
    const isLoaded = document.querySelector('dialog[open], [role="dialog"]') || !document.querySelector('[aria-busy="true"]');
    return isLoaded && document.getAnimations().every((animation) => animation.playState !== 'running');
  });
  await page.evaluate(() => new Promise((resolve) => requestAnimationFrame(() => requestAnimationFrame(resolve))));
}

/** Waits until the DOM stops changing and no panel is loading. @param {Page} page */
export async function waitUntilStable(page) {
  const changes = () =>
    page.evaluate(
      () =>
        new Promise((resolve) => {
          let seen = 0;
          const observer = new MutationObserver((list) => (seen += list.length));
          observer.observe(document.body, { subtree: true, childList: true, attributes: true });
          setTimeout(() => {
            observer.disconnect();
            resolve(seen + document.querySelectorAll('[aria-busy="true"]').length);
          }, 500);
        }),
    );
  for (let tries = 0; tries < 120; tries++) if ((await changes()) === 0) return;
  assert.fail('the page does not come to rest');
}

/**
 * Delays matching requests of a page.
 * @param {Page} page
 * @param {string | RegExp | ((url: URL) => boolean)} url
 * @param {string} [text] Only requests that contain this string
 * @returns {Promise<() => void>} Releases the requests
 */
export async function hold(page, url, text = '') {
  let release = () => {};
  const released = new Promise((resolve) => (release = () => resolve(null)));
  await page.route(url, async (route) => {
    if (!text || route.request().postData()?.includes(text)) await released;
    await route.fallback();
  });
  return release;
}

/** The menu has "Sign out" only if the user was known when it was opened. @param {Page} page */
export async function openUserMenu(page) {
  for (const deadline = Date.now() + WAIT_TIMEOUT_MS; ; await page.keyboard.press('Escape')) {
    await page.getByRole('button', { name: 'Menu' }).click();
    await page.getByText('Keyboard shortcuts').waitFor();
    if (await page.getByText('Sign out').count()) return;
    assert.ok(Date.now() < deadline, 'the web UI shows no user');
  }
}

/**
 * Drops a file on a page.
 * @param {Page} page @param {string} name @param {string} text
 */
export async function dropFile(page, name, text) {
  const isHandled = await page.evaluate(async ([name, text]) => {
    const dataTransfer = new DataTransfer();
    dataTransfer.items.add(new File([text], name, { type: 'application/json' }));
    // The drop handler is loaded after the page.
    for (let tries = 0; tries < 600; tries++) {
      if (!document.body.dispatchEvent(new DragEvent('drop', { dataTransfer, bubbles: true, cancelable: true }))) return true;
      await new Promise((resolve) => setTimeout(resolve, 100));
    }
    return false;
  }, /** @type {const} */ ([name, text]));
  assert.ok(isHandled, 'the web UI ignored the dropped files');
}

/**
 * Asserts that a page copies the expected text. All pages share one clipboard, so it retries if another test overwrote it.
 * @param {Page} page
 * @param {RegExp} expected
 * @param {() => Promise<unknown>} copy Triggers the copy
 */
export async function assertCopies(page, expected, copy) {
  let text = '';
  for (let tries = 0; tries < 3 && !expected.test(text); tries++) {
    // Wait until the toast of the previous attempt is gone.
    await page.locator('.said').waitFor({ state: 'detached' });
    await copy();
    await page.context().grantPermissions(['clipboard-read', 'clipboard-write']);
    text = await page.evaluate(() => navigator.clipboard.readText());
  }
  assert.match(text, expected);
}

const CONTROLS =
  /^(button|link|textbox|searchbox|combobox|listbox|option|checkbox|radio|switch|slider|spinbutton|tab|menuitem\w*|tree|treeitem|treegrid|grid|dialog|image|DisclosureTriangle)$/;

/** The HTML of controls whose accessible name has no letter or digit. @param {Page} page */
export async function unnamedControls(page) {
  const session = await page.context().newCDPSession(page);
  const { nodes } = await session.send('Accessibility.getFullAXTree');
  const controls = nodes.filter((node) => !node.ignored && CONTROLS.test(String(node.role?.value)));
  assert.ok(controls.length > 0, `no controls at ${page.url()}`);
  const found = controls.filter((node) => !/[\p{L}\p{N}]/u.test(String(node.name?.value ?? '')));
  const html = found.map((node) => session.send('DOM.getOuterHTML', { backendNodeId: node.backendDOMNodeId ?? 0 }));
  return (await Promise.all(html)).map(({ outerHTML }) => outerHTML.slice(0, 200));
}

const AXE = await readFile(createRequire(import.meta.url).resolve('axe-core/axe.min.js'), 'utf8');
/** WCAG 2.2 AA. */
const ALL_RULES = { type: 'tag', values: ['wcag2a', 'wcag2aa', 'wcag21a', 'wcag21aa', 'wcag22aa'] };
/** The rules whose results depend on the theme. */
const COLOR_RULES = { type: 'rule', values: ['color-contrast'] };

/**
 * Fails on axe violations.
 * @param {Page} page
 * @param {{ type: string, values: string[] }} [rules]
 */
export async function assertAccessible(page, rules = ALL_RULES) {
  // Injected through the debugger protocol, which the content security policy does not restrict.
  if (!(await page.evaluate(() => 'axe' in window))) await page.evaluate(AXE);
  const runAxe = () =>
    page.evaluate(async (runOnly) => {
      const { axe } = /** @type {any} */ (window);
      let wasGrey = document.querySelector('[aria-busy="true"]') !== null;
      const observer = new MutationObserver(() => (wasGrey = true));
      observer.observe(document.body, { subtree: true, attributeFilter: ['aria-busy'] });
      const { violations } = await axe.run(document, { runOnly, resultTypes: ['violations'] });
      observer.disconnect();
      const found = violations.map((/** @type {any} */ rule) => ({
        rule: rule.id,
        impact: rule.impact,
        help: rule.help,
        where: rule.nodes.slice(0, 5).map((/** @type {any} */ node) => `${node.target} ${node.failureSummary}`),
      }));
      return { found, wasGrey };
    }, rules);
  await waitForIdle(page);
  let { found, wasGrey } = await runAxe();
  // A loading panel is grayed out and has too little contrast, so check again.
  for (let tries = 0; tries < 5 && wasGrey && found.length > 0; tries++) {
    await waitForIdle(page);
    ({ found, wasGrey } = await runAxe());
  }
  assert.deepEqual(found, [], `findings of axe at ${page.url()}`);
}

/**
 * Measures an action in milliseconds.
 * @param {() => Promise<unknown>} work
 */
export async function measureMs(work) {
  const startTime = performance.now();
  await work();
  return performance.now() - startTime;
}
