// Traces from dropped files. They stay in this tab's memory, and `trace/file` shows the one named in the URL.

import { getParam } from './address.js';
import { apiFetch } from './api.js';

/**
 * @typedef {object} LoadedFile
 * @property {string} name
 * @property {any} trace One trace in the format of Jaeger's API: `{traceID, spans, processes}`
 * @property {Blob | null} original The content before the server converted it, which has more detail. Null if it was not converted
 */
/** @typedef {{ data: any[], warnings: string[] }} FileContents `data`: traces in the format of Jaeger's API */

/** @type {Map<string, LoadedFile>} */
const loadedFiles = new Map();

/** The file that `trace/file` shows; null after a reload. */
export const currentFile = () => loadedFiles.get(getParam('file')) ?? null;

/**
 * Loads a file. Of several traces, the largest is kept.
 * @param {File} file
 * @returns {Promise<string[]>} Warnings about parts of the file that were left out
 */
export async function loadFile(file) {
  // A copy, because a file cannot be read again after it has changed on disk.
  const content = new Blob([await file.arrayBuffer()]);
  const parsed = parseJaeger(await content.text());
  const { data, warnings } = parsed ?? (await convertToJaeger(content));
  const traces = data.filter((item) => item?.spans?.length);
  if (traces.length === 0) throw new Error(`no trace found in ${file.name}`);
  const trace = traces.reduce((best, trace) => (trace.spans.length > best.spans.length ? trace : best));
  loadedFiles.set(file.name, { name: file.name, trace, original: parsed ? null : content });
  return warnings;
}

/** A file that is already in Jaeger's format needs no conversion, so it is not uploaded. @param {string} text @returns {FileContents | null} */
function parseJaeger(text) {
  try {
    const document = JSON.parse(text);
    const data = document.traceID ? [document] : document.data;
    return data[0].traceID && data[0].spans ? { data, warnings: [] } : null;
  } catch {
    // The server recognizes the other formats, and explains what is wrong with a file.
    return null;
  }
}

/** @param {Blob} file @returns {Promise<FileContents>} */
async function convertToJaeger(file) {
  const response = await apiFetch('jaeger/api/transform', {}, { body: file });
  /** @type {{ data: any[], errors: { msg: string }[] | null }} */
  const { data, errors } = await response.json();
  const unreadable = (errors ?? []).map((error) => error.msg);
  return { data, warnings: [...unreadable, ...data.flatMap((trace) => trace.warnings ?? [])] };
}
