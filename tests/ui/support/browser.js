// Pages in a headless Chromium, as the tests use them.
//
//   const browser = await open();               // once for each file; in an `after`: await browser.close()
//   const page = await browser.page('services');  // a page of its own: /ui/services
//   await page.getByRole('link', { name: 'Explore' }).click();
//   await browser.look(page, 'services');         // as different people see it: fails with what axe finds, and keeps pictures
//
// A page that logs an error, throws one, or breaks its Content-Security-Policy fails its test when the browser is closed.

import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import { mkdir, readFile } from 'node:fs/promises';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { chromium } from 'playwright-core';

/** @typedef {import('playwright-core').Page} Page */
/** @typedef {import('playwright-core').BrowserContextOptions} Options */
/** @typedef {{ width?: number, theme?: 'light' | 'dark', mayFail?: boolean, context?: Options }} Wanted `mayFail`: calls of the page may be refused */

/** For a condition that is awaited. A slow machine with a build without optimization may need it; a faster one does not wait so long. */
const PATIENCE = 60_000;

/** Chromium without its windows and toolbars, which the whole one also makes where it shows none: anew for each page of a test. */
const SHELL = '/usr/bin/chromium-headless-shell';

/** What Chromium is started with. */
export const LAUNCH = {
  executablePath: process.env['CHROMIUM'] ?? (existsSync(SHELL) ? SHELL : '/usr/bin/chromium'),
  args: ['--disable-gpu'],
};

/** The server's address without a slash at its end. */
export const server = process.env['VT_UI_URL'] ?? 'http://127.0.0.1:10428';

/** The browser that all files share, or one of its own. */
export async function open() {
  const shared = process.env['VT_UI_BROWSER'];
  const chromiumBrowser = await (shared ? chromium.connect(shared) : chromium.launch(LAUNCH));
  /** @type {{ page: Page, faults: string[] }[]} */
  const opened = [];

  return {
    /**
     * A page in a context of its own: nothing is left of others.
     * @param {string} [path] Below `/ui/`, or a whole address
     * @param {Wanted} [wanted]
     * @returns {Promise<Page>} Once it is loaded
     */
    async page(path = '', { width = 1440, theme = 'light', mayFail = false, context = {} } = {}) {
      const own = await chromiumBrowser.newContext({
        viewport: { width, height: 900 },
        colorScheme: theme,
        locale: 'en-GB',
        timezoneId: 'Europe/Berlin',
        ...context,
      });
      own.setDefaultTimeout(PATIENCE);
      const page = await own.newPage();
      /** @type {string[]} */
      const faults = [];
      page.on('pageerror', (error) => faults.push(String(error.stack ?? error)));
      page.on('console', (message) => {
        const isRefusal = message.text().startsWith('Failed to load resource');
        if (message.type() === 'error' && !(mayFail && isRefusal)) faults.push(`${message.text()} (${message.location().url})`);
      });
      opened.push({ page, faults });
      await page.goto(path.startsWith('http') ? path : `${server}/ui/${path}`);
      return page;
    },

    picture,

    /**
     * Looks at a page in both themes, in a small window and on a phone. Fails with what axe finds, where a control has no name, and
     * where something stands out at the side.
     * @param {Page} page @param {string} name Of the pictures
     */
    async look(page, name) {
      await accessible(page);
      await picture(page, name);
      await page.emulateMedia({ colorScheme: 'dark' });
      await accessible(page, COLOURS);
      await picture(page, `${name}-dark`);
      await page.emulateMedia({ colorScheme: 'light' });
      assert.deepEqual(await nameless(page), [], page.url());
      for (const width of [1000, 390]) {
        await page.setViewportSize({ width, height: 900 });
        await rested(page);
        await picture(page, `${name}-${width}`);
        const beyond = await page.evaluate(() => document.documentElement.scrollWidth - document.documentElement.clientWidth);
        assert.ok(beyond <= 0, `${beyond} px of ${page.url()} stand out at ${width} px`);
      }
    },

    /**
     * Ends the browser. Fails if a page had errors.
     * @param {import('./server.js').Server[]} servers Stopped after it, as a page that loses its server has errors
     */
    async close(...servers) {
      await chromiumBrowser.close();
      await Promise.all(servers.map((one) => one.stop()));
      const faults = opened.flatMap(({ faults }) => faults);
      assert.deepEqual(faults, [], 'errors in pages');
    },
  };
}

/**
 * Keeps a picture of what is shown, for people.
 * @param {Page} page @param {string} name
 */
