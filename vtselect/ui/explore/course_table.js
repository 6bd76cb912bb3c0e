// The numbers of the charts as a table.

import { make } from '../shared/dom.js';
import { count, duration } from '../shared/format.js';
import { button } from '../shared/notice.js';
import { table } from '../shared/table.js';
import { fromMs, when } from '../shared/time.js';
import { quantile } from './course.js';
import { KINDS } from './question.js';

/** @param {import('./question.js').Question} asked @param {import('./course.js').Course} course */
export function showTable(asked, course) {
  const titles = ['Time', KINDS[asked.of].name, 'Failed', 'p50', 'p95'];
  const number = (/** @type {string} */ text) => make('td', { class: 'n' }, text);
  const rows = course.steps.map((step) =>
    make(
      'tr',
      {},
      make('td', {}, when(fromMs(step.at))),
      number(count(step.all)),
      number(count(step.failed)),
      number(step.all ? duration(quantile(step, 0.5, course)) : ''),
      number(step.all ? duration(quantile(step, 0.95, course)) : ''),
    ),
  );
  const dialog = make(
    'dialog',
    { class: 'keys', 'aria-label': 'Chart data', onclose: () => dialog.remove() },
    make(
      'div',
      { class: 'row' },
      make('h1', {}, 'Over time'),
      make('span', { class: 'push' }),
      button('Close', () => dialog.close()),
    ),
    table(
      null,
      titles.map((title, at) => (at ? [title, 'n'] : title)),
      rows,
    ),
  );
  document.body.append(dialog);
  dialog.showModal();
}
