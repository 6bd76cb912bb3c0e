// The button that erases the spans listed in Explore.

import { eraseButton } from '../erase/button.js';
import { getParam, onUrlChange } from '../shared/address.js';
import { make } from '../shared/dom.js';
import { environmentFilter } from '../shared/environment.js';
import { allOf } from '../shared/logsql.js';
import { isTraceQl } from '../filter/language.js';
import { SPAN_TYPES, currentQuery, selectionFilter } from './query.js';

/** @param {AbortSignal} signal */
export function eraseControl(signal) {
  const getTarget = async () => {
    const query = currentQuery();
    const kind = SPAN_TYPES[query.of];
    const filter = allOf(query.typed, await selectionFilter(query), query.only, environmentFilter());
    return { filter, among: kind.filter ? kind : null, range: query.range };
  };
  const element = make('span', { class: 'row', style: { height: '28px' } }, eraseButton(getTarget, 'quiet second'));
  // Hidden without a filter, since nobody intends to erase everything, and with pipes, which may hide rows that would be erased.
  // The dialog accepts only LogsQL.
  const show = () => (element.hidden = currentQuery().typed === '*' || Boolean(currentQuery().pipes) || isTraceQl(getParam('q')));
  show();
  onUrlChange(show, signal);
  return element;
}
