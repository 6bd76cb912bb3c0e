// The screenshots in the README and the manual. `make screenshots` regenerates them.

import assert from 'node:assert/strict';
import { stat } from 'node:fs/promises';
import { after, before, test } from 'node:test';
import { openBrowser, server } from './support/browser.js';
import { SCREENSHOTS, capture, screenshotFile } from './support/screenshots.js';

const MAX_BYTES = 200_000;

/** @type {Awaited<ReturnType<typeof openBrowser>>} */
let browser;
before(async () => void (browser = await openBrowser()));
after(() => browser.close());

for (const screenshot of SCREENSHOTS) {
  test(`${screenshot.name}.png can be regenerated, and is small`, async () => {
    const picture = await capture(browser, server, screenshot);
    const { size } = await stat(screenshotFile(screenshot));
    assert.ok(size < MAX_BYTES && picture.length < MAX_BYTES, `${size} and ${picture.length} bytes`);
  });
}
