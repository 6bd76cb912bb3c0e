// Renders the entries of one trace in order, with the speaker on the left and the content on the right.

import { make } from '../shared/dom.js';
import { pluralize, duration } from '../shared/format.js';
import { MESSAGE_FORMATS, messageBody } from './message_body.js';
import { failureLine, toolCall } from './tool.js';
import { formatUsage, joinWithDots, describeTokens } from './usage.js';

/** @typedef {import('./types.js').Transcript} Transcript */
/** @typedef {import('./types.js').Entry} Entry */
/** @typedef {import('./types.js').Message} Message */
/** @typedef {import('./types.js').ModelCall} ModelCall */
/** @typedef {import('./types.js').RenderContext} RenderContext */
/** @typedef {import('../shared/dom.js').Child} Child */
/** @typedef {Entry & { inner: NestedEntry[] }} NestedEntry An entry with the entries nested in it */

const SPEAKERS = { system: 'System', user: 'User', assistant: 'Assistant', tool: 'Tool' };
/** Number of characters of a collapsed text that serve as its preview. */
const PREVIEW_CHARS = 200;

/** The entries of each turn. @param {Transcript} transcript @returns {NestedEntry[][]} */
export function entriesByTurn({ turns, entries }) {
  const nested = entries.map((entry) => /** @type {NestedEntry} */ ({ ...entry, inner: [] }));
  const found = turns.map(() => /** @type {NestedEntry[]} */ ([]));
  for (const entry of nested) (nested[entry.within ?? -1]?.inner ?? found[entry.turn])?.push(entry);
  return found;
}

/** @param {NestedEntry[]} entries @param {RenderContext} context @returns {HTMLElement} */
export function entryList(entries, context) {
  const groups = groupEntries(entries);
  const firstAgent = entries.find((entry) => entry.kind === 'agent');
  // The first agent needs no row: it is named next to its responses.
  const shown = groups.filter(([first]) => first !== firstAgent);
  return make(
    'ol',
    { class: 'entries' },
    shown.map((group) => (group[0].earlier ? historyRow(group, context) : groupRow(group, context))),
  );
}

/** Groups consecutive entries: all earlier history, or the messages of one speaker in one span. @param {NestedEntry[]} entries */
function groupEntries(entries) {
  const speakerOf = (/** @type {Entry} */ entry) => (entry.kind === 'call' ? 'assistant' : 'speaker' in entry && entry.speaker);
  /** @type {[NestedEntry, ...NestedEntry[]][]} */
  const groups = [];
  for (const entry of entries) {
    const group = groups.at(-1);
    const [first] = group ?? [];
    const continuesGroup =
      !first?.earlier && entry.kind !== 'call' && first?.span === entry.span && speakerOf(entry) && speakerOf(entry) === speakerOf(first);
    if (group && (entry.earlier ? first?.earlier : continuesGroup)) group.push(entry);
    else groups.push([entry]);
  }
  return groups;
}

/** @param {string} kind @param {string} speakerLabel @param {string | null} span @param {...(Child | Child[])} content */
const row = (kind, speakerLabel, span, ...content) =>
  make(
    'li',
    { class: `entry by-${kind}`, 'data-of': span },
    make('span', { class: 'who' }, speakerLabel),
    make('div', { class: 'what' }, ...content),
  );

/** @param {NestedEntry[]} group @param {RenderContext} context */
function historyRow(group, context) {
  const entries = group.map(({ earlier: _, ...entry }) => /** @type {NestedEntry} */ (entry));
  const results = group.filter((entry) => entry.kind === 'tool' && entry.result).length;
  const summary = make('summary', {}, `${pluralize(group.length + results, 'earlier message')}`);
  return row('history', 'Earlier', null, make('details', {}, summary, entryList(entries, context)));
}

