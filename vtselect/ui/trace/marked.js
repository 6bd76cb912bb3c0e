// Texts with the words marked that somebody looks for.

import { make } from '../shared/dom.js';

/** @param {HTMLElement} element Gets the text @param {string} text @param {string} find */
export function marked(element, text, find) {
  const words = find.toLowerCase().split(/\s+/).filter(Boolean);
  const low = text.toLowerCase();
  // Some letters change their length in lower case: then places do not fit.
  if (words.length === 0 || low.length !== text.length || !words.some((word) => low.includes(word))) {
    element.textContent = text;
    return;
  }
  const parts = [];
  let at = 0;
  while (at < text.length) {
    const next = words
      .map((word) => ({ word, place: low.indexOf(word, at) }))
      .filter((one) => one.place >= 0)
      .sort((a, b) => a.place - b.place || b.word.length - a.word.length)[0];
    if (!next) break;
    parts.push(text.slice(at, next.place), make('mark', {}, text.slice(next.place, next.place + next.word.length)));
    at = next.place + next.word.length;
  }
  element.replaceChildren(...parts, text.slice(at));
}
