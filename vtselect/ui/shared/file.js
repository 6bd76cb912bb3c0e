// Traces from files that were dropped on a page. They stay in this tab, and `trace/file` shows the one that the address names.

import { get } from './address.js';
import { ask } from './api.js';

/** @typedef {{ name: string, trace: any }} FromFile `trace`: one trace in the form of Jaeger's API: `{traceID, spans, processes}` */

/** @type {Map<string, FromFile>} */
const held = new Map();

/** What `trace/file` shows; nothing after a reload. */
export const fromFile = () => held.get(get('file')) ?? null;

/**
 * Reads Jaeger's JSON here; the server turns OTLP into it. Several traces in one file: the one with the most spans.
 * @param {File} file
 */
export async function holdFile(file) {
  const text = await file.text();
  const read = documents(text);
  const own = read.flatMap((one) => one?.data ?? (one?.traceID ? [one] : []));
  const found = own.length ? own : (await transform(read.length > 1 ? together(read) : text)).data;
  const traces = found.filter((/** @type {any} */ one) => one?.spans?.length);
  if (traces.length === 0) throw new Error(`no trace found in ${file.name}`);
  const trace = traces.reduce((/** @type {any} */ best, /** @type {any} */ one) => (one.spans.length > best.spans.length ? one : best));
  held.set(file.name, { name: file.name, trace });
}

/** One document, or one on each line, as Collectors write their requests into files. @param {string} text @returns {any[]} */
function documents(text) {
  try {
    return [JSON.parse(text)];
  } catch (error) {
    try {
      const lines = text.split('\n').filter((line) => line.trim());
      return lines.map((line) => JSON.parse(line));
    } catch {
      throw new Error(`invalid JSON: ${error instanceof Error ? error.message : error}`);
    }
  }
}

/** Requests in OTLP as one: a trace comes in several. @param {any[]} requests */
const together = (requests) =>
  JSON.stringify({ resourceSpans: requests.flatMap((one) => one?.resourceSpans ?? one?.resource_spans ?? []) });

/** @param {string} text @returns {Promise<{ data: any[] }>} */
async function transform(text) {
  const answer = await ask('jaeger/api/transform', {}, { body: text });
  return answer.json();
}
