// A server of its own for the tests, with the corpus in it.

import { spawn } from 'node:child_process';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { load } from './corpus.js';

/** @typedef {{ url: string, stop: () => Promise<void> }} Server `url` has no slash at its end */

/**
 * Starts `vtsingle` out of the folder that `VT_BIN_DIR` names.
 * @param {string[]} [flags] More of them
 * @param {string} [data] Where it keeps spans, if a test needs to know
 * @returns {Promise<Server>} Once it serves
 */
export async function start(flags = [], data) {
  const programs = process.env['VT_BIN_DIR'];
  if (!programs) throw new Error('VT_BIN_DIR must name the folder with the program vtsingle');
  const folder = await mkdtemp(join(tmpdir(), 'ui-test-'));
  const own = [`--storageDataPath=${data ?? join(folder, 'data')}`, '--httpListenAddr=127.0.0.1:0', '--otlpGRPCListenAddr='];
  // These would be taken for flags.
  const environment = Object.fromEntries(Object.entries(process.env).filter(([name]) => !/^vt_/i.test(name)));
  const program = spawn(join(programs, 'vtsingle'), [...own, ...flags], { env: environment, stdio: ['ignore', 'pipe', 'pipe'] });
  let said = '';
  for (const stream of [program.stdout, program.stderr]) stream.on('data', (text) => (said = (said + text).slice(-10_000)));
  const ended = new Promise((resolve) => program.on('exit', resolve));
  let url = '';
  const serves = async () => {
    // The port is the program's choice.
    const address = /listener="http".* addr=(\S+)\s/.exec(said)?.[1];
    if (address) url = `http://${address}`;
    return url !== '' && isHealthy(url);
  };
  const stop = async () => {
    program.kill('SIGTERM');
    await ended;
    await rm(folder, { recursive: true, force: true });
  };
  const latest = Date.now() + 60_000;
  while (!(await serves())) {
    if (program.exitCode !== null || Date.now() > latest) {
      await stop();
      throw new Error(`vtsingle does not serve:\n${said}`);
    }
    await new Promise((resolve) => setTimeout(resolve, 50));
  }
  return { url, stop };
}

/** With users, it serves as soon as it asks who is there. @param {string} url */
async function isHealthy(url) {
  try {
    const { ok, status } = await fetch(`${url}/-/ready`);
    return ok || status === 401;
  } catch {
    return false;
  }
}

/**
 * A server with the corpus. `VT_UI_CORPUS` says of how many spans.
 * @returns {Promise<Server>}
 */
export async function startWithCorpus() {
  const server = await start();
  try {
    const spans = Number(process.env['VT_UI_CORPUS']);
    await load(server.url, spans || undefined);
    return server;
  } catch (error) {
    await server.stop();
    throw error;
  }
}
