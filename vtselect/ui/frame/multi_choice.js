// Popup items of which several can be selected. A name selects only that item, and checkboxes collect several.

import { make } from '../shared/dom.js';
import { button } from '../shared/notice.js';
import { popupItem } from '../shared/popup.js';

/**
 * Checkboxes take effect together, because each change of the selection reloads the page.
 * @param {string[]} current
 * @param {(values: string[]) => void} select
 */
export function multiChoice(current, select) {
  const checked = new Set(current);
  const apply = button('Show selected', () => select([...checked].sort()));
  const footer = make('div', { class: 'range-form', hidden: true }, apply);
  /** @param {string} value @param {string} text @param {string} [hint] */
  const item = (value, text, hint = '') => {
    const checkbox = make('input', { type: 'checkbox', 'aria-label': `Include ${text}` });
    checkbox.checked = checked.has(value);
    checkbox.addEventListener('change', () => {
      if (checkbox.checked) checked.add(value);
      else checked.delete(value);
      footer.hidden = false;
      apply.disabled = checked.size === 0;
    });
    const name = popupItem(text, () => select([value]), { on: current.includes(value), hint });
    return make('div', { class: 'multi-choice' }, checkbox, name);
  };
  return { item, footer };
}
