// What a person sees of a trace now: selection, rows, matches, zoom. Views draw it and tell it what was clicked; none knows another.

import { FAILED, endOf } from './outline.js';
import { changeLevel, openAtFirst, reveal, rowsOf, withAncestors } from './rows.js';
import { nextOf } from './find.js';
import { childrenOf } from './tree.js';

/** @typedef {import('./model.js').Model} Model */
/** @typedef {import('./rows.js').Rows} Rows */
/** @typedef {import('./types.js').Cause} Cause */
/** @typedef {import('./types.js').Judgement} Judgement */
/** @typedef {'model' | 'rows' | 'selected' | 'matches' | 'zoom' | 'causes' | 'transcript'} Aspect What may change */
/** @typedef {'' | 'matches' | 'failed' | 'critical'} Only */

export class View {
  /** @type {{ aspects: Aspect[], act: () => void }[]} */
  #watchers = [];
  /** @type {Set<Aspect>} */
  #changed = new Set();
  /** @type {Rows | null} */
  #rows = null;
  /** @type {Judgement} */
  #said = { causes: [], waits: [] };

  /** @param {Model} model */
  constructor(model) {
    this.model = model;
    const { open, pinned } = openAtFirst(model.trace, model.tree);
    this.open = open;
    this.pinned = pinned;
    /** What is open while only some spans are shown. @type {Uint8Array | null} */
    this.openOnly = null;
    /** @type {Uint8Array | null} */
    this.keep = null;
    this.hidden = new Uint8Array(model.trace.services.length);
    /** The selected span, and the row that has the keys: they differ on groups. */
    this.selected = model.root;
    this.row = model.root;
    this.find = '';
    this.matches = new Int32Array(0);
    /** @type {Only} */
    this.only = '';
    this.subtree = -1;
    this.from = 0;
    this.to = model.home;
    /** @type {Cause[]} */
    this.causes = [];
    /** By span. @type {Map<number, import('./types.js').Wait>} */
    this.waits = new Map();
    /** What models and tools said and did, once it is read. @type {import('../conversation/types.js').Transcript | null} */
    this.transcript = null;
    /** @type {Error | null} */
    this.transcriptError = null;
    /** By row: what it shows of that, in place of an attribute. @type {Map<number, string>} */
    this.remarks = new Map();
    this.judge(this.#said);
  }

  /** Takes what the server says of the trace. @param {Judgement} said */
  judge(said) {
    const { model } = this;
    this.#said = said;
    this.waits = new Map(model.placed([...model.trace.alone.waits, ...said.waits]).map((wait) => [wait.span, wait]));
    this.causes = model.placed(said.causes).map((cause) => {
      const isGroup = cause.reason.startsWith('repeated');
      return { ...cause, group: isGroup ? model.repeated.groups[model.trace.group[cause.span] ?? -1] : undefined };
    });
    this.tell('causes');
  }

  /** @param {Aspect[]} aspects @param {() => void} act Called once after changes of any of them */
  watch(aspects, act) {
    this.#watchers.push({ aspects, act });
    act();
  }

  /** @param {...Aspect} aspects */
  tell(...aspects) {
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
    const { openNow: open, pinned, keep, hidden } = this;
    return (this.#rows ??= rowsOf(trace, tree, repeated, { open, pinned, keep, hidden, root: this.subtree }));
  }

  get openNow() {
    return this.openOnly ?? this.open;
  }

  get zoomed() {
    return this.from > 0 || this.to < this.model.length;
  }

  /** Whether the time is that which is shown at first: all, or the request without the long waits after it. */
  get atHome() {
    return this.from === 0 && this.to === this.model.home;
  }

  /** In the order of the tree. */
  get failedSpans() {
    const { trace, tree } = this.model;
    return tree.order.filter((span) => trace.status[span] === FAILED);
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

  /** Selects a span, and opens what is above it. @param {number} span */
  select(span) {
    if (span < 0 || span >= this.model.trace.count) return;
    this.selected = span;
    this.row = span;
    if (!this.#hasRow(span)) {
      if (this.keep && !this.keep[span]) this.show('');
      if (this.subtree >= 0 && !this.#isBelow(span, this.subtree)) this.subtree = -1;
      this.hidden[this.model.trace.service[span] ?? 0] = 0;
      reveal(this.model.trace, { open: this.openNow, pinned: this.pinned }, span);
      this.tell('rows');
    }
    if (this.atHome && endOf(this.model.trace, span) > this.to) this.zoom(0, this.model.length);
    this.tell('selected');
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

  /** Selects a row that is shown; of a group, its first span. @param {number} row */
  selectRow(row) {
    this.row = row;
    this.selected = this.group(row)?.members[0] ?? row;
    this.tell('selected');
  }

  /** @param {number} row @param {boolean} [open] */
  fold(row, open = !this.openNow[row]) {
    if (!this.canOpen(row) || Boolean(this.openNow[row]) === open) return;
    this.openNow[row] = open ? 1 : 0;
    this.pinned.delete(row - this.model.trace.count);
    this.tell('rows');
  }

  /** @param {-1 | 1} change */
  level(change) {
    changeLevel(this.model.trace, this.model.tree, this.openNow, this.rows, change);
    this.tell('rows');
  }

  /** Shows only some spans, with what is above them. @param {Only} only */
  show(only) {
    const { trace, on, repeated } = this.model;
    this.only = only;
    if (only === '') [this.keep, this.openOnly] = [null, null];
    else {
      const matching = only === 'matches' ? new Set(this.matches) : null;
      this.keep =
        only === 'critical' ? on : withAncestors(trace, (span) => (matching ? matching.has(span) : trace.status[span] === FAILED));
      this.openOnly = new Uint8Array(this.open.length).fill(1, 0, trace.count);
      if (only !== 'critical') this.openOnly.fill(1, trace.count, trace.count + repeated.groups.length);
    }
    this.tell('rows', 'matches');
  }

  /** @param {string} text @param {Int32Array} matches */
  found(text, matches) {
    this.find = text;
    this.matches = matches.slice().sort((a, b) => (this.model.rank[a] ?? 0) - (this.model.rank[b] ?? 0));
    if (this.only === 'matches') this.show(text ? 'matches' : '');
    this.tell('matches');
  }

  /** Selects the next of some spans in the order of the tree. @param {ArrayLike<number>} spans In that order @param {-1 | 1} step */
  next(spans, step) {
    const { rank } = this.model;
    const at = nextOf(
      Array.from(spans, (span) => rank[span] ?? 0),
      rank[this.selected] ?? 0,
      step,
    );
    if (at >= 0) this.select(spans[at] ?? -1);
  }

  /** @param {number} from @param {number} to */
  zoom(from, to) {
    const { length } = this.model;
    const least = Math.max(length / 1e6, 1);
    this.from = Math.max(0, Math.min(from, length - least));
    this.to = Math.min(length, Math.max(to, this.from + least));
    this.tell('zoom');
  }

  /** Only what is below a span, or all again. @param {number} span */
  alone(span) {
    this.subtree = span;
    if (span >= 0) this.openNow[span] = 1;
    this.tell('rows');
  }

  /** @param {number} service Its code */
  hide(service) {
    this.hidden[service] = this.hidden[service] ? 0 : 1;
    this.tell('rows');
  }

  /** Goes on with a newer state of the same trace. What was open and selected stays so. @param {Model} model */
  renew(model) {
    const before = this.model;
    // Both ends of a call may have the same id.
    const key = (/** @type {Model['trace']} */ { id, kind }, /** @type {number} */ span) => `${id[span]} ${kind[span]}`;
    const same = new Map(model.trace.id.map((_, span) => [key(model.trace, span), span]));
    const now = (/** @type {number} */ span) => same.get(key(before.trace, span)) ?? -1;
    const [open, selected, subtree, hidden] = [this.open, now(this.selected), now(this.subtree), this.hidden];
    const [atHome, whole, pinned] = [this.atHome, !this.zoomed, this.pinned];
    const isGroup = this.group(this.row) !== undefined;
    this.model = model;
    ({ open: this.open, pinned: this.pinned } = openAtFirst(model.trace, model.tree));
    for (const span of [...pinned.values()].map(now)) {
      if ((model.repeated.of[span] ?? -1) >= 0) this.pinned.set(model.repeated.of[span] ?? -1, span);
    }
    for (let span = 0; span < before.trace.count; span++) {
      const place = now(span);
      if (place < 0) continue;
      if ((before.tree.below[span] ?? 0) > 0) this.open[place] = open[span] ?? 0;
      const [was, is] = [before.repeated.of[span] ?? -1, model.repeated.of[place] ?? -1];
      if (was >= 0 && is >= 0) this.open[model.trace.count + is] = open[before.trace.count + was] ?? 0;
    }
    this.hidden = new Uint8Array(model.trace.services.length);
    before.trace.services.forEach((service, code) => {
      const at = model.trace.services.indexOf(service);
      if (at >= 0) this.hidden[at] = hidden[code] ?? 0;
    });
    this.selected = selected < 0 ? model.root : selected;
    const group = isGroup ? (model.repeated.of[this.selected] ?? -1) : -1;
    this.row = group < 0 ? this.selected : model.trace.count + group;
    this.subtree = subtree;
    if (atHome || whole) this.to = atHome ? model.home : model.length;
    this.judge(this.#said);
    this.matches = this.matches.map(now).filter((span) => span >= 0);
    this.tell('model', 'rows', 'zoom');
    this.show(this.only);
  }

  /** @param {number} row */
  #hasRow(row) {
    return this.rows.id.includes(row);
  }

  /** @param {number} span @param {number} top */
  #isBelow(span, top) {
    const { rank, tree } = this.model;
    const ahead = (rank[span] ?? 0) - (rank[top] ?? 0);
    return ahead >= 0 && ahead <= (tree.below[top] ?? 0);
  }
}
