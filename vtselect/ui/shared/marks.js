// Chart markers for change points in duration or failures, and for new versions. The server detects them.

import { fetchJson } from './api.js';
import { make } from './dom.js';
import { formatMinute, rangeParams } from './time.js';

/** @typedef {{ from: bigint, to: bigint }} Range */
/** @typedef {{ at: bigint, kind: 'slower' | 'failing' | 'recovered' | 'version', service: string, name: string, version: string }} Mark */

/** Markers within this fraction of the chart width share one label. */
const LABEL_MERGE_DISTANCE = 0.14;

/**
 * Fetches the markers, sorted by time. Returns none on failure, because a chart is useful without them.
 * @param {string} query LogsQL
 * @param {Range} range
 * @param {AbortSignal} signal
 * @param {'all' | 'versions'} [types]
 * @returns {Promise<Mark[]>}
 */
export const fetchMarks = (query, range, signal, types = 'all') =>
  fetchJson('logsql/marks', { query, of: types, ...rangeParams(range) }, { signal, post: true, auxiliary: true }).then(
    ({ value }) => value.marks.map((/** @type {Mark} */ mark) => ({ ...mark, at: BigInt(mark.at) })),
    () => [],
  );

/** Position of a marker, from 0 to 1 within the range. @param {Mark} mark @param {Range} range */
export const markPosition = (mark, range) => Number(mark.at - range.from) / Number(range.to - range.from);

/** @param {Mark} mark */
const shortLabel = (mark) => (mark.kind === 'version' ? mark.version : mark.kind);

/** @param {Mark} mark */
const tooltip = (mark) =>
  `${formatMinute(mark.at)} ${mark.service} ${mark.kind === 'version' ? `${mark.version} first seen` : `${mark.name}: ${mark.kind}`}`;

/**
 * Full-height lines for a positioned chart element whose width spans the range.
 * @param {Mark[]} marks
 * @param {Range} range
 * @param {{ labels?: boolean, service?: string }} [how] `labels` use 16 px above the chart, and name services other than `service`
 */
export function markLines(marks, range, { labels = true, service = '' } = {}) {
  const shown = marks.filter((mark) => mark.at >= range.from && mark.at <= range.to);
  const left = (/** @type {Mark} */ mark) => `${markPosition(mark, range) * 100}%`;
  const lines = shown.map((mark) => make('i', { class: `chart-mark ${mark.kind}`, style: { left: left(mark) } }));
  if (!labels) return lines;
  /** @type {[Mark, ...Mark[]][]} */
  const groups = [];
  for (const mark of shown) {
    const last = groups.at(-1);
    if (last && markPosition(mark, range) - markPosition(last[0], range) < LABEL_MERGE_DISTANCE) last.push(mark);
    else groups.push([mark]);
  }
  const texts = groups.map((group, index) => {
    const [position, next] = [markPosition(group[0], range), groups[index + 1]];
    const before = groups[index - 1];
    const space = { after: (next ? markPosition(next[0], range) : 1) - position, before: before ? 0 : position };
    // Near the right edge, a lone label goes to the left of its line.
    const side = space.after < 0.25 && space.before > space.after ? 'before' : 'after';
    const labelOf = (/** @type {Mark} */ mark) => (mark.service === service ? shortLabel(mark) : `${mark.service} ${shortLabel(mark)}`);
    return make(
      'span',
      {
        class: `chart-mark-label cut ${side}`,
        style: { left: left(group[0]), 'max-width': `${space[side] * 100}%` },
        title: group.map(tooltip).join('\n'),
      },
      `${formatMinute(group[0].at)} ${[...new Set(group.map(labelOf))].join(', ')}`,
    );
  });
  return [...lines, ...texts];
}
