// A row of clickable cards with automatic findings. Used by the Explore, trace and compare pages.

import { setChildren, make } from './dom.js';

/** @typedef {import('./dom.js').Child} Child */

/**
 * @param {Element} element
 * @param {{ title: string, against: string, nothing: Child[] }} options `against`: the basis of the comparison; `nothing`: shown if there
 *   are no cards
 * @param {HTMLElement[]} cards Cards of the class `answer`
 */
export function showInsights(element, { title, against, nothing }, cards) {
  setChildren(
    element,
    make('div', { class: 'answers-title' }, make('h2', {}, title), make('p', { class: 'second small' }, against)),
    cards.length ? make('div', { class: 'answers-found' }, cards) : make('p', { class: 'second answers-found' }, nothing),
  );
}
