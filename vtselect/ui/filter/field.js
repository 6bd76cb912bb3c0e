// The field that makes chips: first a field of spans or a value of the usual ones, then how it compares, then the value.

import { go, link } from '../shared/address.js';
import { icon, make } from '../shared/dom.js';
import { count } from '../shared/format.js';
import { SERVICE } from '../shared/logsql.js';
import { Options } from '../shared/options.js';
import { idsIn } from '../frame/ids.js';
import { isCoded, label, level, shownValue } from './fields.js';
import { corrected, fieldMeant } from './meant.js';
import { part, write } from './parse.js';
import { fields, values } from './suggest.js';
import { compared, conditionOf, escaped, queryOf } from './typed.js';

/** @typedef {import('./parse.js').Part} Part */
/** @typedef {import('./parse.js').Condition} Condition */
/** @typedef {{ field: string } | { condition: Condition } | { href: string }} Pick A field wants a value; a condition is whole; a trace opens */
/** @typedef {import('../shared/options.js').Option<Pick>} PickOption */

/** Milliseconds without a key until the server is asked. */
const PAUSE = 120;

export class FilterField {
  #turn = 0;
  /** The field that was chosen: several can have the same label. */
  #chosen = '';
  /** @type {Part | null} The chip that is being changed */
  #changed = null;

  /**
   * @param {{ within: () => import('./suggest.js').Within, hint: string }} about
   * @param {(added: Part, before: Part | null) => void} add Takes the place of the chip `before`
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
    this.input.addEventListener('blur', () => this.options.close());
    this.input.addEventListener('keydown', (event) => {
      if (event.key === 'Escape' && this.#changed) this.#clear();
      if (event.defaultPrevented) return;
      if (event.key === 'Enter' && this.input.value.trim()) void this.#enter();
      else if (event.key === 'Backspace' && !this.input.value) removeLast();
      else if (event.key === 'Escape') this.input.blur();
    });
  }

  /** Puts a chip back into the field. It stays until another one takes its place. @param {Part} one */
  edit(one) {
    const { condition } = one;
    const sign = condition && signOf(condition);
    this.#chosen = condition?.field ?? '';
    this.input.value = sign ? `${label(condition.field)} ${sign} ` : one.text;
    this.#changed = one;
    this.input.focus();
  }

  #clear() {
    this.#changed = null;
    this.#chosen = '';
    this.input.value = '';
    this.options.close();
  }

  /** @param {Part} added */
  #done(added) {
    const before = this.#changed;
    this.#clear();
    this.add(added, before);
  }

  /** @param {Pick} pick */
  #pick(pick) {
    if ('href' in pick) return go(pick.href);
    if ('condition' in pick) return this.#done(part(write(pick.condition)));
    this.#chosen = pick.field;
    this.input.value = `${label(pick.field)} ${pick.field === 'duration' ? '>' : '='} `;
    return void this.#suggest();
  }

  /** Enter without a choice: what was typed counts. */
  async #enter() {
    const text = this.input.value.trim();
    const trace = traceIn(text);
    if (trace) return go(trace);
    const [chosen, before] = [this.#chosen, this.#changed];
    // What is typed from now on is the next filter, also while the server is asked which fields there are.
    this.#clear();
    this.add(await this.#read(text, chosen), before);
  }

  /** @param {string} text @param {string} chosen The field that was chosen, if one was @returns {Promise<Part>} */
  async #read(text, chosen) {
    // LogsQL has a colon behind the field.
    if (/^[!-]?(("[^"]+"|[\w.]+):\S|[({])/.test(text)) return part(await corrected(queryOf(text, await this.#known()).text));
    const typed = compared(text);
    if (typed) return part(write(await this.#conditionOf(typed, chosen)));
    if (text.includes('*')) return part(write(conditionOf('name', '=', text, [])));
    return part(write({ field: 'name', comparison: '~', value: escaped(text), not: false }));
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
    // Who types fast does not want what the first letters would give.
    await new Promise((done) => setTimeout(done, PAUSE));
    if (turn !== this.#turn) return;
    const text = this.input.value;
    const typed = compared(text);
    try {
      const found = typed ? await this.#values(typed) : await this.#anything(text.trim());
      if (turn !== this.#turn || document.activeElement !== this.input) return;
      this.options.show(found.options, { first: text.trim() !== '' && found.options.length > 0 && found.sure, hint: found.hint });
    } catch {
      // Suggestions are a help; the filter works without.
      if (turn === this.#turn) this.options.close();
    }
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
      hint: options.length ? '' : 'Enter takes what is typed',
    };
  }

  /** Services and operations of this name, then fields. @param {string} text */
  async #anything(text) {
    const trace = traceIn(text);
    if (trace) return { options: [/** @type {PickOption} */ ({ value: { href: trace }, text: 'Open this trace' })], sure: true, hint: '' };
    const within = this.about.within();
    const [known, services, names, messages] = await Promise.all([
      fields(within),
      values(within, SERVICE, text),
      text ? values(within, 'name', text) : [],
      text.length > 2 ? values(within, 'status_message', text) : [],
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
          group: 'Fields, and spans that have them',
        }),
    );
    const options = [
      ...failed,
      ...some(SERVICE, services, text ? 5 : 4),
      ...some('name', names, 5),
      ...some('status_message', messages, 3),
      ...rest,
    ];
    return { options, sure: true, hint: options.length ? '' : `Enter finds spans whose name has "${text}"` };
  }
}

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
