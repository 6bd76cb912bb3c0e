// The chart data as a table.

import { make } from '../shared/dom.js';
import { count, duration, formatPercent } from '../shared/format.js';
import { button } from '../shared/notice.js';
import { table } from '../shared/table.js';
import { fromMs, formatDateTime, toIso } from '../shared/time.js';
import { SPAN_TYPES } from './query.js';
import { downloadButton } from '../shared/download.js';

/** @param {import('./query.js').ExploreQuery} query @param {import('./series.js').TimeSeries} series */
export function showTable(query, series) {
  const titles = ['Time', SPAN_TYPES[query.of].name, 'Failed', 'Error rate', 'p50', 'p95', 'p99'];
  const numberCell = (/** @type {string} */ text) => make('td', { class: 'n' }, text);
  const rows = series.steps.map((step) =>
    make(
      'tr',
      {},
      make('td', {}, formatDateTime(fromMs(step.at))),
      numberCell(count(step.all)),
      numberCell(count(step.failed)),
      numberCell(step.all ? formatPercent(step.failed / step.all) : ''),
      numberCell(step.all ? duration(step.p50) : ''),
      numberCell(step.all ? duration(step.p95) : ''),
      numberCell(step.all ? duration(step.p99) : ''),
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
      downloadButton('series', () => series.steps.map(downloadRow)),
      button('Close', () => dialog.close()),
    ),
    table(
      null,
      titles.map((title, index) => (index ? [title, 'n'] : title)),
      rows,
    ),
  );
  document.body.append(dialog);
  dialog.showModal();
}

/** @param {import('./series.js').SeriesStep} step */
function downloadRow({ at, all, failed, p50, p95, p99 }) {
  return { time: toIso(fromMs(at)), total: all, failed, ...(all > 0 ? { p50_ns: p50, p95_ns: p95, p99_ns: p99 } : {}) };
}
