// The entries of one trace, from top to bottom: who speaks stands at the left, and what is said beside it.

import { make } from '../shared/dom.js';
import { counted, duration } from '../shared/format.js';
import { FORMS, said } from './said.js';
import { failureLine, toolCall } from './tool.js';
import { brief, dotted, tokensInWords } from './usage.js';

/** @typedef {import('./types.js').Transcript} Transcript */
/** @typedef {import('./types.js').Entry} Entry */
/** @typedef {import('./types.js').Message} Message */
/** @typedef {import('./types.js').ModelCall} ModelCall */
/** @typedef {import('./types.js').Setting} Setting */
/** @typedef {import('../shared/dom.js').Child} Child */
/** @typedef {Entry & { inner: Nested[] }} Nested With what happened during it */

const SPEAKERS = { system: 'System', user: 'User', assistant: 'Assistant', tool: 'Tool' };
/** Of a folded text, so many letters are its title. */
const TITLE = 200;

/** The entries of each turn. @param {Transcript} transcript @returns {Nested[][]} */
export function byTurn({ turns, entries }) {
  const nested = entries.map((entry) => /** @type {Nested} */ ({ ...entry, inner: [] }));
  const found = turns.map(() => /** @type {Nested[]} */ ([]));
  for (const entry of nested) (nested[entry.within ?? -1]?.inner ?? found[entry.turn])?.push(entry);
  return found;
}

/** @param {Nested[]} entries @param {Setting} setting @returns {HTMLElement} */
export function entryList(entries, setting) {
  const runs = runsOf(entries);
  const firstAgent = entries.find((entry) => entry.kind === 'agent');
  // The first agent is named beside its answers.
  const shown = runs.filter(([first]) => first !== firstAgent);
  return make(
    'ol',
    { class: 'entries' },
    shown.map((run) => (run[0].earlier ? earlier(run, setting) : item(run, setting))),
  );
}

/** Entries that stand together: all of a history, and what one speaker says in one span. @param {Nested[]} entries */
function runsOf(entries) {
  const voice = (/** @type {Entry} */ entry) => (entry.kind === 'call' ? 'assistant' : 'speaker' in entry && entry.speaker);
  /** @type {[Nested, ...Nested[]][]} */
  const runs = [];
  for (const entry of entries) {
    const run = runs.at(-1);
    const [first] = run ?? [];
    const goesOn = !first?.earlier && entry.kind !== 'call' && first?.span === entry.span && voice(entry) && voice(entry) === voice(first);
    if (run && (entry.earlier ? first?.earlier : goesOn)) run.push(entry);
    else runs.push([entry]);
  }
  return runs;
}

/** @param {string} kind @param {string} who @param {string | null} span @param {...(Child | Child[])} what */
const row = (kind, who, span, ...what) =>
  make('li', { class: `entry by-${kind}`, 'data-of': span }, make('span', { class: 'who' }, who), make('div', { class: 'what' }, ...what));

/** @param {Nested[]} run @param {Setting} setting */
function earlier(run, setting) {
  const entries = run.map(({ earlier: _, ...entry }) => /** @type {Nested} */ (entry));
  const results = run.filter((entry) => entry.kind === 'tool' && entry.result).length;
  const summary = make('summary', {}, `${counted(run.length + results, 'earlier message')}`);
  return row('history', 'Earlier', null, make('details', {}, summary, entryList(entries, setting)));
}

/** @param {[Nested, ...Nested[]]} run @param {Setting} setting */
function item(run, setting) {
  const [first] = run;
  const messages = () => run.map((entry) => 'said' in entry && message(entry, setting));
  switch (first.kind) {
    case 'agent':
      return row(
        'agent',
        'Agent',
        first.span,
        make('a', { href: setting.href(first.span), 'data-span': first.span }, make('b', {}, first.name), ' takes over'),
      );
    case 'failure':
      return row(
        'failure',
        'Agent',
        first.span,
        make('a', { href: setting.href(first.span), 'data-span': first.span }, failureLine(first.failure)),
      );
    case 'tool': {
      const within = first.inner.length > 0 ? entryList(first.inner, setting) : null;
      return row('tool', SPEAKERS.tool, first.duration === null ? null : first.span, toolCall(first, within, setting));
    }
    case 'call':
      return row('assistant', first.agent ?? SPEAKERS.assistant, first.span, callLine(first, setting), messages(), endOfCall(first));
    default: {
      // Within a tool it is an agent that asks.
      const who = first.speaker === 'user' && first.within !== undefined ? 'Task' : SPEAKERS[first.speaker];
      return row(first.speaker, who, null, messages());
    }
  }
}

/** @param {Message} entry @param {Setting} setting */
function message({ kind, speaker, said: excerpt }, { signal }) {
  if (kind === 'attachment') return make('p', { class: 'second attachment' }, `Attached: ${excerpt.text}`);
  const text = said(excerpt, FORMS.message, signal);
  if (kind === 'text' && speaker !== 'system') return text;
  // The beginning is drawn by the style sheet: so the text is on the page once, also for those who search or hear it.
  const title = make(
    'summary',
    { 'data-begins': excerpt.text.slice(0, TITLE).replace(/\s+/g, ' ') },
    kind === 'text' ? 'Instructions' : 'Reasoning',
  );
  return make('details', { class: 'folded' }, title, text);
}

/** @param {ModelCall} call @param {Setting} setting */
function callLine(call, { href, currency }) {
  const facts = [
    ...tokensInWords(call.tokens),
    call.firstTokenSeconds !== null && `first token after ${duration(call.firstTokenSeconds * 1e9)}`,
    call.repeated > 0 && `${counted(call.repeated, 'earlier message')} resent as context`,
  ].filter(Boolean);
  return make(
    'a',
    { class: 'call second small', href: href(call.span), 'data-span': call.span, title: facts.join('\n') || null },
    dotted([
      call.model ?? 'a model',
      call.operation === 'embeddings' && 'embeddings',
      brief(call, currency),
      duration(call.duration),
      call.repeated > 0 && `${counted(call.repeated, 'earlier message')} as context`,
    ]),
  );
}

/** What went wrong. @param {ModelCall} call */
function endOfCall({ failure, finishReason, isCut }) {
  const warning = (/** @type {string} */ text) => make('p', { class: 'warning small' }, text);
  return [
    failure !== null && failureLine(failure),
    /^(length|max_(output_)?tokens)$/i.test(finishReason ?? '') && warning('The response was truncated at the token limit.'),
    /^(content.filter|safety|refusal)$/i.test(finishReason ?? '') && warning('The provider stopped this response.'),
    isCut && warning('The sender truncated some messages of this call.'),
  ];
}

/** Says how to have messages recorded, where no call has any. @param {Transcript} transcript */
export function withoutContent({ entries }) {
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
export const leftOut = ({ leftOut }) =>
  leftOut > 0 &&
  make('p', { class: 'warning small no-content' }, `${counted(leftOut, 'more entry', 'more entries')} not shown. The totals include them.`);
