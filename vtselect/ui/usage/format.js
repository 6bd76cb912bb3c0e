// Formatting for usage: sizes, money, and the names of rows and disk components.

import { count, threeDigits } from '../shared/format.js';

/** `3.20 GB`. Uses decimal units, as prices do: a gigabyte is 10⁹ bytes. @param {number} bytes */
export function formatSize(bytes) {
  const units = ['B', 'kB', 'MB', 'GB', 'TB', 'PB'];
  const unitIndex = bytes < 999.5 ? 0 : Math.min(Math.floor(Math.log10(bytes / 0.9995) / 3), units.length - 1);
  return `${unitIndex === 0 ? Math.round(bytes) : threeDigits(bytes / 1000 ** unitIndex)} ${units[unitIndex]}`;
}

/** A small amount is never rounded to zero. @param {number} amount */
export function formatMoney(amount) {
  if (amount > 0 && amount < 0.005) return '<0.01';
  return amount >= 1000 ? count(amount) : amount.toFixed(2);
}

/** A key that is unique among the rows of a response. @param {import('./types.js').Row} row */
export const rowId = (row) => `${row.level ?? ''}\n${row.value}`;

/** @param {import('./types.js').Row} row */
export const rowName = (row) => row.name || row.value || 'no value';

export const DISK_PARTS = /** @type {Record<string, [string, string]>} */ ({
  spans: ['Spans', 'of all tenants'],
  index: ['Index', 'trace ID index; included in the tenants above'],
  bin: ['Trash', 'partitions that are hidden from queries and not yet deleted'],
  log: ['WAL', 'the newest spans, until they are written to blocks'],
  replaced: ['Replaced', 'merged blocks, until their files are compacted'],
  hints: ['Hints', 'writes kept for storage nodes that are down'],
  snapshots: ['Snapshots', 'files referenced only by snapshots'],
  reserve: ['Reserve', 'space kept for when the disk is full'],
  consensus: ['Raft', 'cluster metadata'],
  other: ['Other', 'small records, and files that are being written or deleted'],
});
