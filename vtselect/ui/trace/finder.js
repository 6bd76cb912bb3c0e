// The field *Find*: what is typed is looked for in what the rows show, at once. What none of them has may be a filter, which the server answers.

import { rows } from '../shared/api.js';
import { icon, make } from '../shared/dom.js';
import { count } from '../shared/format.js';
import { fields } from '../filter/suggest.js';
import { corrected, fieldMeant } from '../filter/meant.js';
import { write } from '../filter/parse.js';
import { compared, conditionOf, queryOf } from '../filter/typed.js';
import { findIds, findSaid, findText, isFilter } from './find.js';

/** @typedef {import('./view.js').View} View */

const WAIT = 250;
const DAY = 86_400_000_000_000n;

/** A single comparison is read as the field for filters reads it; anything else is LogsQL. @param {string} typed @param {string[]} known */
async function filterOf(typed, known) {
  const [, name = '', sign = '', value = ''] = compared(typed) ?? [];
  if (!/^[\w.-]+$/.test(name) || /[=<>~:#|]/.test(value)) return corrected(queryOf(typed, known).text);
  return write(conditionOf(await fieldMeant(name, known), sign, value, known));
}

/** @param {View} view @param {{ fromFile: boolean, signal: AbortSignal }} how */
export function finder(view, how) {
  const said = make('span', { class: 'small', role: 'status' });
  const input = make('input', {
    type: 'text',
    'aria-label': 'Find in this trace',
    placeholder: 'Find in this trace',
    title: 'Words, or a filter such as duration:>5ms',
    autocomplete: 'off',
    spellcheck: 'false',
    oninput: () => look(),
    onkeydown: (/** @type {KeyboardEvent} */ event) => press(event),
  });
  /** @param {'up' | 'down'} sign @param {string} label @param {-1 | 1} step */
  const step = (sign, label, step) =>
    make(
      'button',
      { type: 'button', class: 'find-step', 'aria-label': label, hidden: true, onclick: () => view.next(view.matches, step) },
      icon(sign),
    );
  const steps = [step('up', 'Previous match', -1), step('down', 'Next match', 1)];
  const element = make('label', { class: 'field find' }, icon('search'), input, said, ...steps);
  /** @type {AbortController | undefined} */
  let asked;
  let waiting = 0;
  let problem = '';

  const look = (wait = WAIT) => {
    const typed = input.value.trim();
    asked?.abort();
    clearTimeout(waiting);
    problem = '';
    const { model, transcript } = view;
    const shown = findText(model.trace, typed);
    const found = transcript?.turns.length
      ? Int32Array.from(new Set([...shown, ...findSaid(model.trace, transcript.entries, typed)]))
      : shown;
    const isFailed = /^(errors?|failed|failures?)$/i.test(typed);
    if (found.length > 0 || !(isFailed || isFilter(typed) || compared(typed))) view.found(typed, found);
    else if (how.fromFile) {
      problem = 'Filters are not available for files';
      view.found('', new Int32Array(0));
    } else waiting = window.setTimeout(() => void ask(isFailed ? 'status_code:=error' : typed), wait);
  };
  /** @param {string} typed LogsQL, or a comparison as people write it; it may end in a comment */
  const ask = async (typed) => {
    const own = (asked = new AbortController());
    const { trace } = view.model;
    const here = `trace_id:in(${trace.traces.map((one) => one.traceId).join(',')})`;
    try {
      const known = await fields({ query: here, range: { from: 0n, to: trace.origin + DAY, last: '' } });
      const filter = await filterOf(
        typed,
        known.map(({ value }) => value),
      );
      const found = await rows(`${here} (${filter}\n) | fields span_id`, {}, { signal: own.signal });
      if (own.signal.aborted) return;
      view.found(input.value.trim(), findIds(view.model.trace, new Set(found.rows.map((row) => row['span_id'] ?? ''))));
    } catch (error) {
      if (own.signal.aborted) return;
      problem = error instanceof Error ? error.message : String(error);
      view.found(input.value.trim(), new Int32Array(0));
    }
  };
  /** @param {KeyboardEvent} event */
  const press = (event) => {
    if (event.key === 'Enter') view.next(view.matches, event.shiftKey ? -1 : 1);
    else if (event.key === 'Escape' && input.value) set('');
    else if (event.key === 'Escape') input.blur();
    else return;
    event.preventDefault();
  };
  /** @param {string} text */
  const set = (text) => {
    if (input.value === text) return;
    input.value = text;
    look(0);
  };

  how.signal.addEventListener('abort', () => asked?.abort());
  // New spans may match, too.
  view.watch(['model'], () => input.value.trim() && look(0));
  view.watch(['transcript'], () => input.value.trim() && view.transcript?.turns.length && look(0));
  view.watch(['matches', 'selected'], () => {
    const at = view.matches.indexOf(view.selected);
    const total = view.matches.length;
    said.textContent =
      problem ||
      (!input.value.trim() ? '' : total === 0 ? 'no matches' : at < 0 ? `${count(total)} found` : `${count(at + 1)} of ${count(total)}`);
    said.title = problem;
    element.classList.toggle('wrong', problem !== '');
    for (const button of steps) button.hidden = total === 0;
  });
  return { element, set, focus: () => input.select(), text: () => input.value.trim(), look };
}
