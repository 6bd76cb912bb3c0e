// The Find field. It reads text as the filter bar does, and the server evaluates the filter on the spans of the trace.

import { FAILED_FILTER, FAILURE_WORDS } from '../shared/logsql.js';
import { icon, make } from '../shared/dom.js';
import { count } from '../shared/format.js';
import { keyLookup, lookUpTyped } from '../filter/lookup.js';
import { joinTerms } from '../filter/parse.js';
import { searchParts, searchedValue } from '../filter/searched.js';
import { anyFieldContains } from '../filter/word.js';
import { locateSpans } from './find.js';

/** @typedef {import('./view.js').TraceView} TraceView */
/** @typedef {import('./linked.js').LinkedTraces} LinkedTraces */
/** @typedef {{ isPending: true } | { problem: string } | (import('./find.js').LocatedSpans & { matchingPart?: string })} SearchState */

const DEBOUNCE_MS = 200;

/** @param {string} typed @param {LinkedTraces} linked @param {AbortSignal} signal */
async function findTyped(typed, linked, signal) {
  const find = (/** @type {string} */ filter) => Promise.all(linked.sources.map((source) => source.find(filter, signal)));
  // A file or an archived trace may have keys that no stored span has.
  const hasMatch = async (/** @type {string} */ filter) => (await find(filter)).some(({ spans }) => spans.length > 0);
  const terms = await lookUpTyped(typed, keyLookup(hasMatch));
  const filter = joinTerms(terms);
  // The rows say "failed", although no field has that word.
  const found = await find(FAILURE_WORDS.test(typed) ? `${filter} or ${FAILED_FILTER}` : filter);
  if (found.some(({ spans }) => spans.length > 0)) return { found, matchingPart: '' };
  const matching = async (/** @type {string} */ part) => ((await hasMatch(anyFieldContains(part)).catch(() => false)) ? part : null);
  const [matchingPart = ''] = await searchParts(terms.map(searchedValue).findLast(Boolean) ?? '', matching);
  return { found, matchingPart };
}

/** @param {TraceView} view @param {SearchState} state */
function describe(view, state) {
  if ('isPending' in state) return 'searching …';
  if ('problem' in state) return state.problem;
  const [index, total] = [view.matches.indexOf(view.selected), view.matches.length];
  const omissions = [state.notShown > 0 && `${count(state.notShown)} in spans not shown`, state.partial && 'some spans were not searched'];
  const none = omissions.some(Boolean) ? '0 found' : 'no matches';
  const found = total === 0 ? none : index < 0 ? `${count(total)} found` : `${count(index + 1)} of ${count(total)}`;
  return [found, ...omissions].filter(Boolean).join(', ');
}

/** @param {TraceView} view @param {{ linked: LinkedTraces, signal: AbortSignal }} options */
export function findField(view, options) {
  const status = make('span', { class: 'small', role: 'status' });
  const input = make('input', {
    type: 'text',
    'aria-label': 'Find in this trace',
    placeholder: 'Find in this trace',
    title: 'Any text or ID, or a filter such as duration > 5ms',
    autocomplete: 'off',
    spellcheck: 'false',
    oninput: () => {
      pendingStep = 0;
      search();
    },
    onkeydown: (/** @type {KeyboardEvent} */ event) => onKeyDown(event),
  });
  /** @param {'up' | 'down'} iconName @param {string} label @param {-1 | 1} step */
  const step = (iconName, label, step) =>
    make(
      'button',
      { type: 'button', class: 'find-step', 'aria-label': label, hidden: true, onclick: () => selectNext(step) },
      icon(iconName),
    );
  const steps = [step('up', 'Previous match', -1), step('down', 'Next match', 1)];
  const matchingPart = () => ('spans' in state && state.matchingPart) || '';
  const findPart = () => {
    setText(matchingPart());
    input.focus();
  };
  const offer = make('button', { type: 'button', class: 'small act cut', hidden: true, onclick: findPart });
  const element = make('label', { class: 'field find' }, icon('search'), input, status, offer, ...steps);
  /** @type {AbortController | undefined} */
  let pending;
  let timer = 0;
  /** @type {SearchState} */
  let state = { spans: new Int32Array(0), notShown: 0, partial: false };
  /** The step of an Enter that was pressed before the result arrived. @type {-1 | 0 | 1} */
  let pendingStep = 0;

  const cancel = () => {
    pending?.abort();
    clearTimeout(timer);
  };
  /** @param {string} typed @param {SearchState} result */
  const show = (typed, result) => {
    state = result;
    view.setMatches(typed, 'spans' in result ? result.spans : new Int32Array(0));
    if (pendingStep) view.selectNext(view.matches, pendingStep);
    pendingStep = 0;
  };
  const search = (wait = DEBOUNCE_MS) => {
    const typed = input.value.trim();
    cancel();
    if (typed === '') return show('', { spans: new Int32Array(0), notShown: 0, partial: false });
    const { signal } = (pending = new AbortController());
    state = { isPending: true };
    view.notify('search');
    timer = window.setTimeout(async () => {
      const result = await findTyped(typed, options.linked, signal).then(
        ({ found, matchingPart }) => ({ ...locateSpans(view.model.trace, found), matchingPart }),
        (error) => ({ problem: error instanceof Error ? error.message : String(error) }),
      );
      if (!signal.aborted) show(typed, result);
    }, wait);
  };
  /** Selects the next match of the text in the field, and repeats a failed search. @param {-1 | 1} step */
  const selectNext = (step) => {
    if ('spans' in state) return view.selectNext(view.matches, step);
    pendingStep = step;
    if ('problem' in state) search(0);
  };
  /** @param {KeyboardEvent} event */
  const onKeyDown = (event) => {
    if (event.key === 'Enter') selectNext(event.shiftKey ? -1 : 1);
    else if (event.key === 'Escape' && input.value) setText('');
    else if (event.key === 'Escape') input.blur();
    else return;
    event.preventDefault();
  };
  /** @param {string} text */
  const setText = (text) => {
    // The URL has the text without the space that the user may just have typed.
    if (input.value === text || (text !== '' && input.value.trim() === text)) return;
    input.value = text;
    search(0);
  };

  options.signal.addEventListener('abort', cancel);
  // New spans may match, too.
  view.watch(['model'], () => input.value.trim() && search(0));
  view.watch(['search', 'matches', 'selected'], () => {
    status.textContent = status.title = input.value.trim() && describe(view, state);
    offer.hidden = matchingPart() === '';
    offer.textContent = offer.title = matchingPart() && `Find ${matchingPart()}`;
    element.classList.toggle('wrong', 'problem' in state);
    for (const button of steps) button.hidden = view.matches.length === 0;
  });
  return { element, set: setText, focus: () => input.select(), text: () => input.value.trim() };
}
