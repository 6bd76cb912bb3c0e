// The time range of all pages: a length up to now, or two times as typed.

import { change, path, watch } from '../shared/address.js';
import { fill, icon, make } from '../shared/dom.js';
import { popup } from '../shared/popup.js';
import { changed } from '../shared/settings.js';
import { RANGES, between, misread, mistake, range, readRange, renew } from '../shared/time.js';

const EXAMPLES = 'Type 2h, yesterday, since 14:00, 14:00 - 14:20, or 2026-01-31 14:00 - 15:00.';

/** A trace has its own time, and Live is always now. */
export const hasRange = () => !/^(trace|compare|conversation|live|retention|status|usage)\b/.test(path());

/** Says where the address has a time that cannot be shown. @param {AbortSignal} signal */
export function rangeNote(signal) {
  const note = make('p', { class: 'note warning', role: 'alert' });
  const draw = () => {
    const wrong = hasRange() ? misread() : '';
    note.hidden = !wrong;
    note.textContent = wrong && `${wrong} Showing the last ${range().last}.`;
  };
  draw();
  watch(draw, signal);
  return note;
}

/** @param {AbortSignal} signal */
export function rangeButton(signal) {
  const button = make('button', { type: 'button', class: 'quiet' });
  const draw = () => {
    const now = range();
    fill(button, now.last && make('b', {}, now.last), make('span', { class: now.last ? 'second long' : '' }, between(now)), icon('down'));
  };
  draw();
  watch(draw, signal);
  changed.addEventListener('change', draw, { signal });
  return popup(button, panel, 'Time range');
}

/** @param {() => void} close */
function panel(close) {
  const now = range();
  /** @param {Record<string, string>} to */
  const set = (to) => {
    close();
    renew();
    change({ from: null, to: null, range: null, ...to });
  };
  const field = make('input', {
    'aria-label': 'Time range',
    placeholder: '2h, or 14:00 - 14:20',
    autofocus: true,
    autocomplete: 'off',
    value: now.last ? null : between(now).replace(/ (UTC|[+-]\d\d:\d\d)$/, ''),
  });
  const error = make('div', { class: 'range-mistake', role: 'alert' });
  const form = make(
    'form',
    {
      class: 'range-form',
      onsubmit: (/** @type {Event} */ event) => {
        event.preventDefault();
        const [read, wrong] = [readRange(field.value), mistake(field.value)];
        if (read && !wrong) return set(read);
        field.setAttribute('aria-invalid', 'true');
        return fill(error, make('p', { class: 'failed' }, wrong), make('p', { class: 'second' }, EXAMPLES));
      },
    },
    make('span', { class: 'field' }, field),
    make('button', { class: 'button' }, 'Apply'),
  );
  const lasts = RANGES.map((text) =>
    make(
      'button',
      { type: 'button', class: 'button', 'aria-pressed': String(now.last === text), onclick: () => set({ range: text }) },
      text,
    ),
  );
  return [make('div', { class: 'ranges' }, lasts), form, error];
}
