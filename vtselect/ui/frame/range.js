// The time range picker: a duration up to now, or two typed times.

import { setParams, pagePath, onUrlChange } from '../shared/address.js';
import { setChildren, icon, make } from '../shared/dom.js';
import { popup } from '../shared/popup.js';
import { settingsEvents } from '../shared/settings.js';
import { RANGE_PRESETS, formatRange, urlRangeError, rangeError, currentRange, parseRange, refreshNow } from '../shared/time.js';

const EXAMPLES = 'Type 2h, yesterday, since 14:00, 14:00 - 14:20, or 2026-01-31 14:00 - 15:00.';

/** False on pages without a time range, such as a trace or Live. */
export const hasRange = () => !/^(trace|compare|conversation|live|retention|status|usage)\b/.test(pagePath());

/** A warning for an invalid time range in the URL. @param {AbortSignal} signal */
export function rangeNote(signal) {
  const note = make('p', { class: 'note warning', role: 'alert' });
  const draw = () => {
    const problem = hasRange() ? urlRangeError() : '';
    note.hidden = !problem;
    note.textContent = problem && `${problem} Showing the last ${currentRange().last}.`;
  };
  draw();
  onUrlChange(draw, signal);
  return note;
}

/** @param {AbortSignal} signal */
export function rangeButton(signal) {
  const button = make('button', { type: 'button', class: 'quiet range' });
  const draw = () => {
    const timeRange = currentRange();
    setChildren(
      button,
      timeRange.last && make('b', {}, timeRange.last),
      make('span', { class: timeRange.last ? 'second long cut' : 'cut' }, formatRange(timeRange)),
      icon('down'),
    );
  };
  draw();
  onUrlChange(draw, signal);
  settingsEvents.addEventListener('change', draw, { signal });
  return popup(button, panel, 'Time range');
}

/** @param {() => void} close */
function panel(close) {
  const timeRange = currentRange();
  /** @param {Record<string, string>} to */
  const apply = (to) => {
    close();
    refreshNow();
    setParams({ from: null, to: null, range: null, ...to });
  };
  const field = make('input', {
    'aria-label': 'Time range',
    placeholder: '2h, or 14:00 - 14:20',
    autofocus: true,
    autocomplete: 'off',
    value: timeRange.last ? null : formatRange(timeRange).replace(/ (UTC|[+-]\d\d:\d\d)$/, ''),
  });
  const error = make('div', { class: 'range-mistake', role: 'alert' });
  const form = make(
    'form',
    {
      class: 'range-form',
      onsubmit: (/** @type {Event} */ event) => {
        event.preventDefault();
        const [parsed, problem] = [parseRange(field.value), rangeError(field.value)];
        if (parsed && !problem) return apply(parsed);
        field.setAttribute('aria-invalid', 'true');
        return setChildren(error, make('p', { class: 'failed' }, problem), make('p', { class: 'second' }, EXAMPLES));
      },
    },
    make('span', { class: 'field' }, field),
    make('button', { class: 'button' }, 'Apply'),
  );
  const presets = RANGE_PRESETS.map((text) =>
    make(
      'button',
      { type: 'button', class: 'button', 'aria-pressed': String(timeRange.last === text), onclick: () => apply({ range: text }) },
      text,
    ),
  );
  return [make('div', { class: 'ranges' }, presets), form, error];
}