async function picture(page, name) {
  const folder = process.env['VT_UI_SCREENSHOTS'];
  if (!folder) return;
  await mkdir(folder, { recursive: true });
  await page.screenshot({ path: join(folder, `${name}.png`), animations: 'disabled', caret: 'initial' });
}

/** Once nothing is read anew or moves any more, and a new size of the window has been answered. @param {Page} page */
async function rested(page) {
  await page.waitForFunction(() => {
    // Behind a dialog the page may wait.
    const isRead = document.querySelector('dialog[open], [role="dialog"]') || !document.querySelector('[aria-busy="true"]');
    return isRead && document.getAnimations().every((of) => of.playState !== 'running');
  });
  await page.evaluate(() => new Promise((done) => requestAnimationFrame(() => requestAnimationFrame(done))));
}

/** Waits until nothing on the page changes any more, and no part of it waits for an answer. @param {Page} page */
export async function still(page) {
  const changes = () =>
    page.evaluate(
      () =>
        new Promise((done) => {
          let seen = 0;
          const observer = new MutationObserver((list) => (seen += list.length));
          observer.observe(document.body, { subtree: true, childList: true, attributes: true });
          setTimeout(() => {
            observer.disconnect();
            done(seen + document.querySelectorAll('[aria-busy="true"]').length);
          }, 500);
        }),
    );
  for (let tries = 0; tries < 120; tries++) if ((await changes()) === 0) return;
  assert.fail('the page does not come to rest');
}

/**
 * Drops a file on a page.
 * @param {Page} page @param {string} name @param {string} text
 */
export async function drop(page, name, text) {
  const isTaken = await page.evaluate(async ([name, text]) => {
    const dataTransfer = new DataTransfer();
    dataTransfer.items.add(new File([text], name, { type: 'application/json' }));
    // What takes files is loaded after the page.
    for (let tries = 0; tries < 600; tries++) {
      if (!document.body.dispatchEvent(new DragEvent('drop', { dataTransfer, bubbles: true, cancelable: true }))) return true;
      await new Promise((done) => setTimeout(done, 100));
    }
    return false;
  }, /** @type {const} */ ([name, text]));
  assert.ok(isTaken, 'the page takes no files');
}

/**
 * Fails unless a page copies what is wanted. All pages have one clipboard: where that of another test was faster, it is done again.
 * @param {Page} page @param {RegExp} wanted @param {() => Promise<unknown>} copy Until the page says that it did
 */
export async function copies(page, wanted, copy) {
  let text = '';
  for (let tries = 0; tries < 3 && !wanted.test(text); tries++) {
    // What it said the last time.
    await page.locator('.said').waitFor({ state: 'detached' });
    await copy();
    await page.context().grantPermissions(['clipboard-read', 'clipboard-write']);
    text = await page.evaluate(() => navigator.clipboard.readText());
  }
  assert.match(text, wanted);
}

const CONTROLS =
  /^(button|link|textbox|searchbox|combobox|listbox|option|checkbox|radio|switch|slider|spinbutton|tab|menuitem\w*|tree|treeitem|treegrid|grid|dialog|image|DisclosureTriangle)$/;

/** The HTML of controls whose name, as screen readers get it, has no letter or digit. @param {Page} page */
export async function nameless(page) {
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
const ALL = { type: 'tag', values: ['wcag2a', 'wcag2aa', 'wcag21a', 'wcag21aa', 'wcag22aa'] };
/** What may differ from one theme to the other. */
const COLOURS = { type: 'rule', values: ['color-contrast'] };

/**
 * Fails with what axe finds.
 * @param {Page} page @param {{ type: string, values: string[] }} [rules]
 */
export async function accessible(page, rules = ALL) {
  // By the debugger's way in, which the page's policy does not bind.
  if (!(await page.evaluate(() => 'axe' in window))) await page.evaluate(AXE);
  const look = () =>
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
  await rested(page);
  let { found, wasGrey } = await look();
  // What waits for an answer is grey meanwhile, and has less contrast than it should: that is looked at again.
  for (let tries = 0; tries < 5 && wasGrey && found.length > 0; tries++) {
    await rested(page);
    ({ found, wasGrey } = await look());
  }
  assert.deepEqual(found, [], `findings of axe at ${page.url()}`);
}

/**
 * How long it takes until something is there, in milliseconds.
 * @param {() => Promise<unknown>} work
 */
export async function time(work) {
  const began = performance.now();
  await work();
  return performance.now() - began;
}
