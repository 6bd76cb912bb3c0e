// Runs the browser tests, all on one server: `node support/run.js [FILE…]`, by default all *.test.js.
//
// VT_BIN_DIR        folder with the program vtsingle
// VT_UI_URL         an address such as http://127.0.0.1:10428 of a server that has the corpus, instead of one that is started
// VT_UI_CORPUS      number of spans in the corpus
// VT_UI_SEED        another number makes another corpus, with other causes at other rates
// VT_UI_TIMES       fails also where a page takes longer than it should: for a release build on a machine that has nothing else to do
// VT_UI_SCREENSHOTS folder for pictures of all pages; without it, none are made

import { spawn } from 'node:child_process';
import { readdir, stat } from 'node:fs/promises';
import { availableParallelism } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { chromium } from 'playwright-core';
import { LAUNCH } from './browser.js';
import { startWithCorpus } from './server.js';

const here = fileURLToPath(new URL('..', import.meta.url));
const asked = process.argv.slice(2);
const files = asked.length ? asked : await all();

/** What takes long should not be begun last: first the one that looks at every page, then the largest. */
async function all() {
  const names = (await readdir(here)).filter((name) => name.endsWith('.test.js')).map((name) => join(here, name));
  const sizes = new Map(await Promise.all(names.map(async (name) => /** @type {const} */ ([name, (await stat(name)).size]))));
  sizes.set(join(here, 'accessibility.test.js'), Infinity);
  return names.sort((a, b) => (sizes.get(b) ?? 0) - (sizes.get(a) ?? 0));
}

const given = process.env['VT_UI_URL'];
const [server, browser] = await Promise.all([
  given ? { url: given, stop: async () => {} } : startWithCorpus(),
  chromium.launchServer(LAUNCH),
]);
const env = { ...process.env, VT_UI_URL: server.url, VT_UI_BROWSER: browser.wsEndpoint() };
// Pages beside each other would make times meaningless. Else one more than there are cores, as a test waits for timers, too.
const atOnce = process.env['VT_UI_TIMES'] ? 1 : availableParallelism() + 1;
const reporters = ['spec', new URL('skip_reporter.js', import.meta.url).href];
const reporting = reporters.flatMap((reporter) => [`--test-reporter=${reporter}`, '--test-reporter-destination=stdout']);
const flags = ['--test', `--test-concurrency=${atOnce}`, ...reporting];
const tests = spawn(process.execPath, [...flags, ...files], { env, stdio: 'inherit' });
const status = await new Promise((resolve) => tests.on('exit', (code) => resolve(code ?? 1)));
await Promise.all([server.stop(), browser.close()]);
process.exit(status);
