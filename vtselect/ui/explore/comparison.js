// The comparison with the same time on an earlier day, which the URL parameter `compare` selects.

import { getParam, setParams } from '../shared/address.js';
import { icon, make } from '../shared/dom.js';
import { popup, popupItem } from '../shared/popup.js';
import { fromMs } from '../shared/time.js';

/** @typedef {import('./query.js').ExploreQuery} ExploreQuery */

const DAY_MS = 86_400_000;
const PERIODS = [
  { param: '1d', label: 'yesterday', offsetMs: DAY_MS },
  { param: '7d', label: 'last week', offsetMs: 7 * DAY_MS },
];

const currentPeriod = () => PERIODS.find(({ param }) => param === getParam('compare'));

/** The selected period, with the query for it. @param {ExploreQuery} query */
export function earlierPeriod(query) {
  const period = currentPeriod();
  if (!period) return null;
  const offset = fromMs(period.offsetMs);
  return { ...period, query: { ...query, range: { from: query.range.from - offset, to: query.range.to - offset, last: '' } } };
}

export function comparisonMenu() {
  const period = currentPeriod();
  const text = period ? `vs. ${period.label}` : 'vs. earlier';
  const button = make('button', { type: 'button', class: `quiet ${period ? 'act' : 'second'}` }, text, icon('down'));
  return popup(button, (close) => {
    /** @param {string} label @param {string} [param] */
    const choice = (label, param) => {
      const choose = () => {
        close();
        setParams({ compare: param });
      };
      return popupItem(label, choose, { on: param === period?.param });
    };
    return [choice('No comparison'), PERIODS.map(({ label, param }) => choice(`Compare with ${label}`, param))];
  });
}
