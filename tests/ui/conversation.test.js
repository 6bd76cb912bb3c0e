// Agent traces shown as conversations. Uses its own server.

import assert from 'node:assert/strict';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { openBrowser, pathAtRoot } from './support/browser.js';
import { send } from './support/otlp.js';
import { startServer } from './support/server.js';

/** @typedef {import('./support/otlp.js').Span} Span */

const [FIRST, SECOND, PLAIN] = ['1'.repeat(32), '2'.repeat(32), '3'.repeat(32)];
const START_TIME = Date.now() - 600_000;
const LONG = `${'A long letter. '.repeat(2000)}Yours, Ann`;
const ANSWER = 'It is **sunny**.\n\n- Take a "hat"\n- <img src="x">\n\n| Day | Sky |\n|-|-|\n| Monday | clear |';

/** @param {string} role @param {string} content */
const text = (role, content) => ({ role, parts: [{ type: 'text', content }] });
/** @param {string} id */
const toolCallMessage = (id) => ({ role: 'assistant', parts: [{ type: 'tool_call', id, name: 'forecast', arguments: { town: 'Ulm' } }] });
/** @param {string} id @param {string} response */
const toolResultMessage = (id, response) => ({ role: 'tool', parts: [{ type: 'tool_call_response', id, response }] });

/** One turn with a tool call to another service. @param {string} trace @param {object[]} input @param {string} [failure] */
function turn(trace, input, failure) {
  const turnStart = START_TIME + Number(trace[0]) * 10_000;
  /** @param {number} id @param {number} parent @param {string} name @param {Partial<Span>} overrides @returns {Span} */
  const span = (id, parent, name, overrides) => ({
    ...{ trace, id: String(id).repeat(16), parent: parent ? String(parent).repeat(16) : '', name, service: 'guide', kind: 1 },
    ...{ start: turnStart + id * 100, duration: id === 1 ? 900 : 80, ...overrides },
  });
  /** @param {number} id @param {object[]} inputMessages @param {object} reply */
  const chat = (id, inputMessages, reply) => {
    const model = { 'gen_ai.operation.name': 'chat', 'gen_ai.request.model': failure ? 'unpriced' : 'big', 'server.address': 'api.test' };
    const tokens = { 'gen_ai.usage.input_tokens': 1000, 'gen_ai.usage.output_tokens': 50 };
    const messages = { 'gen_ai.input.messages': JSON.stringify(inputMessages), 'gen_ai.output.messages': JSON.stringify([reply]) };
    return span(id, 1, 'chat', { kind: 3, attributes: { ...model, ...tokens, ...messages } });
  };
  const failed = failure ? { failure } : {};
  const history = [...input, toolCallMessage(trace), toolResultMessage(trace, failure ?? JSON.stringify({ sky: 'clear\nand "blue"' }))];
  const reply = text('assistant', failure ? 'I cannot tell.' : ANSWER);
  const agent = { 'gen_ai.operation.name': 'invoke_agent', 'gen_ai.agent.name': 'guide', 'gen_ai.conversation.id': 'walk/1' };
  const spans = [
    span(1, 0, 'invoke_agent guide', { attributes: agent }),
    chat(2, input, toolCallMessage(trace)),
    span(3, 1, 'run tool', { attributes: { 'gen_ai.operation.name': 'execute_tool', 'gen_ai.tool.name': 'forecast' }, ...failed }),
    span(4, 3, 'GET /sky', { service: 'weather', kind: failure ? 2 : 1, ...failed }),
    span(5, 4, 'SELECT sky', { service: 'weather', kind: 3, ...failed }),
    chat(6, history, reply),
  ];
  return { spans, history: [...history, reply] };
}

/** @type {Awaited<ReturnType<typeof openBrowser>>} */
let browser;
/** @type {import('./support/server.js').Server} */
let server;
let folder = '';
before(async () => {
  folder = await mkdtemp(join(tmpdir(), 'ui-prices-'));
  await writeFile(join(folder, 'prices.toml'), 'currency = "USD"\n[[model]]\nmatch = "big"\ninput = 2.0\noutput = 10.0\n');
  [browser, server] = await Promise.all([openBrowser(), startServer([`--prices.config=${join(folder, 'prices.toml')}`])]);
  const first = turn(FIRST, [text('system', 'Be brief.'), text('user', 'How is the sky?')]);
  const second = turn(SECOND, [...first.history, text('user', LONG)], 'no connection');
  const plain = { trace: PLAIN, id: '1'.repeat(16), service: 'cron', name: 'sweep', kind: 1, start: START_TIME - 7_200_000, duration: 5 };
  await send(server.url, [...first.spans, ...second.spans, plain]);
});
after(async () => {
  await browser.close(server);
  await rm(folder, { recursive: true });
});

/** @param {string} path */
const visit = (path) => browser.page(`${server.url}/ui/${path}`);

