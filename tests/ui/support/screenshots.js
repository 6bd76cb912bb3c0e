// The screenshots in the README and the manual. `make screenshots` runs this file, which regenerates them from the test corpus.
//
// VT_BIN_DIR  folder with the vtsingle binary

import { writeFile } from 'node:fs/promises';
import { fileURLToPath, pathToFileURL } from 'node:url';
import { openBrowser, waitUntilStable } from './browser.js';
import { PLANTED } from './corpus.js';
import { startWithCorpus } from './server.js';

/**
 * @typedef {object} Screenshot
 * @property {string} name File name without the extension
 * @property {string} path Relative to `/ui/`
 * @property {number} height In pixels
 * @property {(page: import('playwright-core').Page) => Promise<void>} prepare Waits for the content that the picture must show
 */

/** In a narrower window, the trace page truncates its header. */
const WIDTH = 1520;

/** @type {Screenshot[]} */
export const SCREENSHOTS = [
  {
    name: 'trace',
    path: `trace/${PLANTED.slow}`,
    height: 600,
    async prepare(page) {
      await page.getByRole('region', { name: 'Anomalies' }).getByText('usually').first().click();
      await page.getByText('db.query.text').waitFor();
    },
  },
  {
    name: 'explore',
    path: '?range=1h',
    height: 688,
    prepare: (page) => page.getByRole('region', { name: 'Anomalies' }).getByText(PLANTED.slowDatabase).first().waitFor(),
  },
  {
    name: 'differences',
    path: `?q=${encodeURIComponent('name:="POST /orders"')}&tab=differs&select=failed`,
    height: 580,
    prepare: (page) => page.locator('.elsewhere tbody tr', { hasText: 'service.version' }).first().waitFor(),
  },
  {
    name: 'services',
    path: 'services',
    height: 310,
    prepare: (page) => page.locator('.measured tbody tr').first().waitFor(),
  },
  {
    name: 'map',
    path: 'map',
    height: 630,
    prepare: (page) => page.locator('.map .node').first().waitFor(),
  },
];

/** The path of a screenshot in the manual. @param {Screenshot} screenshot */
export const screenshotFile = ({ name }) => fileURLToPath(new URL(`../../../docs/images/${name}.png`, import.meta.url));

/**
 * Opens the page of a screenshot, and returns it as PNG.
 * @param {Awaited<ReturnType<typeof openBrowser>>} browser
 * @param {string} serverUrl A server with the corpus
 * @param {Screenshot} screenshot
 */
export async function capture(browser, serverUrl, { path, height, prepare }) {
  const page = await browser.page(`${serverUrl}/ui/${path}`, { context: { viewport: { width: WIDTH, height } } });
  await prepare(page);
  await waitUntilStable(page);
  const picture = await page.screenshot({ animations: 'disabled', caret: 'initial' });
  await page.close();
  return picture;
}

/** @param {string} serverUrl */
async function regenerate(serverUrl) {
  const browser = await openBrowser();
  try {
    for (const screenshot of SCREENSHOTS) {
      const file = screenshotFile(screenshot);
      await writeFile(file, await capture(browser, serverUrl, screenshot));
      console.log(file);
    }
  } finally {
    await browser.close();
  }
}

if (import.meta.url === pathToFileURL(process.argv[1] ?? '').href) {
  // That trace's service names are HTML, which would look like a bug on the map.
  const server = await startWithCorpus([PLANTED.markup]);
  try {
    await regenerate(server.url);
  } finally {
    await server.stop();
  }
}
