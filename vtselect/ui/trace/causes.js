// The line *Unusual here*: at most three spans to blame, each a click away.

import { showAnswers } from '../shared/answers.js';
import { make } from '../shared/dom.js';
import { count, duration } from '../shared/format.js';
import { nameOf, serviceOf } from './outline.js';
import { unusual } from './unusual.js';
import { usualOf } from './usual.js';

/** @typedef {import('./view.js').View} View */
/** @typedef {import('./unusual.js').Cause} Cause */
/** @typedef {import('./types.js').Source} Source */

const LATE = 1000;

/** @param {View} view @param {Source} source @param {AbortSignal} signal */
export function causes(view, source, signal) {
  const element = make('section', { class: 'answers', 'aria-label': 'Unusual here' });
  /** Messages of failures by the span's id. @type {Map<string, string>} */
  const messages = new Map();
  let usual = new Map();
  let known = source.fromFile;
  let asked = 0;

  const judge = () => {
    const { model } = view;
    view.causes = unusual(model.trace, model.tree, { root: model.root, on: model.on, groups: model.repeated.groups, usual });
    view.tell('causes');
    const failed = view.causes.find((cause) => cause.failed);
    const id = failed && model.trace.id[failed.span];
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
    let nothing = 'Nothing stands out.';
    if (!known) nothing = 'Comparing …';
    else if (usual.size === 0 && !source.fromFile) nothing += ' There were too few calls to say what is usual.';
    showAnswers(
      element,
      { title: 'Unusual here', against: source.fromFile ? 'in this file' : 'against the hour before', nothing: [nothing] },
      found,
    );
  };

  view.watch(['model'], () => {
    const round = ++asked;
    if (source.fromFile) return judge();
    // What is usual decides about the order: without it only where it takes long.
    const late = setTimeout(() => known || judge(), LATE);
    usualOf(view.model, signal).then(
      (found) => {
        clearTimeout(late);
        if (round !== asked) return;
        [usual, known] = [found, true];
        judge();
      },
      () => {
        clearTimeout(late);
        known = true;
        if (!signal.aborted) judge();
      },
    );
  });
  view.watch(['causes'], draw);
  return element;
}

/** @param {View} view @param {Cause} cause @param {Map<string, string>} messages */
function item(view, cause, messages) {
  const { trace } = view.model;
  const { span, group, usual, failed } = cause;
  /** @type {import('../shared/dom.js').Child[]} */
  const why = [];
  if (usual) why.push(make('b', { class: 'warning' }, duration(trace.duration[span] ?? 0)), `, usually ${duration(usual.median)}`);
  if (group)
    why.push(make('b', { class: 'warning' }, `×${count(group.members.length)}`), `, one after the other, ${duration(group.total)}`);
  if (failed) {
    const message = messages.get(trace.id[span] ?? '') || 'failed';
    why.push(why.length ? ' · ' : '', make('span', { class: 'failed' }, make('b', { class: 'exclaim' }, '!'), message));
  }
  const row = group ? trace.count + view.model.repeated.groups.indexOf(group) : span;
  return make(
    'button',
    { type: 'button', class: `answer ${view.model.colour(span)}`, onclick: () => (group ? view.selectGroup(row) : view.select(span)) },
    make('span', { class: 'cut' }, make('span', { class: 'mark' }), serviceOf(trace, span), ' ', make('b', {}, nameOf(trace, span))),
    make('span', { class: 'cut' }, why),
  );
}