test('a trace shows LLM totals in its header and rows, and has a conversation view', async () => {
  const page = await visit(pathAtRoot(FIRST));
  await page.getByText('2 model calls · 2,000 tokens in · 100 out · $0.005 · 1 tool call').waitFor();
  await page.getByText('1,000 in · 50 out · $0.0025 big').first().waitFor();
  assert.doesNotMatch(await page.locator('.timeline').innerText(), /api\.test/);
  await page.getByRole('link', { name: 'Conversation', exact: true }).click();
  await page.locator('.prose b', { hasText: 'sunny' }).waitFor();
  const shown = await page.locator('.prose').allTextContents();
  const reply = 'It is sunny.Take a "hat"<img src="x">DaySkyMondayclear';
  assert.deepEqual(shown, ['Be brief.', 'How is the sky?', '{\n  "sky": "clear\n    and "blue""\n}', reply]);
  assert.equal(await page.getByText('Be brief.').isVisible(), false);
  await page.getByRole('textbox', { name: 'Find in this trace' }).fill('monday');
  await page.getByText('1 found').waitFor();
  await page.getByRole('link', { name: /SELECT sky/ }).click();
  await page.locator('.details h1', { hasText: 'SELECT sky' }).waitFor();
  await browser.look(page, 'trace-conversation');
  await page.setViewportSize({ width: 1440, height: 900 });
  await page.getByRole('button', { name: 'matches', exact: true }).click();
  await page.getByRole('link', { name: /SELECT sky/ }).waitFor({ state: 'hidden' });
  await page.locator('.prose b', { hasText: 'sunny' }).waitFor();
});

test('a conversation shows each message once, and a failed tool links to the failed span', async () => {
  const page = await visit(`trace/${SECOND}?view=conversation`);
  await page.getByText('4 earlier messages', { exact: true }).waitFor();
  await page.getByText('no price configured').waitFor();
  await page.getByRole('link', { name: 'Full conversation walk/1' }).click();
  await page.getByText('$0.005 · 2 calls without a price · 1 of 2 tool calls failed').waitFor();
  assert.equal(await page.locator('.prose', { hasText: 'How is the sky?' }).count(), 1);
  assert.deepEqual(await page.locator('.turn > header .failed').allInnerTexts(), ['1 tool call failed']);
  await browser.look(page, 'conversation');
  assert.equal(await page.getByText('Yours, Ann').count(), 0);
  await page.getByRole('button', { name: /^Show all/ }).click();
  await page.getByText('Yours, Ann').waitFor();
  await page.setViewportSize({ width: 1440, height: 900 });
  await page.getByRole('link', { name: 'Originated in weather SELECT sky' }).click();
  await page.locator('.details h1', { hasText: 'SELECT sky' }).waitFor();
  await page.goto(`${server.url}/ui/conversation?id=walk`);
  await page.getByText('Conversation not found').waitFor();
});

test('the totals of a trace say which spans they leave out', async () => {
  const trace = '4'.repeat(32);
  const common = { trace, service: 'guide', name: 'chat', kind: 3, start: START_TIME - 20_000_000, duration: 80 };
  const call = { 'gen_ai.operation.name': 'chat', 'gen_ai.request.model': 'big', 'gen_ai.usage.input_tokens': 1000 };
  await send(server.url, [
    { ...common, id: '1'.repeat(16), attributes: call },
    { ...common, id: '2'.repeat(16), parent: '1'.repeat(16), attributes: call },
    { ...common, id: '3'.repeat(16), attributes: { 'gen_ai.request.model': 'big' } },
  ]);
  const page = await visit(`trace/${trace}`);
  await page.getByText('1 model call · 1,000 tokens in · $0.002 · 1 call with unknown usage · 1 duplicate span not counted').waitFor();
});

test('Explore lists runs without a request, unless the user selects requests only', async () => {
  const page = await visit('?q=name:*');
  await page.getByText('2 traces').first().waitFor();
  await page.getByRole('button', { name: 'Requests and runs' }).click();
  await page.locator(':popover-open').getByText('Requests', { exact: true }).click();
  await page.getByText('1 trace', { exact: true }).first().waitFor();
  // If there are no requests at all, runs without LLM spans are listed too.
  await page.goto(
    `${server.url}/ui/?q=name:*&from=${new Date(START_TIME - 8_000_000).toISOString()}&to=${new Date(START_TIME - 7_000_000).toISOString()}`,
  );
  await page.getByRole('link', { name: 'cron sweep' }).click();
  await page.getByRole('link', { name: 'Flame graph' }).waitFor();
  assert.equal(await page.getByRole('link', { name: 'Conversation' }).count(), 0);
});

test('"Count matches" finds the attribute of a span that is not a request', async () => {
  const page = await visit(pathAtRoot(SECOND));
  await page.getByRole('button', { name: 'gen_ai.conversation.id walk/1' }).click();
  await page.getByRole('button', { name: 'Count matches' }).click();
  await page.getByRole('link', { name: '2 spans in 2 traces' }).click();
  await page.getByRole('button', { name: 'All spans' }).waitFor();
  await page.locator('.traces tbody tr').nth(1).waitFor();
});
