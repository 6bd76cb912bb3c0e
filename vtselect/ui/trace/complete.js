// Notes on whether spans are missing, whether waiting helps, and what was corrected. Empty for a complete, unadjusted trace.

import { setChildren, make } from '../shared/dom.js';
import { count, pluralize, duration } from '../shared/format.js';
import { button, toSentence } from '../shared/notice.js';
import { fromMs } from '../shared/time.js';
import { MISSING_PARENT, traceLength } from './outline.js';

/** @typedef {import('./view.js').TraceView} TraceView */

/** A younger trace may still receive spans. */
const ARRIVING_WINDOW_NS = 120_000_000_000n;
const RELOAD_INTERVAL_MS = 5000;
/** Maximum number of services named in the clock skew note. */
const MAX_SKEW_SERVICES = 3;

/** @typedef {{ partial: boolean, truncation?: string }} Completeness `truncation` says that the trace is too large to show */

/**
 * @param {TraceView} view
 * @param {Completeness & { fromFile: boolean, read: () => Promise<Completeness | null>, signal: AbortSignal }} options
 *   `read` reloads the trace into the view
 */
export function completenessNotes(view, options) {
  const element = make('div', { class: 'completeness', role: 'status' });
  const initialSpans = view.model.spans;
  let { partial, truncation } = options;
  let timer = 0;

  const mayStillArrive = () =>
    !options.fromFile &&
    fromMs(Date.now()) - view.model.trace.origin - BigInt(Math.round(traceLength(view.model.trace))) < ARRIVING_WINDOW_NS;
  const reload = async () => {
    const found = await options.read();
    if (found) ({ partial, truncation } = found);
    draw();
  };
  const draw = () => {
    clearTimeout(timer);
    if (options.signal.aborted) return;
    const lines = [];
    const { orphans: lost, spans, tree, trace } = view.model;
    const arriving = mayStillArrive();
    if (arriving) {
      const more = spans - initialSpans;
      const arrivedText = more > 0 ? `; ${pluralize(more, 'span')} arrived since you opened it` : '';
      lines.push(make('p', { class: 'note' }, make('b', {}, 'Still arriving. '), `The trace is reloaded every 5 s${arrivedText}.`));
      timer = window.setTimeout(() => void reload(), RELOAD_INTERVAL_MS);
    }
    if (truncation) {
      lines.push(make('p', { class: 'note warning' }, toSentence(truncation)));
    } else if (partial) {
      const retry = button('Try again', () => void reload(), 'act');
      lines.push(make('p', { class: 'note warning' }, 'Storage could not be read completely; spans may be missing. ', retry));
    }
    if (lost > 0 && !arriving && !truncation && !partial) {
      const subjectText = lost === 1 ? '1 span references' : `${count(lost)} spans reference`;
      lines.push(
        make(
          'p',
          { class: 'note' },
          `${subjectText} a parent that is not stored: not sampled, not sent, or lost. Waiting will not help. `,
          button(
            'Show',
            () =>
              view.selectNext(
                tree.order.filter((span) => trace.parent[span] === MISSING_PARENT),
                1,
              ),
            'act',
          ),
        ),
      );
    }
    setChildren(element, lines, trace.clocks.length > 0 && clockSkewNote(view));
  };
  options.signal.addEventListener('abort', () => clearTimeout(timer));
  view.watch(['model'], draw);
  return element;
}

/** @param {TraceView} view */
function clockSkewNote(view) {
  const { trace, tree } = view.model;
  const adjustments = trace.clocks
    .slice(0, MAX_SKEW_SERVICES)
    .flatMap(({ service, spans, by }, index) => [
      index > 0 && '; ',
      `${pluralize(spans, 'span')} of `,
      make('bdi', {}, service),
      ` moved ${spans > 1 ? 'up to ' : ''}${duration(Math.abs(by))} ${by > 0 ? 'later' : 'earlier'}`,
    ]);
  const more = trace.clocks.length - MAX_SKEW_SERVICES;
  const next = () =>
    view.selectNext(
      tree.order.filter((span) => trace.moved[span] !== 0),
      1,
    );
  return make(
    'p',
    { class: 'note' },
    'Clock skew was corrected: ',
    adjustments,
    more > 0 && `; also spans of ${pluralize(more, 'more service')}`,
    '. Durations are unchanged. ',
    make('button', { type: 'button', class: 'act', 'aria-label': 'Show an adjusted span', onclick: next }, 'Show'),
  );
}
