// The screenshot in the README. `VT_README_PICTURE=1` regenerates it.

import assert from 'node:assert/strict';
import { stat, writeFile } from 'node:fs/promises';
import { after, before, test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { openBrowser } from './support/browser.js';
import { PLANTED } from './support/corpus.js';

const PICTURE = fileURLToPath(new URL('../../docs/trace.png', import.meta.url));
const MAX_BYTES = 200_000;

/** @type {Awaited<ReturnType<typeof openBrowser>>} */
let browser;
before(async () => void (browser = await openBrowser()));
after(() => browser.close());

test('the README screenshot shows the trace page', async () => {
  const page = await browser.page(`trace/${PLANTED.slow}`, { width: 1280 });
  await page.setViewportSize({ width: 1280, height: 600 });
  await page.getByRole('region', { name: 'Anomalies' }).getByText('usually').first().click();
  await page.getByText('db.query.text').waitFor();
  const picture = await page.screenshot({ animations: 'disabled', caret: 'initial' });
  if (process.env['VT_README_PICTURE']) await writeFile(PICTURE, picture);
  const { size } = await stat(PICTURE);
  assert.ok(size < MAX_BYTES && picture.length < MAX_BYTES, `${size} and ${picture.length} bytes`);
});
