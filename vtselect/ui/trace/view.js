// The UI state of a trace: selection, rows, matches and zoom. Components render it and report clicks to it, without knowing each other.

import { endOf, hasFailed } from './outline.js';
import { changeLevel, initialExpansion, reveal, computeRows, withAncestors } from './rows.js';
import { nextMatchIndex } from './find.js';
import { childrenOf } from './tree.js';

/** @typedef {import('./model.js').TraceModel} TraceModel */
/** @typedef {import('./rows.js').Rows} Rows */
/** @typedef {import('./types.js').Cause} Cause */
/** @typedef {import('./types.js').TraceAnalysis} TraceAnalysis */
/**
 * @typedef {'model' | 'rows' | 'scope' | 'selected' | 'search' | 'matches' | 'zoom' | 'causes' | 'transcript' | 'annotations'} Aspect
 *   A part of the state that can be watched. `scope`: the spans that all tabs show. `search`: a search has begun
 */
/** @typedef {'' | 'matches' | 'failed' | 'critical'} RowFilter */

export class TraceView {
  /** @type {{ aspects: Aspect[], act: () => void }[]} */
  #watchers = [];
  /** @type {Set<Aspect>} */
  #changed = new Set();
  /** @type {Rows | null} */
  #rows = null;
  /** @type {TraceAnalysis} */
  #analysis = { causes: [], waits: [] };
  /** @type {Set<number>} */
  #matching = new Set();