/** @param {[NestedEntry, ...NestedEntry[]]} group @param {RenderContext} context */
function groupRow(group, context) {
  const [first] = group;
  const messages = () => group.map((entry) => 'said' in entry && message(entry, context));
  switch (first.kind) {
    case 'agent':
      return row(
        'agent',
        'Agent',
        first.span,
        make('a', { href: context.href(first.span), 'data-span': first.span }, make('b', {}, first.name), ' takes over'),
      );
    case 'failure':
      return row(
        'failure',
        'Agent',
        first.span,
        make('a', { href: context.href(first.span), 'data-span': first.span }, failureLine(first.failure)),
      );
    case 'tool': {
      const nested = first.inner.length > 0 ? entryList(first.inner, context) : null;
      return row('tool', SPEAKERS.tool, first.duration === null ? null : first.span, toolCall(first, nested, context));
    }
    case 'call':
      return row('assistant', first.agent ?? SPEAKERS.assistant, first.span, callLine(first, context), messages(), callWarnings(first));
    default: {
      // Inside a tool call, the "user" is the calling agent.
      const speakerLabel = first.speaker === 'user' && first.within !== undefined ? 'Task' : SPEAKERS[first.speaker];
      return row(first.speaker, speakerLabel, null, messages());
    }
  }
}

/** @param {Message} entry @param {RenderContext} setting */
function message({ kind, speaker, said: excerpt }, { signal }) {
  if (kind === 'attachment') return make('p', { class: 'second attachment' }, `Attached: ${excerpt.text}`);
  const text = messageBody(excerpt, MESSAGE_FORMATS.message, signal);
  if (kind === 'text' && speaker !== 'system') return text;
  // CSS renders the preview, so that find-in-page and screen readers see the text only once.
  const title = make(
    'summary',
    { 'data-begins': excerpt.text.slice(0, PREVIEW_CHARS).replace(/\s+/g, ' ') },
    kind === 'text' ? 'Instructions' : 'Reasoning',
  );
  return make('details', { class: 'folded' }, title, text);
}

/** @param {ModelCall} call @param {RenderContext} setting */
function callLine(call, { href, currency }) {
  const facts = [
    ...describeTokens(call.tokens),
    call.firstTokenSeconds !== null && `first token after ${duration(call.firstTokenSeconds * 1e9)}`,
    call.repeated > 0 && `${pluralize(call.repeated, 'earlier message')} resent as context`,
  ].filter(Boolean);
  return make(
    'a',
    { class: 'call second small', href: href(call.span), 'data-span': call.span, title: facts.join('\n') || null },
    joinWithDots([
      call.model ?? 'a model',
      call.operation === 'embeddings' && 'embeddings',
      formatUsage(call, currency),
      duration(call.duration),
      call.repeated > 0 && `${pluralize(call.repeated, 'earlier message')} as context`,
    ]),
  );
}

/** Failure and truncation notes for a model call. @param {ModelCall} call */
function callWarnings({ failure, finishReason, isCut }) {
  const warning = (/** @type {string} */ text) => make('p', { class: 'warning small' }, text);
  return [
    failure !== null && failureLine(failure),
    /^(length|max_(output_)?tokens)$/i.test(finishReason ?? '') && warning('The response was truncated at the token limit.'),
    /^(content.filter|safety|refusal)$/i.test(finishReason ?? '') && warning('The provider stopped this response.'),
    isCut && warning('The sender truncated some messages of this call.'),
  ];
}

/** Explains how to enable message recording, if no call has messages. @param {Transcript} transcript */
export function missingContentNote({ entries }) {
  const isChat = (/** @type {Entry} */ entry) => entry.kind === 'call' && entry.operation !== 'embeddings';
  if (!entries.some(isChat) || entries.some((entry) => 'said' in entry || (entry.kind === 'call' && entry.hasContent))) return null;
  return make(
    'p',
    { class: 'second small no-content' },
    'No messages were recorded for these calls. Most instrumentations record them only on request. For OpenTelemetry, set ',
    make('code', {}, 'OTEL_INSTRUMENTATION_GENAI_CAPTURE_MESSAGE_CONTENT'),
    '.',
  );
}

/** @param {import('./types.js').Turn} turn */
export const omittedEntriesNote = ({ leftOut: omittedEntriesNote }) =>
  omittedEntriesNote > 0 &&
  make(
    'p',
    { class: 'warning small no-content' },
    `${pluralize(omittedEntriesNote, 'more entry', 'more entries')} not shown. The totals include them.`,
  );
