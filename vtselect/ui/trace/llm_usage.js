// LLM usage of a trace: totals below the header, and tokens and cost in the rows. Hidden for traces without LLM spans.

import { formatUsage, usageTotals } from '../conversation/usage.js';
import { pageUrl, onUrlChange } from '../shared/address.js';
import { fetchJson } from '../shared/api.js';
import { setChildren, make } from '../shared/dom.js';
import { oneLineJson } from './pretty_json.js';
import { attributeOf, nameOf } from './outline.js';
import { viewName } from './tools.js';

/** @typedef {import('./view.js').TraceView} TraceView */
/** @typedef {import('./model.js').TraceModel} TraceModel */
/** @typedef {import('../conversation/types.js').Transcript} Transcript */
/** @typedef {{ tokens: { input: number | null, output: number | null }, cost: number | null, lacksCost: boolean }} UsageSum */

/** Maximum number of characters of tool arguments shown in a row. */
const MAX_ARGUMENT_CHARS = 120;

/**
 * Loads the transcript into the view, and reloads it when spans arrive. Messages are loaded only when they are needed.
 * @param {TraceView} view
 * @param {AbortSignal} signal
 */
export function transcriptReader(view, signal) {
  let [latestRequest, spans] = [0, 0];
  let hasMessages = viewName() === 'conversation';
  const read = async () => {
    const requestId = ++latestRequest;
    const found = await fetchJson(
      'ui/conversation',
      { trace_id: view.model.trace.traceId, detail: hasMessages ? 'messages' : 'calls' },
      { signal },
    ).then(
      ({ value, partial }) => /** @type {Transcript} */ ({ ...value, partial, hasMessages }),
      (error) => (error instanceof Error ? error : new Error(String(error))),
    );
    if (requestId !== latestRequest || signal.aborted) return;
    if (found instanceof Error) view.transcriptError = found;
    else [view.transcript, view.transcriptError] = [found, null];
    view.notify('transcript');
  };
  view.watch(['model'], () => {
    if (spans !== view.model.spans) void read();
    spans = view.model.spans;
  });
  onUrlChange(() => {
    if (hasMessages || viewName() !== 'conversation') return;
    hasMessages = true;
    void read();
  }, signal);
  return read;
}

/** The totals line. It also updates the view's row remarks. @param {TraceView} view @param {{ attribute: string }} source */
export function llmTotals(view, source) {
  const element = make('p', { class: 'model-sums', hidden: true });
  view.watch(['transcript', 'model'], () => {
    const { transcript } = view;
    const turn = transcript?.turns[0];
    element.hidden = !turn;
    if (!transcript || !turn) return;
    // An attribute that the user chose for the rows takes precedence.
    view.remarks = source.attribute ? new Map() : remarksOf(view.model, transcript);
    const conversationLink = (/** @type {string} */ id) =>
      make('a', { class: 'act cut', href: pageUrl('conversation', { id, turn: turn.traceId }) }, 'Full conversation ', make('bdi', {}, id));
    setChildren(element, usageTotals(transcript), turn.conversations.map(conversationLink));
  });
  return element;
}

/** @param {number | null} a @param {number | null} b */
const plus = (a, b) => (a === null ? b : a + (b ?? 0));

/** @param {UsageSum | undefined} a @param {UsageSum | undefined} b @returns {UsageSum | undefined} */
function addUsage(a, b) {
  if (!a || !b) return a ?? b;
  const tokens = { input: plus(a.tokens.input, b.tokens.input), output: plus(a.tokens.output, b.tokens.output) };
  return { tokens, cost: plus(a.cost, b.cost), lacksCost: a.lacksCost || b.lacksCost };
}

/**
 * Remarks for the rows of models, tools and agents, and for groups that contain model calls.
 * @param {TraceModel} model
 * @param {Transcript} transcript
 */
function remarksOf({ trace, tree, repeated }, { entries, currency }) {
  const indexes = new Map(trace.id.map((id, span) => [id, span]));
  const located = entries.flatMap((entry) => (indexes.has(entry.span) ? [{ entry, span: indexes.get(entry.span) ?? 0 }] : []));
  /** Usage of each span, including its descendants. @type {Map<number, UsageSum | undefined>} */
  const usageBySpan = new Map();
  for (const { entry, span } of located) {
    if (entry.kind === 'call') usageBySpan.set(span, { ...entry, lacksCost: entry.cost === null && entry.tokens.input !== null });
  }
  for (const span of tree.order.toReversed()) {
    const parent = trace.parent[span] ?? -1;
    if (parent >= 0 && usageBySpan.has(span)) usageBySpan.set(parent, addUsage(usageBySpan.get(parent), usageBySpan.get(span)));
  }
  // Omit the cost if some calls have no price, because a partial sum would look like the total.
  const text = (/** @type {UsageSum | undefined} */ sum) =>
    sum ? formatUsage({ ...sum, cost: sum.lacksCost ? null : sum.cost }, currency) : '';

  /** @type {Map<number, string>} */
  const remarks = new Map();
  for (const [span, sum] of usageBySpan) if (!attributeOf(trace, span)) remarks.set(span, text(sum));
  for (const { entry, span } of located) {
    if (entry.kind === 'call') {
      const isNamed = nameOf(trace, span).includes(entry.model ?? '');
      remarks.set(span, [entry.failure, formatUsage(entry, currency), !isNamed && entry.model].filter(Boolean).join(' '));
    }
    if (entry.kind === 'tool' && entry.duration !== null) {
      const remark = entry.failure || (entry.arguments && oneLineJson(entry.arguments).slice(0, MAX_ARGUMENT_CHARS));
      if (remark) remarks.set(span, remark);
    }
  }
  repeated.groups.forEach(({ members }, group) => {
    remarks.set(trace.count + group, text(members.map((span) => usageBySpan.get(span)).reduce(addUsage, undefined)));
  });
  return remarks;
}
