// Anomalies that the server detects: the anomaly cards, and the markers on the charts.

import { serverInfo } from '../shared/about.js';
import { setChildren, make } from '../shared/dom.js';
import { markLines, fetchMarks } from '../shared/marks.js';
import { AsyncPanel } from '../shared/panel.js';
import { drawAnomalies, anomalyMarkers, fetchAnomalies } from './anomalies.js';

/** @typedef {import('./query.js').ExploreQuery} ExploreQuery */
/** @typedef {import('../shared/marks.js').Mark} Mark */

/** Round trips to remote members add up, so there the requests do not wait for each other. */
const hasRemoteMembers = async () => (await serverInfo()).members.length > 0;

/**
 * Fetches the full analysis. During an incident it takes many more round trips than the quick one, whose cards are shown meanwhile.
 * @param {import('../shared/time.js').TimeRange} range
 * @param {AbortSignal} signal
 * @param {(found: import('./anomalies.js').AnomalyResult) => void} drawPreview
 */
function fetchWithPreview(range, signal, drawPreview) {
  const preview = new AbortController();
  const previewSignal = AbortSignal.any([signal, preview.signal]);
  const full = fetchAnomalies(range, 'full', signal).finally(() => preview.abort());
  // Errors and partial results are left to the full analysis, for which the panel shows a notice.
  fetchAnomalies(range, 'first', previewSignal).then(
    (found) => {
      if (!previewSignal.aborted && !found.partial) drawPreview(found);
    },
    () => {},
  );
  return full;
}

export class AnomalyPanel {
  /** Overlays for the upper and the lower chart. They survive redraws of the charts. */
  marks = { upper: make('div', {}), lower: make('div', {}) };
  #markerRequest = new AbortController();
  /** The pending request for change points and versions. @type {{ controller: AbortController, repeat: () => void } | undefined} */
  #pendingMarks;
  /** The cards follow the top bar, the filter and the summary, which are many Tab presses. */
  #skipLink = make(
    'button',
    { type: 'button', class: 'skip', hidden: true, onclick: () => this.cards.body.querySelector('a')?.focus() },
    'Skip to anomalies',
  );

  /** @param {AbortSignal} signal */
  constructor(signal) {
    this.cards = new AsyncPanel(make('div', {}), signal);
    document.querySelector('.skip')?.after(this.#skipLink);
    signal.addEventListener('abort', () => {
      this.#markerRequest.abort();
      this.#skipLink.remove();
    });
  }

  /** @param {ExploreQuery} query @param {Promise<unknown>} after Resolves once the summary, which has priority, is loaded */
  show(query, after) {
    this.#markerRequest.abort();
    this.#markerRequest = new AbortController();
    const { signal } = this.#markerRequest;
    /** @type {{ found: Mark[], fetched: Mark[] }} */
    const marks = { found: [], fetched: [] };
    const updateMarkers = (/** @type {Partial<typeof marks>} */ more) =>
      signal.aborted || this.#drawMarkers(query, Object.assign(marks, more));
    updateMarkers({});
    const hasCards = query.typed === '*';
    if (hasCards) after = this.#analyze(query, after, (found) => updateMarkers({ found }));
    else this.#removeCards();
    // The anomaly results already include the change points.
    const markerTypes = hasCards ? 'versions' : 'all';
    const loadMarks = async () => {
      if (signal.aborted) return;
      const controller = new AbortController();
      this.#pendingMarks = { controller, repeat: () => void loadMarks() };
      const fetched = await fetchMarks(query.typed, query.range, AbortSignal.any([signal, controller.signal]), markerTypes);
      if (controller.signal.aborted || signal.aborted) return;
      this.#pendingMarks = undefined;
      updateMarkers({ fetched });
    };
    void hasRemoteMembers().then((isRemote) => (isRemote ? loadMarks() : after.then(loadMarks)));
  }

  /** Aborts the pending requests until `resume`. @param {string} reason */
  pause(reason) {
    this.cards.pause(reason);
    this.#pendingMarks?.controller.abort();
  }

  resume() {
    this.cards.resume();
    if (this.#pendingMarks?.controller.signal.aborted) this.#pendingMarks.repeat();
  }

  #removeCards() {
    // A card sets a filter, which removes the card that has the focus.
    if (this.cards.element.contains(document.activeElement)) this.cards.element.closest('main')?.focus({ preventScroll: true });
    this.cards.clear();
    this.#skipLink.hidden = true;
  }

  /**
   * Runs a quick analysis, then a full one. With remote members, it runs both at once.
   * @param {ExploreQuery} query
   * @param {Promise<unknown>} after
   * @param {(marks: Mark[]) => void} updateMarkers
   * @returns {Promise<unknown>} Resolves when the quick analysis is done
   */
  #analyze({ range }, after, updateMarkers) {
    /** @param {import('./anomalies.js').AnomalyResult | null} found */
    const draw = (found) => {
      drawAnomalies(this.cards.body, range, found);
      this.#skipLink.hidden = !found?.findings.length;
      updateMarkers(found ? anomalyMarkers(found) : []);
    };
    // Reserve the space from the start to avoid a layout shift.
    if (!this.cards.body.hasChildNodes()) draw(null);
    const fetchFull = (/** @type {AbortSignal} */ signal) => fetchAnomalies(range, 'full', signal);
    /** @param {import('./anomalies.js').AnomalyResult} found */
    const drawPreview = (found) => {
      draw(found);
      this.cards.element.removeAttribute('aria-busy');
    };
    const fetchFirst = async (/** @type {AbortSignal} */ signal) =>
      (await hasRemoteMembers()) ? fetchWithPreview(range, signal, drawPreview) : after.then(() => fetchAnomalies(range, 'first', signal));
    return this.cards.show(fetchFirst, (found) => {
      draw(found);
      if (!found.isFullAnalysis) void this.cards.show(fetchFull, draw);
    });
  }

  /** @param {ExploreQuery} query @param {Record<string, Mark[]>} lists */
  #drawMarkers({ range }, lists) {
    const marks = Object.values(lists).flat();
    marks.sort((a, b) => Number(a.at - b.at));
    setChildren(this.marks.upper, markLines(marks, range));
    setChildren(this.marks.lower, markLines(marks, range, { labels: false }));
  }
}
