// The option list of a combobox: arrow keys move through it while the focus stays in the text field.

import { setChildren, make } from './dom.js';

/** @typedef {import('./dom.js').Child} Child */
/**
 * @template T
 * @typedef {{ value: T, text: Child | Child[], hint?: string, href?: string, group?: string }} Option
 *   `group` is a heading above the first of its options
 */

let listCount = 0;

/** @template T */
export class OptionList {
  /** @type {Option<T>[]} */
  #shown = [];
  #selectedIndex = -1;
  #id = `options-${++listCount}`;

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
    field.addEventListener('keydown', (event) => this.#onKeyDown(/** @type {KeyboardEvent} */ (event)));
    // The field keeps the focus when an option is clicked.
    this.list.addEventListener('mousedown', (event) => event.preventDefault());
  }

  get open() {
    return !this.list.hidden;
  }

  /**
   * @param {Option<T>[]} options
   * @param {{ first?: boolean, hint?: string, keep?: boolean }} [config] `first`: preselects the first option; `hint`: text below the
   *   options; `keep`: keeps the option selected by arrow keys, if it is still listed
   */
  show(options, config = {}) {
    const previous = config.keep && this.#selectedIndex >= (config.first ? 1 : 0) ? this.#shown[this.#selectedIndex] : undefined;
    const keptIndex = options.findIndex((option) => option.value === previous?.value);
    this.#shown = options;
    let group = '';
    setChildren(
      this.list,
      options.flatMap((option, index) => {
        const title = option.group && option.group !== group && make('p', { class: 'popup-title', role: 'presentation' }, option.group);
        group = option.group ?? group;
        return [title, this.#row(option, index)];
      }),
      config.hint && make('p', { class: 'hint', role: 'presentation' }, config.hint),
    );
    this.list.hidden = options.length === 0 && !config.hint;
    this.field.setAttribute('aria-expanded', String(!this.list.hidden));
    this.#select(Math.max(keptIndex, config.first && options.length ? 0 : -1));
  }

  close() {
    this.show([]);
  }

  /** Clears the selection, so that Enter does not pick an option for outdated input. */
  unselect() {
    this.#select(-1);
  }

  /** @param {Option<T>} option @param {number} position */
  #row(option, position) {
    const props = {
      class: 'choice',
      role: 'option',
      id: `${this.#id}-${position}`,
      tabindex: '-1',
      onclick: (/** @type {Event} */ event) => {
        event.preventDefault();
        this.pick(option.value);
      },
    };
    const content = [make('span', { class: 'cut' }, option.text), option.hint && make('span', { class: 'push second small' }, option.hint)];
    return option.href === undefined ? make('div', props, ...content) : make('a', { ...props, href: option.href }, ...content);
  }

  /** @param {number} position */
  #select(position) {
    this.#selectedIndex = position;
    this.list.querySelectorAll('[role=option]').forEach((row, index) => {
      row.setAttribute('aria-selected', String(index === position));
      if (index === position) row.scrollIntoView({ block: 'nearest' });
    });
    if (position >= 0) this.field.setAttribute('aria-activedescendant', `${this.#id}-${position}`);
    else this.field.removeAttribute('aria-activedescendant');
  }

  /** @param {KeyboardEvent} event */
  #onKeyDown(event) {
    const size = this.#shown.length;
    if (!this.open || event.isComposing) return;
    const chosen = this.#shown[this.#selectedIndex];
    if (event.key === 'ArrowDown' && size) this.#select((this.#selectedIndex + 1) % size);
    else if (event.key === 'ArrowUp' && size) this.#select((this.#selectedIndex <= 0 ? size : this.#selectedIndex) - 1);
    else if ((event.key === 'Enter' || (event.key === 'Tab' && !event.shiftKey)) && chosen) this.pick(chosen.value);
    else if (event.key === 'Escape') this.close();
    else return;
    event.preventDefault();
    event.stopPropagation();
  }
}
