// Runs the browser tests, all on one server: `node support/run.js [FILE…]`, by default all *.test.js.
//
// VT_BIN_DIR        folder with the vtsingle binary
// VT_UI_URL         URL of a running server with the corpus, such as http://127.0.0.1:10428, to use instead of starting one
// VT_UI_CORPUS      number of spans in the corpus
// VT_UI_SEED        seed of the corpus: changes the faults and their rates
// VT_UI_TIMES       also fail if a page is too slow; for a release build on an idle machine
// VT_UI_SCREENSHOTS folder for screenshots of all pages; without it, none are taken

import { spawn } from 'node:child_process';
import { readdir, stat } from 'node:fs/promises';
import { availableParallelism } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { chromium } from 'playwright-core';
import { LAUNCH_OPTIONS } from './browser.js';
import { startWithCorpus } from './server.js';

const here = fileURLToPath(new URL('..', import.meta.url));
const requestedFiles = process.argv.slice(2);
const files = requestedFiles.length ? requestedFiles : await allTestFiles();

/** Slow files start first: the accessibility tests, then the others by descending size. */
async function allTestFiles() {
  const names = (await readdir(here)).filter((name) => name.endsWith('.test.js')).map((name) => join(here, name));
  const sizes = new Map(await Promise.all(names.map(async (name) => /** @type {const} */ ([name, (await stat(name)).size]))));
  sizes.set(join(here, 'accessibility.test.js'), Infinity);
  return names.sort((a, b) => (sizes.get(b) ?? 0) - (sizes.get(a) ?? 0));
}

const externalUrl = process.env['VT_UI_URL'];
const [server, browser] = await Promise.all([
  externalUrl ? { url: externalUrl, stop: async () => {} } : startWithCorpus(),
  chromium.launchServer(LAUNCH_OPTIONS),
]);
const env = { ...process.env, VT_UI_URL: server.url, VT_UI_BROWSER: browser.wsEndpoint() };
// Parallel pages would distort timings. Otherwise run one more file than there are cores, because tests also wait for timers.
const concurrency = process.env['VT_UI_TIMES'] ? 1 : availableParallelism() + 1;
const reporters = ['spec', new URL('skip_reporter.js', import.meta.url).href];
const reporting = reporters.flatMap((reporter) => [`--test-reporter=${reporter}`, '--test-reporter-destination=stdout']);
const flags = ['--test', `--test-concurrency=${concurrency}`, ...reporting];
const tests = spawn(process.execPath, [...flags, ...files], { env, stdio: 'inherit' });
const status = await new Promise((resolve) => tests.on('exit', (code) => resolve(code ?? 1)));
await Promise.all([server.stop(), browser.close()]);
process.exit(status);
