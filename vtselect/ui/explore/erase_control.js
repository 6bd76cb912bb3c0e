// The button that erases the spans listed in Explore.

import { eraseButton } from '../erase/button.js';
import { getParam, onUrlChange } from '../shared/address.js';
import { make } from '../shared/dom.js';
import { environmentFilter } from '../shared/environment.js';
import { allOf } from '../shared/logsql.js';
import { isTraceQl } from '../filter/language.js';
import { SPAN_TYPES, currentQuery, durationFilter, selectionFilter } from './query.js';

/** @param {AbortSignal} signal */
export function eraseControl(signal) {
  const element = make('span', { class: 'row', style: { height: '28px' } }, eraseButton(listedSpans, 'quiet second'));
  // Hidden without a filter, since nobody intends to erase everything, and with pipes, which may hide rows that would be erased.
  // The dialog accepts only LogsQL.
  const show = () => (element.hidden = currentQuery().typed === '*' || Boolean(currentQuery().pipes) || isTraceQl(getParam('q')));
  show();
  onUrlChange(show, signal);
  return element;
}

/**
 * Passes Explore's own conditions separately from the typed filter, so that the dialog can remove each of them.
 * @returns {Promise<import('../erase/types.js').EraseTarget>}
 */
async function listedSpans() {
  const query = currentQuery();
  const spanType = SPAN_TYPES[query.of];
  const area = query.select?.kind === 'area' ? query.select : null;
  const selected = allOf(area ? durationFilter(area) : await selectionFilter(query), query.only);
  const limits = [
    { lifted: 'Among all spans', name: spanType.name.toLowerCase(), filter: spanType.filter },
    { lifted: 'In all environments', name: `“${getParam('env')}”`, filter: environmentFilter() },
    { lifted: 'All matches', name: 'the selected ones', filter: selected },
  ];
  return {
    filter: query.typed,
    limits: limits.filter(({ filter }) => filter && filter !== '*'),
    range: area ? overlap(query.range, area) : query.range,
  };
}

/** @param {import('../shared/time.js').TimeRange} range @param {{ from: bigint, to: bigint }} area */
function overlap(range, area) {
  return { from: area.from > range.from ? area.from : range.from, to: area.to < range.to ? area.to : range.to, last: '' };
}
