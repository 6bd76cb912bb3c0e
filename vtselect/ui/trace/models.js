// What a trace says of models, tools and agents: its sums below the head, and tokens and cost in the rows. Other traces show nothing of it.

import { brief, sums } from '../conversation/usage.js';
import { link, watch } from '../shared/address.js';
import { json } from '../shared/api.js';
import { fill, make } from '../shared/dom.js';
import { inOneLine } from './laid_out.js';
import { attributeOf, nameOf } from './outline.js';
import { viewName } from './tools.js';

/** @typedef {import('./view.js').View} View */
/** @typedef {import('./model.js').Model} Model */
/** @typedef {import('../conversation/types.js').Transcript} Transcript */
/** @typedef {{ tokens: { input: number | null, output: number | null }, cost: number | null, lacksCost: boolean }} Sum */

/** Letters of a tool's arguments that a row could show. */
const ARGUMENTS = 120;

/** Reads the transcript into the view, and again when more spans have come. Messages are read once somebody wants them. @param {View} view @param {AbortSignal} signal */
export function transcriptReader(view, signal) {
  let [asked, spans] = [0, 0];
  let hasMessages = viewName() === 'conversation';
  const read = async () => {
    const number = ++asked;
    const found = await json(
      'ui/conversation',
      { trace_id: view.model.trace.traceId, detail: hasMessages ? 'messages' : 'calls' },
      { signal },
    ).then(
      ({ value, partial }) => /** @type {Transcript} */ ({ ...value, partial, hasMessages }),
      (error) => (error instanceof Error ? error : new Error(String(error))),
    );
    if (number !== asked || signal.aborted) return;
    if (found instanceof Error) view.transcriptError = found;
    else [view.transcript, view.transcriptError] = [found, null];
    view.tell('transcript');
  };
  view.watch(['model'], () => {
    if (spans !== view.model.spans) void read();
    spans = view.model.spans;
  });
  watch(() => {
    if (hasMessages || viewName() !== 'conversation') return;
    hasMessages = true;
    void read();
  }, signal);
  return read;
}

/** The line of sums. It also keeps the view's remarks. @param {View} view @param {{ attribute: string }} source */
export function modelSums(view, source) {
  const element = make('p', { class: 'model-sums', hidden: true });
  view.watch(['transcript', 'model'], () => {
    const { transcript } = view;
    const turn = transcript?.turns[0];
    element.hidden = !turn;
    if (!transcript || !turn) return;
    // An attribute that somebody chose for the rows comes first.
    view.remarks = source.attribute ? new Map() : remarksOf(view.model, transcript);
    const whole = (/** @type {string} */ id) =>
      make('a', { class: 'act cut', href: link('conversation', { id, turn: turn.traceId }) }, 'Full conversation ', make('bdi', {}, id));
    fill(element, sums(transcript), turn.conversations.map(whole));
  });
  return element;
}

/** @param {number | null} a @param {number | null} b */
const plus = (a, b) => (a === null ? b : a + (b ?? 0));

/** @param {Sum | undefined} a @param {Sum | undefined} b @returns {Sum | undefined} */
function together(a, b) {
  if (!a || !b) return a ?? b;
  const tokens = { input: plus(a.tokens.input, b.tokens.input), output: plus(a.tokens.output, b.tokens.output) };
  return { tokens, cost: plus(a.cost, b.cost), lacksCost: a.lacksCost || b.lacksCost };
}

/** What the rows of models, tools and agents show, and those of groups with models in them. @param {Model} model @param {Transcript} transcript */
function remarksOf({ trace, tree, repeated }, { entries, currency }) {
  const places = new Map(trace.id.map((id, span) => [id, span]));
  const placed = entries.flatMap((entry) => (places.has(entry.span) ? [{ entry, span: places.get(entry.span) ?? 0 }] : []));
  /** With all below it. @type {Map<number, Sum | undefined>} */
  const used = new Map();
  for (const { entry, span } of placed) {
    if (entry.kind === 'call') used.set(span, { ...entry, lacksCost: entry.cost === null && entry.tokens.input !== null });
  }
  for (const span of tree.order.toReversed()) {
    const up = trace.parent[span] ?? -1;
    if (up >= 0 && used.has(span)) used.set(up, together(used.get(up), used.get(span)));
  }
  // A sum that lacks some calls would look like the whole.
  const text = (/** @type {Sum | undefined} */ sum) => (sum ? brief({ ...sum, cost: sum.lacksCost ? null : sum.cost }, currency) : '');

  /** @type {Map<number, string>} */
  const remarks = new Map();
  for (const [span, sum] of used) if (!attributeOf(trace, span)) remarks.set(span, text(sum));
  for (const { entry, span } of placed) {
    if (entry.kind === 'call') {
      const isNamed = nameOf(trace, span).includes(entry.model ?? '');
      remarks.set(span, [entry.failure, brief(entry, currency), !isNamed && entry.model].filter(Boolean).join(' '));
    }
    if (entry.kind === 'tool' && entry.duration !== null) {
      const remark = entry.failure || (entry.arguments && inOneLine(entry.arguments).slice(0, ARGUMENTS));
      if (remark) remarks.set(span, remark);
    }
  }
  repeated.groups.forEach(({ members }, group) => {
    remarks.set(trace.count + group, text(members.map((span) => used.get(span)).reduce(together, undefined)));
  });
  return remarks;
}
