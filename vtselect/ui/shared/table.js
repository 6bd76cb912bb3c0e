// Tables with a line of titles.

import { make } from './dom.js';

/** @typedef {string | string[] | HTMLElement} Column Its title; its title and its classes; or the whole cell, where that has more */

/**
 * @param {string | null} kind Its class
 * @param {Column[]} columns
 * @param {HTMLElement[]} rows Or bodies, where rows come in groups or change later
 */
export function table(kind, columns, rows) {
  const bodies = rows[0] instanceof HTMLTableSectionElement ? rows : make('tbody', {}, rows);
  return make('table', { class: kind }, titles(columns), bodies);
}

/** The head of a table. @param {Column[]} columns */
export const titles = (columns) => make('thead', {}, make('tr', {}, columns.map(cell)));

/** Columns of numbers. @param {string[]} names @returns {Column[]} */
export const numeric = (...names) => names.map((name) => [name, 'n']);

/** @param {Column} column */
function cell(column) {
  if (column instanceof HTMLElement) return column;
  const [title, kind] = typeof column === 'string' ? [column] : column;
  return make('th', { class: kind }, title);
}

/** What a cell has where a number has changed. @param {string} before @param {HTMLElement} now */
export const withBefore = (before, now) => [
  make(
    'span',
    { class: 'was' },
    before,
    make('span', { class: 'unseen' }, ' before, now '),
    make('span', { 'aria-hidden': 'true' }, ' → '),
  ),
  now,
];
