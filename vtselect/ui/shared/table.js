// Tables with a header row.

import { make } from './dom.js';

/** @typedef {string | string[] | HTMLElement} Column A title, a title with CSS classes, or a complete header cell */

/**
 * @param {string | null} className CSS class
 * @param {Column[]} columns
 * @param {HTMLElement[]} rows Rows, or `<tbody>` elements if rows are grouped or change later
 */
export function table(className, columns, rows) {
  const bodies = rows[0] instanceof HTMLTableSectionElement ? rows : make('tbody', {}, rows);
  return make('table', { class: className }, tableHead(columns), bodies);
}

/** The head of a table. @param {Column[]} columns */
export const tableHead = (columns) => make('thead', {}, make('tr', {}, columns.map(cell)));

/** Numeric columns. @param {string[]} names @returns {Column[]} */
export const numericColumns = (...names) => names.map((name) => [name, 'n']);

/** @param {Column} column */
function cell(column) {
  if (column instanceof HTMLElement) return column;
  const [title, className] = typeof column === 'string' ? [column] : column;
  return make('th', { class: className }, title);
}

/** Cell content for a changed number: the previous and the current value. @param {string} before @param {HTMLElement} now */
export const withPrevious = (before, now) => [
  make(
    'span',
    { class: 'was' },
    before,
    make('span', { class: 'unseen' }, ' before, now '),
    make('span', { 'aria-hidden': 'true' }, ' → '),
  ),
  now,
];
