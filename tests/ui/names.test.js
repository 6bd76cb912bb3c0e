// Every control has a name in the accessibility tree, as the browser hands it to screen readers: on each page, and in what opens above it.

import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { open, still } from './support/browser.js';
import { PLANTED } from './support/corpus.js';

/** @typedef {import('playwright-core').Page} Page */

/** @type {Awaited<ReturnType<typeof open>>} */
let browser;
before(async () => void (browser = await open()));
after(() => browser.close());

const CONTROLS =
  /^(button|link|textbox|searchbox|combobox|listbox|option|checkbox|radio|switch|slider|spinbutton|tab|menuitem\w*|tree|treeitem|treegrid|grid|dialog|image|DisclosureTriangle)$/;

/** Each with what is there once it is drawn. */
const PAGES = /** @type {const} */ ([
  ['', '.traces tbody tr'],
  ['?q=kind:=2&off=name:=a&tab=differs&select=failed', '.view tbody tr'],
  ['?tab=errors', '.view tbody tr'],
  ['?tab=time', '.view tbody tr'],
  ['?tab=groups', '.view tbody tr'],
  [`trace/${PLANTED.failing}`, '.timeline'],
  [`compare?a=${PLANTED.slow}&b=${PLANTED.failing}`, 'main tbody tr'],
  ['services', '.measured tbody tr'],
  ['services?service=checkout', '.calls tbody tr'],
  ['map?service=checkout', '.map .node'],
  ['map?view=table', '.calls tbody tr'],
  ['live', '.live-head'],
  ['status', '.nodes tbody tr'],
]);

/** The HTML of controls whose name has no letter or digit. @param {Page} page */
async function nameless(page) {
  const session = await page.context().newCDPSession(page);
  const { nodes } = await session.send('Accessibility.getFullAXTree');
  const controls = nodes.filter((node) => !node.ignored && CONTROLS.test(String(node.role?.value)));
  assert.ok(controls.length > 0, `no controls at ${page.url()}`);
  const found = controls.filter((node) => !/[\p{L}\p{N}]/u.test(String(node.name?.value ?? '')));
  const html = found.map((node) => session.send('DOM.getOuterHTML', { backendNodeId: node.backendDOMNodeId ?? 0 }));
  return (await Promise.all(html)).map(({ outerHTML }) => outerHTML.slice(0, 200));
}

test('all controls of all pages have names', async () => {
  for (const [path, shown] of PAGES) {
    const page = await browser.page(path);
    await page.locator(shown).first().waitFor();
    await still(page);
    assert.deepEqual(await nameless(page), [], path);
    await page.close();
  }
});

test('so have those of menus and dialogs, also on a phone', async () => {
  const page = await browser.page('services', { width: 390 });
  await page.locator('.measured').waitFor();
  for (const button of await page.locator('[aria-haspopup], .goto').all()) {
    await button.click();
    await page.locator(':popover-open, dialog[open]').waitFor();
    assert.deepEqual(await nameless(page), []);
    await page.keyboard.press('Escape');
    await page.locator('[popover], dialog').waitFor({ state: 'detached' });
  }
  await page.evaluate(() => document.body.append(document.createElement('button')));
  assert.deepEqual(await nameless(page), ['<button></button>']);
});
