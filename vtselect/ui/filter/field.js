// The field that makes chips: first a field of spans or a value of the usual ones, then how it compares, then the value. Or a word, in
// whatever field it is.

import { go, link } from '../shared/address.js';
import { icon, make } from '../shared/dom.js';
import { count } from '../shared/format.js';
import { SERVICE } from '../shared/logsql.js';
import { Options } from '../shared/options.js';
import { say } from '../shared/say.js';
import { idsIn } from '../frame/ids.js';
import { isCoded, label, level, shownValue } from './fields.js';
import { corrected, fieldMeant } from './meant.js';
import { part, write } from './parse.js';
import { fields, values } from './suggest.js';
import { compared, conditionOf, queryOf } from './typed.js';
import { WORDED, anyHasWord, hasWord, wordOf, wordSearch } from './word.js';
import { placesOf } from './word_places.js';

/** @typedef {import('./parse.js').Part} Part */
/** @typedef {import('./parse.js').Condition} Condition */
/** @typedef {{ added: Part, isBeyondRequests?: boolean }} Read `isBeyondRequests`: it was found in spans that are no requests */
/** @typedef {{ field: string } | { condition: Condition } | Read | { word: string } | { href: string }} Pick A field wants a value; a word has to be found; a trace opens */
/** @typedef {import('../shared/options.js').Option<Pick>} PickOption */

/** Milliseconds without a key until the server is asked. */
const PAUSE = 120;
/** Fewer letters are everywhere, and not worth reading all fields while somebody types. */
const SHORTEST_WORD = 3;

