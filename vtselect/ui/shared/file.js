// Traces from dropped files. They stay in this tab's memory, and `trace/file` shows the one named in the URL.

import { getParam } from './address.js';
import { apiFetch } from './api.js';

/** @typedef {{ name: string, trace: any }} LoadedFile `trace`: one trace in the format of Jaeger's API: `{traceID, spans, processes}` */

/** @type {Map<string, LoadedFile>} */
const loadedFiles = new Map();

/** The file that `trace/file` shows; null after a reload. */
export const currentFile = () => loadedFiles.get(getParam('file')) ?? null;

/**
 * Loads a file. Jaeger JSON is parsed here, and the server converts OTLP to it. Of several traces, the largest is kept.
 * @param {File} file
 */
export async function loadFile(file) {
  const text = await file.text();
  const documents = parseDocuments(text);
  const jaegerTraces = documents.flatMap((item) => item?.data ?? (item?.traceID ? [item] : []));
  const found = jaegerTraces.length ? jaegerTraces : (await convertOtlp(documents.length > 1 ? mergeRequests(documents) : text)).data;
  const traces = found.filter((/** @type {any} */ item) => item?.spans?.length);
  if (traces.length === 0) throw new Error(`no trace found in ${file.name}`);
  const trace = traces.reduce((/** @type {any} */ best, /** @type {any} */ trace) =>
    trace.spans.length > best.spans.length ? trace : best,
  );
  loadedFiles.set(file.name, { name: file.name, trace });
}

/** Parses one JSON document, or one per line as the OpenTelemetry Collector writes them. @param {string} text @returns {any[]} */
function parseDocuments(text) {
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

/** Merges OTLP requests, because a trace may be spread over several. @param {any[]} requests */
const mergeRequests = (requests) =>
  JSON.stringify({ resourceSpans: requests.flatMap((request) => request?.resourceSpans ?? request?.resource_spans ?? []) });

/** @param {string} text @returns {Promise<{ data: any[] }>} */
async function convertOtlp(text) {
  const response = await apiFetch('jaeger/api/transform', {}, { body: text });
  return response.json();
}
