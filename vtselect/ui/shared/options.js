// A list of options below a text field: arrows walk through it while one goes on typing.

import { fill, make } from './dom.js';

/** @typedef {import('./dom.js').Child} Child */
/**
 * @template T
 * @typedef {{ value: T, text: Child | Child[], hint?: string, href?: string, group?: string }} Option `group` is a title above the first of its options
 */

let lists = 0;

/** @template T */
export class Options {
  /** @type {Option<T>[]} */
  #shown = [];
  #at = -1;
  #id = `options-${++lists}`;

  /**
   * @param {HTMLInputElement | HTMLTextAreaElement} field
   * @param {(value: T) => void} pick
   * @param {string} label
   */
  constructor(field, pick, label) {
    this.field = field;
    this.pick = pick;
    this.list = make('div', { class: 'found', role: 'listbox', id: this.#id, 'aria-label': label, hidden: true });
    for (const [name, value] of Object.entries({
      role: 'combobox',
      'aria-controls': this.#id,
      'aria-expanded': 'false',
      'aria-autocomplete': 'list',
      autocomplete: 'off',
      spellcheck: 'false',
    })) {
      field.setAttribute(name, value);
    }
    field.addEventListener('keydown', (event) => this.#press(/** @type {KeyboardEvent} */ (event)));
    // The field keeps the focus when an option is clicked.
    this.list.addEventListener('mousedown', (event) => event.preventDefault());
  }

  get open() {
    return !this.list.hidden;
  }

  /**
   * @param {Option<T>[]} options
   * @param {{ first?: boolean, hint?: string, keep?: boolean }} [how] `first`: Enter takes the first one; `hint` stands below them;
   * `keep`: the one that arrows led to stays selected, if it is still there
   */
  show(options, how = {}) {
    const walkedTo = how.keep && this.#at > 0 ? this.#shown[this.#at] : undefined;
    const kept = options.findIndex((option) => option.value === walkedTo?.value);
    this.#shown = options;
    let group = '';
    fill(
      this.list,
      options.flatMap((option, at) => {
        const title = option.group && option.group !== group && make('p', { class: 'popup-title', role: 'presentation' }, option.group);
        group = option.group ?? group;
        return [title, this.#row(option, at)];
      }),
      how.hint && make('p', { class: 'hint', role: 'presentation' }, how.hint),
    );
    this.list.hidden = options.length === 0 && !how.hint;
    this.field.setAttribute('aria-expanded', String(!this.list.hidden));
    this.#select(Math.max(kept, how.first && options.length ? 0 : -1));
  }

  close() {
    this.show([]);
  }

  /** What is shown was found for another text: Enter must not take it. */
  unselect() {
    this.#select(-1);
  }

  /** @param {Option<T>} option @param {number} at */
  #row(option, at) {
    const props = {
      class: 'choice',
      role: 'option',
      id: `${this.#id}-${at}`,
      tabindex: '-1',
      onclick: (/** @type {Event} */ event) => {
        event.preventDefault();
        this.pick(option.value);
      },
    };
    const content = [make('span', { class: 'cut' }, option.text), option.hint && make('span', { class: 'push second small' }, option.hint)];
    return option.href === undefined ? make('div', props, ...content) : make('a', { ...props, href: option.href }, ...content);
  }

  /** @param {number} at */
  #select(at) {
    this.#at = at;
    this.list.querySelectorAll('[role=option]').forEach((row, index) => {
      row.setAttribute('aria-selected', String(index === at));
      if (index === at) row.scrollIntoView({ block: 'nearest' });
    });
    if (at >= 0) this.field.setAttribute('aria-activedescendant', `${this.#id}-${at}`);
    else this.field.removeAttribute('aria-activedescendant');
  }

  /** @param {KeyboardEvent} event */
  #press(event) {
    const size = this.#shown.length;
    if (!this.open || event.isComposing) return;
    const chosen = this.#shown[this.#at];
    if (event.key === 'ArrowDown' && size) this.#select((this.#at + 1) % size);
    else if (event.key === 'ArrowUp' && size) this.#select((this.#at <= 0 ? size : this.#at) - 1);
    else if ((event.key === 'Enter' || (event.key === 'Tab' && !event.shiftKey)) && chosen) this.pick(chosen.value);
    else if (event.key === 'Escape') this.close();
    else return;
    event.preventDefault();
    event.stopPropagation();
  }
}