  /** @param {TraceModel} model */
  constructor(model) {
    this.model = model;
    const { open, pinned } = initialExpansion(model.trace, model.tree);
    this.open = open;
    this.pinned = pinned;
    /** The expanded rows while a row filter is active. @type {Uint8Array | null} */
    this.filteredOpen = null;
    /** @type {Uint8Array | null} */
    this.keep = null;
    this.hidden = new Uint8Array(model.trace.services.length);
    /** The selected span, and the row with the keyboard focus. They differ for groups. */
    this.selected = model.root;
    this.row = model.root;
    /** The text whose search found `matches`. */
    this.find = '';
    this.matches = new Int32Array(0);
    /** @type {RowFilter} */
    this.only = '';
    this.subtree = -1;
    this.from = 0;
    this.to = model.initialEnd;
    /** @type {Cause[]} */
    this.causes = [];
    /** By span. @type {Map<number, import('./types.js').QueueWait>} */
    this.waits = new Map();
    /** The LLM transcript, once it is loaded. @type {import('../conversation/types.js').Transcript | null} */
    this.transcript = null;
    /** @type {Error | null} */
    this.transcriptError = null;
    /** By row: LLM usage text shown instead of an attribute. @type {Map<number, string>} */
    this.remarks = new Map();
    this.applyAnalysis(this.#analysis);
  }

  /** Applies the server's analysis of the trace. @param {TraceAnalysis} analysis */
  applyAnalysis(analysis) {
    const { model } = this;
    this.#analysis = analysis;
    this.waits = new Map(model.resolveSpans([...model.trace.localAnalysis.waits, ...analysis.waits]).map((wait) => [wait.span, wait]));
    this.causes = model.resolveSpans(analysis.causes).map((cause) => {
      const isGroup = cause.reason.startsWith('repeated');
      return { ...cause, group: isGroup ? model.repeated.groups[model.trace.group[cause.span] ?? -1] : undefined };
    });
    this.notify('causes');
  }

  /** @param {Aspect[]} aspects @param {() => void} act Called immediately, and once per batch of changes to any of the aspects */
  watch(aspects, act) {
    this.#watchers.push({ aspects, act });
    act();
  }

  /** @param {...Aspect} aspects */
  notify(...aspects) {
    if (aspects.includes('rows') || aspects.includes('model')) this.#rows = null;
    if (this.#changed.size === 0) queueMicrotask(() => this.#flush());
    for (const aspect of aspects) this.#changed.add(aspect);
  }

  #flush() {
    const changed = this.#changed;
    this.#changed = new Set();
    for (const { aspects, act } of this.#watchers) if (aspects.some((aspect) => changed.has(aspect))) act();
  }

  get rows() {
    const { trace, tree, repeated } = this.model;
    const { expanded: open, pinned, keep, hidden } = this;
    return (this.#rows ??= computeRows(trace, tree, repeated, { open, pinned, keep, hidden, root: this.subtree }));
  }

  get expanded() {
    return this.filteredOpen ?? this.open;
  }

  get zoomed() {
    return this.from > 0 || this.to < this.model.length;
  }

  /** True at the initial zoom: the whole trace, or the request without the long waits after it. */
  get isInitialZoom() {
    return this.from === 0 && this.to === this.model.initialEnd;
  }

  /** In the order of the tree. */
  get failedSpans() {
    const { trace, tree } = this.model;
    return tree.order.filter((span) => hasFailed(trace, span));
  }

  /** The text to highlight. Rows also have texts that are no field of a span, and these alone are no match. */
  get highlighted() {
    return this.matches.length > 0 ? this.find : '';
  }

  /** @param {number} span */
  isMatch(span) {
    return this.#matching.has(span);
  }

  /** True if a filter, a subtree or a hidden service leaves out spans. */
  get isNarrowed() {
    return this.keep !== null || this.subtree >= 0 || this.hidden.includes(1);
  }

  /** True for the spans that trees show: those in scope, and their ancestors. @param {number} span */
  isShown(span) {
    if (this.hidden[this.model.trace.service[span] ?? 0] || (this.keep && !this.keep[span])) return false;
    return this.subtree < 0 || this.#isBelow(span, this.subtree);
  }

  /** True for the spans that lists and totals include. @param {number} span */
  isInScope(span) {
    return this.isShown(span) && (!this.keep || this.#passesFilter(span));
  }

  /** @param {number} span */
  #passesFilter(span) {
    if (this.only === 'critical') return Boolean(this.model.onCriticalPath[span]);
    return this.only === 'matches' ? this.isMatch(span) : hasFailed(this.model.trace, span);
  }

  /** The group of a row, if it is one. @param {number} row */
  group(row) {
    return this.model.repeated.groups[row - this.model.trace.count];
  }

  /** @param {number} row */
  canOpen(row) {
    const { trace, tree } = this.model;
    if (row >= trace.count) return true;
    const { keep } = this;
    return (tree.below[row] ?? 0) > 0 && (!keep || childrenOf(tree, row).some((child) => keep[child]));
  }

  /** Selects a span and expands its ancestors. @param {number} span */
  select(span) {
    if (span < 0 || span >= this.model.trace.count) return;
    this.selected = span;
    this.row = span;
    if (!this.#hasRow(span)) {
      if (!this.isShown(span)) this.notify('scope');
      if (this.keep && !this.keep[span]) this.setRowFilter('');
      if (this.subtree >= 0 && !this.#isBelow(span, this.subtree)) this.subtree = -1;
      this.hidden[this.model.trace.service[span] ?? 0] = 0;
      reveal(this.model.trace, { open: this.expanded, pinned: this.pinned }, span);
      this.notify('rows');
    }
    if (this.isInitialZoom && endOf(this.model.trace, span) > this.to) this.zoom(0, this.model.length);
    this.notify('selected');
  }

  /** Selects the row of repeated calls, without opening it. @param {number} row */
  selectGroup(row) {
    const parent = this.group(row)?.parent ?? -1;
    if (parent >= 0) {
      this.select(parent);
      this.fold(parent, true);
    }
    this.selectRow(row);
  }

  /** Selects a visible row; for a group, its first span. @param {number} row */
  selectRow(row) {
    this.row = row;
    this.selected = this.group(row)?.members[0] ?? row;
    this.notify('selected');
  }

  /** @param {number} row @param {boolean} [open] */
  fold(row, open = !this.expanded[row]) {
    if (!this.canOpen(row) || Boolean(this.expanded[row]) === open) return;
    this.expanded[row] = open ? 1 : 0;
    this.pinned.delete(row - this.model.trace.count);
    this.notify('rows');
  }

  /** @param {-1 | 1} change */
  changeLevel(change) {
    changeLevel(this.model.trace, this.model.tree, this.expanded, this.rows, change);
    this.notify('rows');
  }

  /** @param {boolean} open */
  foldAll(open) {
    this.expanded.fill(open ? 1 : 0);
    this.pinned.clear();
    this.notify('rows');
  }

  /** Shows only some spans, with their ancestors. @param {RowFilter} only */
  setRowFilter(only) {
    const { trace, onCriticalPath: on, repeated } = this.model;
    this.only = only;
    // A URL sets the filter before its search has a result.
    if (only === '' || (only === 'matches' && this.find === '')) [this.keep, this.filteredOpen] = [null, null];
    else {
      this.keep = only === 'critical' ? on : withAncestors(trace, (span) => this.#passesFilter(span));
      this.filteredOpen = new Uint8Array(this.open.length).fill(1, 0, trace.count);
      if (only !== 'critical') this.filteredOpen.fill(1, trace.count, trace.count + repeated.groups.length);
    }
    this.notify('rows', 'scope', 'matches');
  }

  /** @param {string} text @param {Int32Array} matches */
  setMatches(text, matches) {
    this.find = text;
    this.matches = matches.slice().sort((a, b) => (this.model.rank[a] ?? 0) - (this.model.rank[b] ?? 0));
    this.#matching = new Set(matches);
    if (this.only === 'matches') this.setRowFilter(text ? 'matches' : '');
    this.notify('matches');
  }

  /** Selects the next of some spans in the order of the tree. @param {ArrayLike<number>} spans In that order @param {-1 | 1} step */
  selectNext(spans, step) {
    const { rank } = this.model;
    const index = nextMatchIndex(
      Array.from(spans, (span) => rank[span] ?? 0),
      rank[this.selected] ?? 0,
      step,
    );
    if (index >= 0) this.select(spans[index] ?? -1);
  }

  /** @param {number} from @param {number} to */
  zoom(from, to) {
    const { length } = this.model;
    const minLength = Math.max(length / 1e6, 1);
    this.from = Math.max(0, Math.min(from, length - minLength));
    this.to = Math.min(length, Math.max(to, this.from + minLength));
    this.notify('zoom');
  }

  /** Shows only the subtree of a span; -1 shows all. @param {number} span */
  showSubtree(span) {
    this.subtree = span;
    if (span >= 0) this.expanded[span] = 1;
    this.notify('rows', 'scope');
  }

  /** @param {number} service Its code */
  toggleService(service) {
    this.hidden[service] = this.hidden[service] ? 0 : 1;
    this.notify('rows', 'scope');
  }

  /** Switches to a newer model of the same trace, keeping the expanded rows and the selection. @param {TraceModel} model */
  updateModel(model) {
    const previous = this.model;
    // The client and server spans of a call may share an ID.
    const key = (/** @type {TraceModel['trace']} */ { id, kind }, /** @type {number} */ span) => `${id[span]} ${kind[span]}`;
    const indexByKey = new Map(model.trace.id.map((_, span) => [key(model.trace, span), span]));
    const newIndexOf = (/** @type {number} */ span) => indexByKey.get(key(previous.trace, span)) ?? -1;
    const [open, selected, subtree, hidden] = [this.open, newIndexOf(this.selected), newIndexOf(this.subtree), this.hidden];
    const [wasInitialZoom, wasUnzoomed, pinned] = [this.isInitialZoom, !this.zoomed, this.pinned];
    const isGroup = this.group(this.row) !== undefined;
    this.model = model;
    ({ open: this.open, pinned: this.pinned } = initialExpansion(model.trace, model.tree));
    for (const span of [...pinned.values()].map(newIndexOf)) {
      if ((model.repeated.of[span] ?? -1) >= 0) this.pinned.set(model.repeated.of[span] ?? -1, span);
    }
    for (let span = 0; span < previous.trace.count; span++) {
      const index = newIndexOf(span);
      if (index < 0) continue;
      if ((previous.tree.below[span] ?? 0) > 0) this.open[index] = open[span] ?? 0;
      const [oldGroup, newGroup] = [previous.repeated.of[span] ?? -1, model.repeated.of[index] ?? -1];
      if (oldGroup >= 0 && newGroup >= 0) this.open[model.trace.count + newGroup] = open[previous.trace.count + oldGroup] ?? 0;
    }
    this.hidden = new Uint8Array(model.trace.services.length);
    previous.trace.services.forEach((service, code) => {
      const index = model.trace.services.indexOf(service);
      if (index >= 0) this.hidden[index] = hidden[code] ?? 0;
    });
    this.selected = selected < 0 ? model.root : selected;
    const group = isGroup ? (model.repeated.of[this.selected] ?? -1) : -1;
    this.row = group < 0 ? this.selected : model.trace.count + group;
    this.subtree = subtree;
    if (wasInitialZoom || wasUnzoomed) this.to = wasInitialZoom ? model.initialEnd : model.length;
    this.applyAnalysis(this.#analysis);
    this.matches = this.matches.map(newIndexOf).filter((span) => span >= 0);
    this.#matching = new Set(this.matches);
    this.notify('model', 'rows', 'zoom');
    this.setRowFilter(this.only);
  }

  /** @param {number} row */
  #hasRow(row) {
    return this.rows.id.includes(row);
  }

  /** @param {number} span @param {number} ancestor */
  #isBelow(span, ancestor) {
    const { rank, tree } = this.model;
    const distance = (rank[span] ?? 0) - (rank[ancestor] ?? 0);
    return distance >= 0 && distance <= (tree.below[ancestor] ?? 0);
  }
}
