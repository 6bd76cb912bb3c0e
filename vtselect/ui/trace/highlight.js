// Highlights the search words in a text.

import { make } from '../shared/dom.js';

/** @param {HTMLElement} element Receives the text @param {string} text @param {string} find */
export function setHighlightedText(element, text, find) {
  const words = find.toLowerCase().split(/\s+/).filter(Boolean);
  const lowercase = text.toLowerCase();
  // Some characters change length in lowercase, which would shift the offsets.
  if (words.length === 0 || lowercase.length !== text.length || !words.some((word) => lowercase.includes(word))) {
    element.textContent = text;
    return;
  }
  const parts = [];
  let offset = 0;
  while (offset < text.length) {
    const next = words
      .map((word) => ({ word, place: lowercase.indexOf(word, offset) }))
      .filter((item) => item.place >= 0)
      .sort((a, b) => a.place - b.place || b.word.length - a.word.length)[0];
    if (!next) break;
    parts.push(text.slice(offset, next.place), make('mark', {}, text.slice(next.place, next.place + next.word.length)));
    offset = next.place + next.word.length;
  }
  element.replaceChildren(...parts, text.slice(offset));
}
