// Saves the rows of a result as a file.

import { make } from './dom.js';
import { popup, popupItem } from './popup.js';

/** @typedef {Record<string, string | number | null | undefined>} DownloadRow */

/** @param {string} name @param {Blob} content */
export function saveFile(name, content) {
  const href = URL.createObjectURL(content);
  make('a', { href, download: name }).click();
  setTimeout(() => URL.revokeObjectURL(href), 10_000);
}

/** @param {string} name The file name, without extension @param {() => DownloadRow[]} getRows */
export function downloadButton(name, getRows) {
  const button = make('button', { type: 'button', class: 'quiet second small' }, 'Download');
  return popup(button, (close) => {
    /** @param {string} format @param {(rows: DownloadRow[]) => string} serialize */
    const choice = (format, serialize) =>
      popupItem(format, () => {
        close();
        saveFile(`${name}.${format.toLowerCase()}`, new Blob([serialize(getRows())]));
      });
    return [choice('CSV', toCsv), choice('JSON', (rows) => JSON.stringify(rows, null, 2))];
  });
}

/** @param {DownloadRow[]} rows */
export function toCsv(rows) {
  const columns = [...new Set(rows.flatMap((row) => Object.keys(row)))];
  const lines = [columns, ...rows.map((row) => columns.map((name) => String(row[name] ?? '')))];
  return lines.map((cells) => `${cells.map(csvCell).join(',')}\r\n`).join('');
}

/**
 * Span data is untrusted, so formulas get an apostrophe, by the same rule as in the server's CSV. A spreadsheet that expects another
 * separator does not recognize the quotes, so a formula may also start after a semicolon, a tab or a line break.
 * @param {string} value
 */
function csvCell(value) {
  const parts = value.split(/(?<=[;\t\r\n])/);
  const text = parts.map((part) => (looksLikeFormula(part) ? `'${part}` : part)).join('');
  return /[",;\t\r\n]/.test(text) ? `"${text.replaceAll('"', '""')}"` : text;
}

/** Some spreadsheets skip leading spaces, quotes and control characters, or accept full-width signs. @param {string} text */
function looksLikeFormula(text) {
  const isNegativeNumber = /^-[\d.e+-]+$/i.test(text) && Number.isFinite(Number(text));
  return /^[\s\p{Cc}"]*[=+@＝＋－＠-]/u.test(text) && !isNegativeNumber;
}
