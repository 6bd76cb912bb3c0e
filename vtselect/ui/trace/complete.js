// Lines that say whether something is missing, whether waiting helps, and what was corrected. Nothing where the trace is whole and right.

import { fill, make } from '../shared/dom.js';
import { count, counted, duration } from '../shared/format.js';
import { button } from '../shared/notice.js';
import { fromMs } from '../shared/time.js';
import { LOST, lengthOf } from './outline.js';

/** @typedef {import('./view.js').View} View */

/** A trace that is younger may still get spans. */
const YOUNG = 120_000_000_000n;
const AGAIN = 5000;
/** Services whose clocks are named. */
const CLOCKS = 3;

/**
 * @param {View} view
 * @param {{ fromFile: boolean, partial: boolean, read: () => Promise<{ partial: boolean } | null>, signal: AbortSignal }} how `read` brings the newest state into the view
 */
export function completeness(view, how) {
  const element = make('div', { class: 'completeness', role: 'status' });
  const began = view.model.spans;
  let partial = how.partial;
  let waiting = 0;

  const young = () =>
    !how.fromFile && fromMs(Date.now()) - view.model.trace.origin - BigInt(Math.round(lengthOf(view.model.trace))) < YOUNG;
  const again = async () => {
    partial = (await how.read())?.partial ?? partial;
    draw();
  };
  const draw = () => {
    clearTimeout(waiting);
    if (how.signal.aborted) return;
    const lines = [];
    const { lost, spans, tree, trace } = view.model;
    const arriving = young();
    if (arriving) {
      const more = spans - began;
      const came = more > 0 ? `; ${counted(more, 'span')} arrived since you opened it` : '';
      lines.push(make('p', { class: 'note' }, make('b', {}, 'Still arriving. '), `The trace is reloaded every 5 s${came}.`));
      waiting = window.setTimeout(() => void again(), AGAIN);
    }
    if (partial) {
      const retry = button('Try again', () => void again(), 'act');
      lines.push(make('p', { class: 'note warning' }, 'Storage could not be read completely; spans may be missing. ', retry));
    }
    if (lost > 0 && !arriving) {
      const some = lost === 1 ? '1 span references' : `${count(lost)} spans reference`;
      lines.push(
        make(
          'p',
          { class: 'note' },
          `${some} a parent that is not stored: not sampled, not sent, or lost. Waiting will not help. `,
          button(
            'Show',
            () =>
              view.next(
                tree.order.filter((span) => trace.parent[span] === LOST),
                1,
              ),
            'act',
          ),
        ),
      );
    }
    fill(element, lines, trace.clocks.length > 0 && clocks(view));
  };
  how.signal.addEventListener('abort', () => clearTimeout(waiting));
  view.watch(['model'], draw);
  return element;
}

/** @param {View} view */
function clocks(view) {
  const { trace, tree } = view.model;
  const moves = trace.clocks
    .slice(0, CLOCKS)
    .flatMap(({ service, spans, by }, at) => [
      at > 0 && '; ',
      `${counted(spans, 'span')} of `,
      make('bdi', {}, service),
      ` moved ${spans > 1 ? 'up to ' : ''}${duration(Math.abs(by))} ${by > 0 ? 'later' : 'earlier'}`,
    ]);
  const more = trace.clocks.length - CLOCKS;
  const next = () =>
    view.next(
      tree.order.filter((span) => trace.moved[span] !== 0),
      1,
    );
  return make(
    'p',
    { class: 'note' },
    'Clock skew was corrected: ',
    moves,
    more > 0 && `; also spans of ${counted(more, 'more service')}`,
    '. Durations are unchanged. ',
    make('button', { type: 'button', class: 'act', 'aria-label': 'Show an adjusted span', onclick: next }, 'Show'),
  );
}
