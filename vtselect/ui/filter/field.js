// The input that creates chips. Enter searches for what was typed. A suggestion applies only when the user chooses it.

import { navigate, pageUrl } from '../shared/address.js';
import { icon, make } from '../shared/dom.js';
import { OptionList } from '../shared/options.js';
import { refreshNow } from '../shared/time.js';
import { extractIds } from '../frame/ids.js';
import { readComparison } from './comparison.js';
import { isTraceQl } from './language.js';
import { lookUpTyped, mayHaveTrace } from './lookup.js';
import { fetchMatchedValues, fetchSuggestions } from './suggestions.js';
import { parseTag } from './tags.js';
import { isPastedObject } from './typed.js';
import { wordFromRegExp } from './word.js';

/** @typedef {import('./parse.js').FilterTerm} FilterTerm */
/** @typedef {import('./parse.js').Condition} Condition */
/** @typedef {import('./suggestions.js').Suggestion} Suggestion */

/** Milliseconds after the last keystroke until suggestions are requested. */
const DEBOUNCE_MS = 120;
/** Shorter words match almost everywhere, and are not worth a scan of all fields while the user types. */
const MIN_WORD_LENGTH = 3;

export class FilterField {
  /** @type {FilterTerm | null} The chip being edited */
  #editing = null;
  /** Cancels the suggestions for the previous input. */
  #suggesting = new AbortController();
  /** Resolves when the previous input has been applied. */
  #applied = Promise.resolve();

  /**
   * @param {{ within: () => import('./suggest.js').SuggestionScope, hint: string }} config
   * @param {(added: FilterTerm[], before: FilterTerm | null) => void} add Replaces the chip `before`, if there is one
   * @param {() => void} removeLast
   */
  constructor(config, add, removeLast) {
    this.config = config;
    this.add = add;
    this.input = make('input', { 'aria-label': config.hint, placeholder: config.hint });
    this.options = /** @type {OptionList<Suggestion>} */ (new OptionList(this.input, (pick) => this.#pick(pick), 'Suggestions'));
    this.options.list.classList.add('below');
    this.element = make('label', { class: 'field' }, icon('plus'), this.input, make('span', { class: 'key' }, '/'), this.options.list);
    this.input.addEventListener('input', () => {
      // Clearing the input ends editing: the next input creates a new chip.
      if (!this.input.value) this.#editing = null;
      this.options.unselect();
      void this.#suggest();
    });
    this.input.addEventListener('focus', () => void this.#suggest());
    this.input.addEventListener('blur', () => this.#close());
    this.input.addEventListener('keydown', (event) => {
      if (event.key === 'Escape' && this.#editing) this.#clear();
      if (event.defaultPrevented || event.isComposing) return;
      if (event.key === 'Enter' && this.input.value.trim()) {
        // The query editor may take the focus, and would receive a line break.
        event.preventDefault();
        this.#enter(this.input.value.trim());
      } else if (event.key === 'Backspace' && !this.input.value) removeLast();
      else if (event.key === 'Escape') this.input.blur();
    });
  }

  /** Loads a chip into the input for editing. The chip stays until it is replaced. @param {FilterTerm} term */
  edit(term) {
    this.input.value = editableText(term);
    this.#editing = term;
    this.input.focus();
  }

  #clear() {
    this.#editing = null;
    this.input.value = '';
    this.#close();
  }

  #close() {
    this.#suggesting.abort();
    this.options.close();
  }

  /** @param {FilterTerm[] | Promise<FilterTerm[] | { href: string }>} meaning Terms to add, or a page to open */
  #apply(meaning) {
    const before = this.#editing;
    // Clear now, so that the user can type the next filter while this one is being looked up.
    this.#clear();
    const applyNext = async () => {
      const found = await meaning;
      // The user may have left the page in the meantime.
      if (!this.element.isConnected) return;
      if ('href' in found) {
        refreshNow();
        navigate(found.href);
      } else this.add(found, before);
    };
    this.#applied = this.#applied.then(applyNext, applyNext);
  }

  /** @param {string} text */
  #enter(text) {
    this.#apply(linkFor(text).then(async (href) => (href ? { href } : lookUpTyped(text))));
  }

  /** @param {Suggestion} pick */
  #pick(pick) {
    if ('typed' in pick) return this.#enter(pick.typed);
    if ('term' in pick) return this.#apply([pick.term]);
    this.input.value = `${pick.key} ${pick.key === 'duration' ? '>' : '='} `;
    this.options.unselect();
    return void this.#suggest();
  }

  async #suggest() {
    this.#suggesting.abort();
    const { signal } = (this.#suggesting = new AbortController());
    // Debounce: skip intermediate input while the user types.
    await new Promise((done) => setTimeout(done, DEBOUNCE_MS));
    if (signal.aborted || !this.element.isConnected) return;
    const text = this.input.value.trim();
    if (isQuery(text)) return this.options.show([{ value: { typed: text }, text: 'Run this TraceQL query', hint: 'Enter' }]);
    if (traceIdIn(text))
      return this.options.show([{ value: { typed: text }, text: 'Open this trace, or search for the ID', hint: 'Enter' }]);
    const scope = this.config.within();
    // The filter works without suggestions.
    const found = await fetchSuggestions(text, scope).catch(() => null);
    if (signal.aborted) return;
    const { options = [], hint = '', searchedText = '' } = found ?? {};
    this.options.show(options, { hint });
    if (searchedText.length < MIN_WORD_LENGTH) return;
    // This is the slowest request, so it comes last.
    const values = await fetchMatchedValues(searchedText, scope.range, signal).catch(() => []);
    if (!signal.aborted && this.options.open) this.options.show([...options, ...values], { hint, keep: true });
  }
}

/** What the user would type for the term. The value of a comparison is left out, so that others are suggested. @param {FilterTerm} term */
export function editableText(term) {
  const tag = parseTag(term);
  if (!tag) return term.text;
  const { condition, keys, text } = tag;
  const word = condition.comparison === '~' ? wordFromRegExp(condition.value) : '';
  if (condition.not && (text || word)) return term.text;
  if (text) return text;
  if (word) return readComparison(word) || /[*{"']/.test(word) ? `"${word}"` : word;
  const operator = operatorOf(condition);
  return operator && keys.length === 1 ? `${keys[0]} ${operator} ` : term.text;
}

/** The operator as the user would type it, or '' if only LogsQL can express it. @param {Condition} condition */
function operatorOf({ comparison, not }) {
  if (comparison === '=' || comparison === '~') return `${not ? '!' : ''}${comparison}`;
  return not || comparison === 'exists' || comparison === ':' ? '' : comparison;
}

/** @param {string} text */
const isQuery = (text) => isTraceQl(text) && !isPastedObject(text);

/** The ID, if the text is a complete trace ID. @param {string} text */
function traceIdIn(text) {
  const [id, ...others] = /^([\da-f-]{32,55}|[\w+/-]{22}==)$/i.test(text) ? extractIds(text) : [];
  return id?.trace && others.length === 0 ? id : null;
}

/** The page to open if the text is not a filter, but TraceQL or the ID of a trace. @param {string} text */
async function linkFor(text) {
  if (isQuery(text)) return pageUrl('', { q: text });
  const id = traceIdIn(text);
  return id && (await mayHaveTrace(id.trace)) ? pageUrl(`trace/${id.trace}`, { span: id.span, from: null }) : '';
}
