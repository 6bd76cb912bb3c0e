// What the server notices by itself: the cards of what stands out, and the marks on the charts.

import { fill, make } from '../shared/dom.js';
import { markLines, marksOf } from '../shared/marks.js';
import { Part } from '../shared/part.js';
import { drawStandingOut, jumps, standingOut } from './standing_out.js';

/** @typedef {import('./question.js').Question} Question */
/** @typedef {import('../shared/marks.js').Mark} Mark */

export class Noticed {
  /** They lie on the upper and the lower chart, and stay while these are drawn anew. */
  marks = { upper: make('div', {}), lower: make('div', {}) };
  #marking = new AbortController();

  /** @param {AbortSignal} signal */
  constructor(signal) {
    this.cards = new Part(make('div', {}), signal);
    signal.addEventListener('abort', () => this.#marking.abort());
  }

  /** @param {Question} asked @param {Promise<unknown>} after The numbers are wanted first */
  show(asked, after) {
    this.#marking.abort();
    this.#marking = new AbortController();
    const { signal } = this.#marking;
    /** @type {{ found: Mark[], asked: Mark[] }} */
    const marks = { found: [], asked: [] };
    const mark = (/** @type {Partial<typeof marks>} */ more) => signal.aborted || this.#mark(asked, Object.assign(marks, more));
    mark({});
    const hasCards = asked.typed === '*';
    if (hasCards) after = this.#find(asked, after, (found) => mark({ found }));
    else this.cards.clear();
    // The cards know the jumps.
    const of = hasCards ? 'versions' : 'all';
    void after.then(() => marksOf(asked.typed, asked.range, signal, of)).then((found) => mark({ asked: found }));
  }

  /**
   * A first look, and then a closer one.
   * @param {Question} asked @param {Promise<unknown>} after @param {(jumps: Mark[]) => void} mark @returns {Promise<unknown>} The first is over
   */
  #find({ range }, after, mark) {
    /** @param {import('./standing_out.js').Found | null} found */
    const draw = (found) => {
      drawStandingOut(this.cards.body, range, found);
      mark(found ? jumps(found) : []);
    };
    // It has its place from the beginning, so that nothing jumps.
    if (!this.cards.body.hasChildNodes()) draw(null);
    /** @param {'first' | 'full'} depth @param {typeof draw} then */
    const look = (depth, then) => this.cards.show((stop) => after.then(() => standingOut(range, depth, stop)), then);
    return look('first', (found) => {
      draw(found);
      void look('full', draw);
    });
  }

  /** @param {Question} asked @param {Record<string, Mark[]>} lists */
  #mark({ range }, lists) {
    const marks = Object.values(lists).flat();
    marks.sort((a, b) => Number(a.at - b.at));
    fill(this.marks.upper, markLines(marks, range));
    fill(this.marks.lower, markLines(marks, range, { labels: false }));
  }
}
