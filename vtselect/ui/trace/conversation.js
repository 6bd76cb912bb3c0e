// The view Conversation: the trace as what was said and done. A click on a call or a span shows it beside the text.

import { byTurn, entryList, leftOut, withoutContent } from '../conversation/transcript.js';
import { link } from '../shared/address.js';
import { fill, make, style } from '../shared/dom.js';
import { failure, notice, partialNote } from '../shared/notice.js';

/** @typedef {import('./view.js').View} View */

const MOST_MARKS = 2000;

/** @param {View} view @param {{ fromFile: boolean, again: () => void, showDetails: () => void, signal: AbortSignal }} how */
export async function conversation(view, how) {
  await style('conversation/style.css');
  const body = make('div', { class: 'transcript' });
  const element = make('div', { class: 'other-view', tabindex: '0', role: 'region', 'aria-label': 'Conversation' }, body);
  const { traceId } = view.model.trace;
  /** The span that was clicked here last: the reader is there already. */
  let clicked = '';

  // Its own keys scroll it.
  element.addEventListener('keydown', (event) => {
    if (/^(Arrow|Page|Home|End| )/.test(event.key)) event.stopPropagation();
  });
  element.addEventListener('click', (event) => {
    const to = event.target instanceof Element ? event.target.closest('a[data-span]') : null;
    const span = view.model.trace.id.indexOf(to?.getAttribute('data-span') ?? '');
    if (span < 0 || event.ctrlKey || event.metaKey || event.shiftKey) return;
    event.preventDefault();
    clicked = view.model.trace.id[span] ?? '';
    view.select(span);
    how.showDetails();
  });

  const href = (/** @type {string} */ span, alone = false) =>
    link(`trace/${traceId}`, alone ? { span, root: span } : { span, view: 'conversation' });
  const content = () => {
    const { transcript, transcriptError } = view;
    const turn = transcript?.turns[0];
    if (how.fromFile)
      return notice('The conversation view is not available for files', make('p', {}, 'Their attributes are not sent to the server.'));
    if (transcriptError && !transcript?.hasMessages) return failure(transcriptError, how.again);
    if (!transcript?.hasMessages) return make('p', { class: 'second', role: 'status' }, 'Loading …');
    if (!turn) return notice('This trace has no model, tool or agent spans');
    const entries = entryList(byTurn(transcript)[0] ?? [], { currency: transcript.currency, href, signal: how.signal });
    return [transcript.partial && partialNote(), withoutContent(transcript), entries, leftOut(turn)];
  };
  const mark = () => {
    const id = view.model.trace.id[view.selected] ?? '';
    for (const marked of body.querySelectorAll('.on')) marked.classList.remove('on');
    const found = body.querySelector(`[data-of="${CSS.escape(id)}"], .behind[data-span="${CSS.escape(id)}"]`);
    found?.classList.add('on');
    if (id !== clicked && view.selected !== view.model.root) found?.scrollIntoView({ block: 'nearest' });
    clicked = '';
  };
  view.watch(['transcript'], () => {
    fill(body, content());
    mark();
  });
  view.watch(['selected'], mark);
  view.watch(['transcript', 'matches'], () => highlight(body, view.find));
  // It cannot be scrolled before it is on the page.
  let isInSight = false;
  const sized = new ResizeObserver(() => {
    if (!isInSight) mark();
    isInSight = element.clientWidth > 0;
  });
  sized.observe(element);
  how.signal.addEventListener('abort', () => sized.disconnect());
  return element;
}

/** Marks the words that somebody looks for, without changing the elements. @param {HTMLElement} body @param {string} find */
function highlight(body, find) {
  if (!('highlights' in CSS)) return;
  const words = find.toLowerCase().split(/\s+/).filter(Boolean);
  const found = new Highlight();
  const texts = document.createTreeWalker(body, NodeFilter.SHOW_TEXT);
  for (let node = texts.nextNode(); node && words.length > 0; node = texts.nextNode()) {
    const text = node.textContent?.toLowerCase() ?? '';
    for (const word of words) {
      for (let at = text.indexOf(word); at >= 0 && found.size < MOST_MARKS; at = text.indexOf(word, at + word.length)) {
        found.add(new StaticRange({ startContainer: node, startOffset: at, endContainer: node, endOffset: at + word.length }));
      }
    }
  }
  CSS.highlights.set('found', found);
}
