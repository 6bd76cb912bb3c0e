// Highlights the searched text in a longer one.

import { textPattern } from '../shared/logsql.js';
import { make } from '../shared/dom.js';

/** The offset and the content of each occurrence, in any case. @param {string} text @param {string} find */
export const occurrences = (text, find) => (find === '' ? [] : text.matchAll(new RegExp(textPattern(find), 'gi')));

/** @param {HTMLElement} element Receives the text @param {string} text @param {string} find */
export function setHighlightedText(element, text, find) {
  const parts = [];
  let offset = 0;
  for (const { index, 0: found } of occurrences(text, find)) {
    parts.push(text.slice(offset, index), make('mark', {}, found));
    offset = index + found.length;
  }
  element.replaceChildren(...parts, text.slice(offset));
}
