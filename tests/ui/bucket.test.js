// If an object is missing from object storage, no page claims that there are no traces, and Status names the cause.

import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { mkdir, mkdtemp, readdir, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { openBrowser } from './support/browser.js';
import { send } from './support/otlp.js';
import { startServer } from './support/server.js';

const DAY = 86_400_000;
const TRACE = 'a'.repeat(32);

/** @type {Awaited<ReturnType<typeof openBrowser>>} */
let browser;
/** @type {Awaited<ReturnType<typeof startServer>>} */
let server;
let folder = '';

before(async () => {
  folder = await mkdtemp(join(tmpdir(), 'ui-bucket-'));
  const data = join(folder, 'data');
  const bucket = join(folder, 'bucket');
  await mkdir(bucket);
  // The spans must be stored before their partitions become read-only. The newest moved partition stays on the disk.
  const first = await startServer([], data);
  const span = { id: 'b'.repeat(16), service: 'shop', name: 'pay', kind: 2, duration: 1 };
  await send(first.url, [
    // The local index would hold all of a smaller trace.
    ...Array.from({ length: 500 }, () => ({ ...span, id: randomBytes(8).toString('hex'), trace: TRACE, start: Date.now() - 5 * DAY })),
    { ...span, trace: 'c'.repeat(32), start: Date.now() - 4 * DAY },
  ]);
  await first.stop();
  [browser, server] = await Promise.all([
    openBrowser(),
    startServer([`--bucket.url=file://${bucket}`, '--bucket.after=2d', '--bucket.localCopyPeriod=0s'], data),
  ]);
  const deadline = Date.now() + 120_000;
  while (!(await (await fetch(`${server.url}/cluster/bucket`)).text()).includes('"on_disks":false')) {
    assert.ok(Date.now() < deadline, 'no partition has left the disk');
    await new Promise((resolve) => setTimeout(resolve, 100));
  }
  const objects = (await readdir(bucket, { recursive: true })).filter((name) => name.endsWith('.spans')).sort();
  await rm(join(bucket, objects[0] ?? 'none'));
});
after(async () => {
  await browser.close(server);
  await rm(folder, { recursive: true, force: true });
});

test('a trace in a missing object is not reported as not found, and Status names the object', async () => {
  const page = await browser.page(`${server.url}/ui/trace/${TRACE}`, { mayFail: true });
  await page.getByText(/the bucket has no object/).waitFor();
  await page.getByRole('button', { name: 'Show partial results' }).click();
  await page.getByText('Part of the data could not be read').waitFor();
  await page.getByText(/^The bucket has no object.*may be missing spans/).waitFor();
  await page.goto(`${server.url}/ui/status`);
  await page.locator('.warnings', { hasText: 'the bucket has no object' }).waitFor({ timeout: 30_000 });
});
