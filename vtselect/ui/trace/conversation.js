// The Conversation view: the trace as a transcript. A click on a call or span shows its details next to the text.

import { entriesByTurn, entryList, omittedEntriesNote, missingContentNote } from '../conversation/transcript.js';
import { pageUrl } from '../shared/address.js';
import { setChildren, make, loadStyle } from '../shared/dom.js';
import { errorNotice, notice, partialNote } from '../shared/notice.js';
import { occurrences } from './highlight.js';

/** @typedef {import('./view.js').TraceView} TraceView */
/** @typedef {import('../conversation/transcript.js').NestedEntry} NestedEntry */

const MAX_HIGHLIGHTS = 2000;

/** @param {TraceView} view @param {{ fromFile: boolean, again: () => void, showDetails: () => void, signal: AbortSignal }} options */
export async function conversation(view, options) {
  await loadStyle('conversation/style.css');
  const body = make('div', { class: 'transcript' });
  const element = make('div', { class: 'other-view', tabindex: '0', role: 'region', 'aria-label': 'Conversation' }, body);
  const { traceId } = view.model.trace;
  /** The span last clicked here. There is no need to scroll to it. */
  let clicked = '';

  // Let the navigation keys scroll this element instead of triggering shortcuts.
  element.addEventListener('keydown', (event) => {
    if (/^(Arrow|Page|Home|End| )/.test(event.key)) event.stopPropagation();
  });
  element.addEventListener('click', (event) => {
    const anchor = event.target instanceof Element ? event.target.closest('a[data-span]') : null;
    const span = view.model.trace.id.indexOf(anchor?.getAttribute('data-span') ?? '');
    if (span < 0 || event.ctrlKey || event.metaKey || event.shiftKey) return;
    event.preventDefault();
    clicked = view.model.trace.id[span] ?? '';
    view.select(span);
    options.showDetails();
  });

  const href = (/** @type {string} */ span, subtreeOnly = false) =>
    pageUrl(`trace/${traceId}`, subtreeOnly ? { span, root: span } : { span, view: 'conversation' });
  const content = () => {
    const { transcript, transcriptError } = view;
    const turn = transcript?.turns[0];
    if (options.fromFile) return notice('The conversation view is not available for files');
    if (transcriptError && !transcript?.hasMessages) return errorNotice(transcriptError, options.again);
    if (!transcript?.hasMessages) return make('p', { class: 'second', role: 'status' }, 'Loading …');
    if (!turn) return notice('This trace has no model, tool or agent spans');
    const all = entriesByTurn(transcript)[0] ?? [];
    const shownIds = new Set(view.model.trace.id.filter((_, span) => view.isShown(span)));
    const shown = view.isNarrowed ? entriesOfSpans(all, shownIds) : all;
    return [
      transcript.partial && partialNote(),
      view.isNarrowed && make('p', { class: 'note' }, 'Only the entries of the chosen spans are shown.'),
      missingContentNote(transcript),
      entryList(shown, { currency: transcript.currency, href, signal: options.signal }),
      omittedEntriesNote(turn),
    ];
  };
  const markSelected = () => {
    const id = view.model.trace.id[view.selected] ?? '';
    for (const marked of body.querySelectorAll('.on')) marked.classList.remove('on');
    const found = body.querySelector(`[data-of="${CSS.escape(id)}"], .behind[data-span="${CSS.escape(id)}"]`);
    found?.classList.add('on');
    if (id !== clicked && view.selected !== view.model.root) found?.scrollIntoView({ block: 'nearest' });
    clicked = '';
  };
  view.watch(['transcript', 'scope'], () => {
    setChildren(body, content());
    markSelected();
  });
  view.watch(['selected'], markSelected);
  view.watch(['transcript', 'scope', 'matches'], () => highlight(body, view.highlighted));
  // The element cannot be scrolled until it is attached to the page.
  let isVisible = false;
  const resizeObserver = new ResizeObserver(() => {
    if (!isVisible) markSelected();
    isVisible = element.clientWidth > 0;
  });
  resizeObserver.observe(element);
  options.signal.addEventListener('abort', () => resizeObserver.disconnect());
  return element;
}

/** The entries of some spans, with the entries that contain them. @param {NestedEntry[]} entries @param {Set<string>} ids @returns {NestedEntry[]} */
function entriesOfSpans(entries, ids) {
  const narrowed = entries.map((entry) => ({ ...entry, inner: entriesOfSpans(entry.inner, ids) }));
  return narrowed.filter((entry) => ids.has(entry.span) || entry.inner.length > 0);
}

/** Highlights the searched text without changing the DOM. @param {HTMLElement} body @param {string} find */
function highlight(body, find) {
  if (!('highlights' in CSS)) return;
  const found = new Highlight();
  const texts = document.createTreeWalker(body, NodeFilter.SHOW_TEXT);
  for (let node = texts.nextNode(); node && find !== ''; node = texts.nextNode()) {
    for (const { index, 0: text } of occurrences(node.textContent ?? '', find)) {
      if (found.size >= MAX_HIGHLIGHTS) break;
      found.add(new StaticRange({ startContainer: node, startOffset: index, endContainer: node, endOffset: index + text.length }));
    }
  }
  CSS.highlights.set('found', found);
}
