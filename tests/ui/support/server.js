// Starts a server for the tests, optionally loaded with the corpus.

import { spawn } from 'node:child_process';
import { mkdtemp, readFile, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { keepSending, load } from './corpus.js';

/** @typedef {{ url: string, stop: () => Promise<void> }} Server `url` has no trailing slash */

/**
 * Starts `vtsingle` from the folder in `VT_BIN_DIR`.
 * @param {string[]} [flags] Additional flags
 * @param {string} [data] Data folder, if the test needs to know it
 * @returns {Promise<Server & { adminHeaders: () => Promise<Record<string, string>> }>} Once it is ready
 */
export async function startServer(flags = [], data) {
  const binDir = process.env['VT_BIN_DIR'];
  if (!binDir) throw new Error('VT_BIN_DIR must name the folder with the program vtsingle');
  const folder = await mkdtemp(join(tmpdir(), 'ui-test-'));
  const dataPath = data ?? join(folder, 'data');
  const anyPort = flags.some((flag) => flag.startsWith('--httpListenAddr=')) ? [] : ['--httpListenAddr=127.0.0.1:0'];
  const baseFlags = [`--storageDataPath=${dataPath}`, ...anyPort, '--otlpGRPCListenAddr='];
  // The server would read these variables as flags.
  const environment = Object.fromEntries(Object.entries(process.env).filter(([name]) => !/^vt_/i.test(name)));
  const child = spawn(join(binDir, 'vtsingle'), [...baseFlags, ...flags], { env: environment, stdio: ['ignore', 'pipe', 'pipe'] });
  let output = '';
  for (const stream of [child.stdout, child.stderr]) stream.on('data', (text) => (output = (output + text).slice(-10_000)));
  const exited = new Promise((resolve) => child.on('exit', resolve));
  let url = '';
  const isReady = async () => {
    // The server chooses the port.
    const address = /listener="http".* addr=(\S+)\s/.exec(output)?.[1];
    if (address) url = `http://${address}`;
    return url !== '' && isHealthy(url);
  };
  const stop = async () => {
    child.kill('SIGTERM');
    await exited;
    await rm(folder, { recursive: true, force: true });
  };
  const deadline = Date.now() + 60_000;
  while (!(await isReady())) {
    if (child.exitCode !== null || Date.now() > deadline) {
      await stop();
      throw new Error(`vtsingle does not serve:\n${output}`);
    }
    await new Promise((resolve) => setTimeout(resolve, 50));
  }
  const adminHeaders = async () => ({ Authorization: `Bearer ${(await readFile(join(dataPath, 'operator.token'), 'utf8')).trim()}` });
  return { url, stop, adminHeaders };
}

/** With authentication enabled, status 401 also means that it is ready. @param {string} url */
async function isHealthy(url) {
  try {
    const { ok, status } = await fetch(`${url}/-/ready`);
    return ok || status === 401;
  } catch {
    return false;
  }
}

/**
 * Starts a server with the corpus. `VT_UI_CORPUS` sets the number of spans.
 * @param {string[]} [omitted] IDs of small planted traces to leave out
 * @returns {Promise<Server>}
 */
export async function startWithCorpus(omitted) {
  const server = await startServer();
  try {
    const spans = Number(process.env['VT_UI_CORPUS']);
    await load(server.url, spans || undefined, omitted);
    const stopSending = keepSending(server.url);
    return { url: server.url, stop: () => stopSending().finally(server.stop) };
  } catch (error) {
    await server.stop();
    throw error;
  }
}