/** It has a colon behind the field. */
const LOGSQL = /^[!-]?(("[^"]+"|[\w.]+):\S|[({])/;

export class FilterField {
  #turn = 0;
  /** The field that was chosen: several can have the same label. */
  #chosen = '';
  /** @type {Part | null} The chip that is being changed */
  #changed = null;
  /** Ends the search for the word that was typed before. */
  #searching = new AbortController();

  /**
   * @param {{ within: () => import('./suggest.js').Within, typed: () => string, hint: string }} about `typed`: the filter, of any kind of span
   * @param {(added: Part, before: Part | null, isBeyondRequests: boolean) => void} add Takes the place of the chip `before`
   * @param {() => void} removeLast
   */
  constructor(about, add, removeLast) {
    this.about = about;
    this.add = add;
    this.input = make('input', { 'aria-label': about.hint, placeholder: about.hint });
    this.options = /** @type {Options<Pick>} */ (new Options(this.input, (pick) => this.#pick(pick), 'Suggestions'));
    this.options.list.classList.add('below');
    this.element = make('label', { class: 'field' }, icon('plus'), this.input, make('span', { class: 'key' }, '/'), this.options.list);
    this.input.addEventListener('input', () => {
      // What is typed into the empty field is a new chip.
      if (!this.input.value) this.#changed = null;
      this.options.unselect();
      void this.#suggest();
    });
    this.input.addEventListener('focus', () => void this.#suggest());
    this.input.addEventListener('blur', () => this.#close());
    this.input.addEventListener('keydown', (event) => {
      if (event.key === 'Escape' && this.#changed) this.#clear();
      if (event.defaultPrevented) return;
      if (event.key === 'Enter' && this.input.value.trim()) this.#enter();
      else if (event.key === 'Backspace' && !this.input.value) removeLast();
      else if (event.key === 'Escape') this.input.blur();
    });
  }

  /** Puts a chip back into the field. It stays until another one takes its place. @param {Part} one */
  edit(one) {
    const { condition } = one;
    const sign = condition && signOf(condition);
    this.#chosen = condition?.field ?? '';
    const word = wordSearch(one.text)?.word ?? (condition?.comparison === '~' ? wordOf(condition.value) : '');
    this.input.value = word || (sign ? `${label(condition.field)} ${sign} ` : one.text);
    this.#changed = one;
    this.input.focus();
  }

  #clear() {
    this.#changed = null;
    this.#chosen = '';
    this.input.value = '';
    this.#close();
  }

  #close() {
    this.#searching.abort();
    this.options.close();
  }

  /** @param {Read | Promise<Read>} read */
  async #done(read) {
    const before = this.#changed;
    // What is typed from now on is the next filter, also while the server is asked which fields there are.
    this.#clear();
    const { added, isBeyondRequests = false } = await read;
    this.add(added, before, isBeyondRequests);
  }

  /** @param {Pick} pick */
  #pick(pick) {
    if ('href' in pick) return go(pick.href);
    if ('condition' in pick) return void this.#done({ added: part(write(pick.condition)) });
    if ('added' in pick) return void this.#done(pick);
    if ('word' in pick) return void this.#done(this.#anywhere(pick.word));
    this.#chosen = pick.field;
    this.input.value = `${label(pick.field)} ${pick.field === 'duration' ? '>' : '='} `;
    return void this.#suggest();
  }

  /** Enter without a choice: what was typed counts. */
  #enter() {
    const text = this.input.value.trim();
    const trace = traceIn(text);
    if (trace) return go(trace);
    return void this.#done(this.#read(text, this.#chosen));
  }

  /** @param {string} text @param {string} chosen The field that was chosen, if one was @returns {Promise<Read>} */
  async #read(text, chosen) {
    if (LOGSQL.test(text)) return { added: part(await corrected(queryOf(text, await this.#known()).text)) };
    const typed = compared(text);
    if (typed) return { added: part(write(await this.#conditionOf(typed, chosen))) };
    if (text.includes('*')) return { added: part(write(conditionOf('name', '=', text, []))) };
    return this.#anywhere(unquoted(text));
  }

  /** @param {string} word @param {AbortSignal} signal */
  #placesOf(word, signal) {
    return placesOf({ query: this.#changed ? '*' : this.about.typed(), range: this.about.within().range }, word, signal);
  }

  /** The word in the usual fields, and in all others that have it now. @param {string} word @returns {Promise<Read>} */
  async #anywhere(word) {
    const found = await this.#placesOf(word, new AbortController().signal).catch(() => null);
    if (!found) say('Not all fields could be read in time. Searching for the word in names, messages and events.');
    const having = new Set([...WORDED, ...(found?.fields ?? []).map(({ field }) => field)]);
    return { added: part(anyHasWord([...having], word)), isBeyondRequests: !found || found.spans > found.requests };
  }

  /** Fields that spans have, those of most first. */
  async #known() {
    const found = await fields(this.about.within()).catch(() => []);
    return found.map(({ value }) => value);
  }

  /** @param {RegExpExecArray} typed @param {string} chosen */
  async #conditionOf([, name = '', sign = '', value = ''], chosen) {
    const known = await this.#known();
    const field = chosen && label(chosen) === name ? chosen : await fieldMeant(name, known);
    return conditionOf(field, sign, value, known);
  }

  async #suggest() {
    const turn = ++this.#turn;
    this.#searching.abort();
    // Who types fast does not want what the first letters would give.
    await new Promise((done) => setTimeout(done, PAUSE));
    if (turn !== this.#turn) return;
    const text = this.input.value;
    const typed = compared(text);
    try {
      const found = typed ? await this.#values(typed) : await this.#anything(text.trim());
      if (turn !== this.#turn || document.activeElement !== this.input || text !== this.input.value) return;
      this.options.show(found.options, { first: text.trim() !== '' && found.options.length > 0 && found.sure, hint: found.hint });
      await this.#addPlaces(found.options);
    } catch {
      // Suggestions are a help; the filter works without.
      if (turn === this.#turn) this.options.close();
    }
  }

  /** Adds where the word among the options is, which takes longer than all else. @param {PickOption[]} options */
  async #addPlaces(options) {
    const at = options.findIndex(({ value }) => 'word' in value);
    const anywhere = options[at];
    const word = anywhere && 'word' in anywhere.value ? anywhere.value.word : '';
    if (!anywhere || word.length < SHORTEST_WORD) return;
    const { signal } = (this.#searching = new AbortController());
    const found = await this.#placesOf(word, signal).catch(() => null);
    if (!found || signal.aborted || !this.options.open) return;
    const places = found.fields.slice(0, 6).map(({ field, spans, requests }) => ({
      ...wordOption(label(field), word, { added: part(hasWord(field, word)), isBeyondRequests: spans > requests }),
      hint: count(spans),
    }));
    this.options.show(options.toSpliced(at, 1, { ...anywhere, hint: count(found.spans) }, ...places), { first: true, keep: true });
  }

  /** @param {RegExpExecArray} typed */
  async #values(typed) {
    const condition = await this.#conditionOf(typed, this.#chosen);
    if (condition.field === 'duration') return { options: [], sure: false, hint: 'A duration such as 500ms or 1.5s, then Enter' };
    // Only the page knows the names of what is coded.
    const named = (/** @type {string} */ value) => (isCoded(condition.field) ? shownValue(condition.field, value) : value);
    const asked = typed[3] && !isCoded(condition.field) ? condition.value : '';
    const every = condition.comparison === '=' ? await values(this.about.within(), condition.field, asked) : [];
    const found = isCoded(condition.field) ? every.filter(({ value }) => named(value).startsWith(condition.value)) : every;
    const options = found.slice(0, 12).map(
      ({ value, hits }) =>
        /** @type {PickOption} */ ({
          value: { condition: { ...condition, value } },
          text: shownValue(condition.field, value),
          hint: count(hits),
        }),
    );
    return {
      options,
      sure: found.some(({ value }) => named(value).startsWith(condition.value)),
      hint: options.length ? '' : 'Press Enter to use the typed value',
    };
  }

  /** Services and operations of this name, fields, and the text as a word. @param {string} text */
  async #anything(text) {
    const trace = traceIn(text);
    if (trace) return { options: [/** @type {PickOption} */ ({ value: { href: trace }, text: 'Open this trace' })], sure: true, hint: '' };
    const within = this.about.within();
    const [known, services, names] = await Promise.all([
      fields(within),
      values(within, SERVICE, text),
      text ? values(within, 'name', text) : [],
    ]);
    const some = (/** @type {string} */ field, /** @type {import('./suggest.js').Hit[]} */ hits, /** @type {number} */ most) =>
      hits.slice(0, most).map(
        ({ value, hits: spans }) =>
          /** @type {PickOption} */ ({
            value: { condition: { field, comparison: '=', value, not: false } },
            text: [make('span', { class: 'second' }, `${label(field)} = `), value],
            hint: count(spans),
            group: 'Most used',
          }),
      );
    const failed = 'failed errors status'.includes(text.toLowerCase())
      ? [
          /** @type {PickOption} */ ({
            value: { condition: { field: 'status_code', comparison: '=', value: 'error', not: false } },
            text: [make('span', { class: 'second' }, 'status = '), 'error'],
            group: 'Most used',
          }),
        ]
      : [];
    const matching = known.filter(({ value }) => label(value).toLowerCase().includes(text.toLowerCase()));
    const twice = (/** @type {string} */ name) => known.filter(({ value }) => label(value) === name).length > 1;
    const rest = matching.slice(0, 40).map(
      ({ value, hits }) =>
        /** @type {PickOption} */ ({
          value: { field: value },
          text: [label(value), twice(label(value)) && make('span', { class: 'second' }, ` of the ${level(value)}`)],
          hint: count(hits),
          group: 'Fields, with span counts',
        }),
    );
    const word = text && !text.includes('*') && !LOGSQL.test(text) ? [wordOption('text', unquoted(text), { word: unquoted(text) })] : [];
    // Who types the begin of a field's name wants that field; `timeout` is a word, also where there is `db.timeout`.
    const isField = matching.some(({ value }) => label(value).toLowerCase().startsWith(text.toLowerCase()));
    const others = isField ? [...rest, ...word] : [...word, ...rest];
    return { options: [...failed, ...some(SERVICE, services, text ? 5 : 4), ...some('name', names, 5), ...others], sure: true, hint: '' };
  }
}

/** @param {string} text */
const unquoted = (text) => text.replace(/^"(.+)"$/, '$1');

/** @param {string} where @param {string} word @param {Pick} value @returns {PickOption} */
const wordOption = (where, word, value) => ({
  value,
  text: [make('span', { class: 'second' }, `${where} contains `), word],
  group: 'Spans with this word',
});

/** A comparison as it is typed; nothing where only LogsQL has it. @param {Condition} condition */
function signOf({ comparison, not }) {
  if (comparison === '=' || comparison === '~') return `${not ? '!' : ''}${comparison}`;
  return not || comparison === 'exists' || comparison === ':' ? '' : comparison;
}

/** The way to a trace whose whole id was put here instead of into Go to. @param {string} text */
function traceIn(text) {
  const [id, ...others] = /^[\w+/=-]{22,64}$/.test(text) ? idsIn(text) : [];
  return id?.trace && !others.length ? link(`trace/${id.trace}`, { span: id.span, from: null }) : '';
}
