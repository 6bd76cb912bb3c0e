// Extracts trace IDs from pasted text, such as a log line, a header or a link from another UI. Pure.

/** @typedef {{ trace: string, span: string }} ExtractedId Either may be '' if unknown */

const HEX = '[0-9a-fA-F]';
const TRACEPARENT = new RegExp(`\\b[0-9a-f]{2}-(${HEX}{32})-(${HEX}{16})-${HEX}{2}\\b`, 'g');
const UUID = new RegExp(`\\b(${HEX}{8})-(${HEX}{4})-(${HEX}{4})-(${HEX}{4})-(${HEX}{12})\\b`, 'g');
const LONG_ID = new RegExp(`(?<!${HEX})${HEX}{32}(?!${HEX})`, 'g');
const SHORT_ID = new RegExp(`(?<![0-9a-zA-Z])${HEX}{16}(?![0-9a-zA-Z])`, 'g');
const BASE64 = /(?<![A-Za-z0-9+/_-])(?:[A-Za-z0-9+/_-]{22}==|[A-Za-z0-9+/_-]{11}=)(?!=)/g;

/**
 * Returns the distinct IDs in order, full trace IDs first. A 16-digit ID may be a short trace ID or a span ID.
 * @param {string} text
 * @returns {ExtractedId[]}
 */
export function extractIds(text) {
  let rest = urlDecode(text);
  /** @type {ExtractedId[]} */
  const found = [];
  /** @param {string} trace @param {string} span */
  const add = (trace, span) => {
    if (/^0*$/.test(trace || span)) return '';
    if (!found.some((entry) => entry.trace === trace.toLowerCase() && (entry.span === span.toLowerCase() || !span)))
      found.push({ trace: trace.toLowerCase(), span: span.toLowerCase() });
    return ' ';
  };
  rest = rest.replace(TRACEPARENT, (_, trace, span) => add(trace, span));
  rest = rest.replace(UUID, (_, ...parts) => add(parts.slice(0, 5).join(''), ''));
  rest = rest.replace(LONG_ID, (id) => add(id, ''));
  rest = rest.replace(BASE64, (id) => {
    const hex = fromBase64(id);
    return hex.length === 32 ? add(hex, '') : hex.length === 16 ? add('', hex) : id;
  });
  // Next to a full trace ID, a short ID is its span ID.
  const shortIds = [...rest.matchAll(SHORT_ID)]
    .map((match) => match[0].toLowerCase())
    .filter((id) => !/^\d{16}$/.test(id) || text.trim() === id);
  const only = found[0];
  if (found.length === 1 && only && !only.span && shortIds.length === 1) only.span = shortIds[0] ?? '';
  else if (found.length === 0) for (const id of shortIds) add('', id);
  return found;
}

/** The distinct IDs as they are written in the text, for a search among values. @param {string} text */
export function idsAsWritten(text) {
  if (/^\S+$/.test(text.trim()) && !/[/=]/.test(text)) return [text.trim()];
  const decoded = urlDecode(text);
  return [...new Set([UUID, LONG_ID, SHORT_ID, BASE64].flatMap((pattern) => decoded.match(pattern) ?? []))];
}

/** URL-decodes the text twice, because some links are double-encoded. @param {string} text */
function urlDecode(text) {
  try {
    return /%[0-9a-f]{2}/i.test(text) ? decodeURIComponent(decodeURIComponent(text)) : text;
  } catch {
    return text;
  }
}

/** @param {string} text */
function fromBase64(text) {
  try {
    return [...atob(text.replace(/-/g, '+').replace(/_/g, '/'))].map((char) => char.charCodeAt(0).toString(16).padStart(2, '0')).join('');
  } catch {
    return '';
  }
}
