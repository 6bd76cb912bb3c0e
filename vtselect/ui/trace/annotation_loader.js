// Loads the annotations of the spans whose rows are visible.

/** @typedef {import('./types.js').SpanAnnotation} SpanAnnotation */

/** Rows that are only scrolled past are not loaded. */
const DEBOUNCE_MS = 100;

export class AnnotationLoader {
  /** By trace and span ID, which the client and server spans of a call may share. @type {Map<string, SpanAnnotation[]>} */
  #requested = new Map();
  #timer = 0;

  /** @param {import('./view.js').TraceView} view @param {import('./linked.js').LinkedTraces} linked @param {AbortSignal} signal */
  constructor(view, linked, signal) {
    this.view = view;
    this.linked = linked;
    this.signal = signal;
    signal.addEventListener('abort', () => clearTimeout(this.#timer));
  }

  /** @param {number} span */
  #key(span) {
    const { traces, of, id } = this.view.model.trace;
    return `${traces[of[span] ?? 0]?.traceId} ${id[span]}`;
  }

  /** @param {number} span */
  get(span) {
    const { origin, start, moved } = this.view.model.trace;
    const reportedStart = (start[span] ?? 0) - (moved[span] ?? 0);
    return this.#requested.get(this.#key(span))?.find((found) => Math.abs(Number(found.start - origin) - reportedStart) < 1000);
  }

  /** @param {() => number[]} visibleRows */
  load(visibleRows) {
    clearTimeout(this.#timer);
    this.#timer = window.setTimeout(() => {
      const { count, of } = this.view.model.trace;
      const spans = visibleRows().filter((row) => row < count && !this.#requested.has(this.#key(row)));
      for (const traceIndex of new Set(spans.map((span) => of[span] ?? 0))) {
        void this.#fetch(
          traceIndex,
          spans.filter((span) => of[span] === traceIndex),
        );
      }
    }, DEBOUNCE_MS);
  }

  /** @param {number} traceIndex @param {number[]} spans */
  async #fetch(traceIndex, spans) {
    // Indexes may change while the request is pending.
    const keys = new Map(spans.map((span) => [this.view.model.trace.id[span] ?? '', this.#key(span)]));
    for (const key of keys.values()) this.#requested.set(key, []);
    try {
      const found = await this.linked.source(traceIndex).annotations([...keys.keys()], this.signal);
      for (const annotation of found) this.#requested.get(keys.get(annotation.id) ?? '')?.push(annotation);
      if (found.length > 0) this.view.notify('annotations');
    } catch {
      // The timeline works without them, and its next redraw tries again.
      for (const key of keys.values()) this.#requested.delete(key);
    }
  }

  /** True if the user chose the attribute that rows show. */
  get hasChosenAttribute() {
    return this.linked.mainSource.attribute !== '';
  }
}
