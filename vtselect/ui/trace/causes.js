// The line *Unusual here*: at most three spans to blame, each a click away.

import { showAnswers } from '../shared/answers.js';
import { json } from '../shared/api.js';
import { place } from '../shared/colour.js';
import { make } from '../shared/dom.js';
import { count, duration } from '../shared/format.js';
import { nameOf, serviceOf } from './outline.js';

/** @typedef {import('./view.js').View} View */
/** @typedef {import('./types.js').Cause} Cause */
/** @typedef {import('./types.js').Source} Source */
/** @typedef {import('../shared/dom.js').Child} Child */

const LATE = 1000;
/** What is said where there is no cause. Nothing is called fine that was not looked at. */
const NOTHING = {
  asking: 'Comparing …',
  compared: 'No anomalies.',
  few: 'No errors. The preceding hour has too few calls for a baseline.',
  partial: 'No anomalies in the data that could be read.',
  failed: 'No errors. The baseline could not be read.',
  file: 'No anomalies.',
};

/** @param {View} view @param {Source} source @param {AbortSignal} signal */
export function causes(view, source, signal) {
  const element = make('section', { class: 'answers', 'aria-label': 'Anomalies' });
  /** Messages of failures by the span's id. @type {Map<string, string>} */
  const messages = new Map();
  /** @type {keyof typeof NOTHING} */
  let state = source.fromFile ? 'file' : 'asking';
  let asked = 0;

  /** @param {import('./types.js').Judgement} said */
  const take = (said) => {
    view.judge(said);
    const failed = view.causes.find((cause) => cause.failed);
    const id = failed && view.model.trace.id[failed.span];
    if (!id || messages.has(id)) return;
    source.spans([id], signal).then(
      ([span]) => {
        const thrown = span?.events.flatMap((event) => event.attributes).find((attribute) => attribute.key === 'exception.message');
        messages.set(id, span?.message || thrown?.value || '');
        draw();
      },
      () => {},
    );
  };
  const draw = () => {
    const found = view.causes.map((cause) => item(view, cause, messages));
    const against = source.fromFile
      ? 'in this file'
      : state === 'failed' || state === 'few'
        ? 'in this trace only'
        : 'compared with the preceding hour';
    showAnswers(element, { title: 'Anomalies', against, nothing: [NOTHING[state]] }, found);
  };

  view.watch(['model'], () => {
    const round = ++asked;
    const { trace } = view.model;
    if (source.fromFile) return take(trace.alone);
    // What is usual decides about the order: without it only where it takes long.
    const late = setTimeout(() => state === 'asking' && round === asked && take(trace.alone), LATE);
    /** @param {typeof state} now @param {import('./types.js').Judgement} said */
    const end = (now, said) => {
      clearTimeout(late);
      if (round !== asked || signal.aborted) return;
      state = now;
      take(said);
    };
    json('ui/unusual', { trace_id: trace.traceId }, { signal }).then(
      ({ value, partial }) => end(partial ? 'partial' : value.known_operations > 0 ? 'compared' : 'few', value),
      () => end('failed', trace.alone),
    );
  });
  view.watch(['causes'], draw);
  return element;
}

/** `usually once`, of a number of calls. @param {number} calls */
export const usualCalls = (calls) => ['never', 'once', 'twice'][calls] ?? `${count(calls)} times`;

/** @param {View} view @param {Cause} cause @returns {Child[]} */
function reason(view, { span, reason, usual, group }) {
  const loud = (/** @type {string} */ text) => make('b', { class: reason === 'repeated as usual' ? null : 'warning' }, text);
  if (group) {
    const usually = reason === 'repeated as usual' ? ', as usual' : usual !== null && `, usually ${usualCalls(usual)}`;
    return [loud(`×${count(group.members.length)}`), `, sequential, ${duration(group.total)}`, usually];
  }
  const usually = usual !== null && `, usually ${duration(usual)}`;
  if (reason === 'slow') return [loud(duration(view.model.trace.duration[span] ?? 0)), usually];
  if (reason === 'waited') return ['waited ', loud(duration(view.waits.get(span)?.waited ?? 0)), usually || ' in a queue'];
  return [];
}

/** @param {View} view @param {Cause} cause @param {Map<string, string>} messages */
function item(view, cause, messages) {
  const { trace } = view.model;
  const { span, group } = cause;
  const why = reason(view, cause);
  if (cause.failed) {
    const message = messages.get(trace.id[span] ?? '') || 'failed';
    why.push(why.length ? ' · ' : '', make('span', { class: 'failed' }, make('b', { class: 'exclaim' }, '!'), message));
  }
  // Who waited may be in another trace.
  const named = group ?? (cause.reason === 'waited' ? view.waits.get(span) : undefined);
  const { service, name } = named ?? { service: serviceOf(trace, span), name: nameOf(trace, span) };
  const select = () => (group ? view.selectGroup(trace.count + (trace.group[span] ?? 0)) : view.select(span));
  return make(
    'button',
    {
      type: 'button',
      class: `answer ${group || service === serviceOf(trace, span) ? view.model.colour(span, group) : `s${place(service)}`}`,
      onclick: select,
    },
    make('span', { class: 'cut' }, make('span', { class: 'mark' }), service, ' ', make('b', {}, name)),
    make('span', { class: cause.failed ? 'cut' : null }, why),
  );
}
