// Marks on charts: where durations or failures jump, and where a version is first seen. The server finds them.

import { json } from './api.js';
import { make } from './dom.js';
import { minute, times } from './time.js';

/** @typedef {{ from: bigint, to: bigint }} Range */
/** @typedef {{ at: bigint, kind: 'slower' | 'failing' | 'recovered' | 'version', service: string, name: string, version: string }} Mark */

/** Marks within this part of a chart's width share one label. */
const NEAR = 0.14;

/**
 * By time. A chart is of use without them: there are none where they cannot be had.
 * @param {string} query LogsQL @param {Range} range @param {AbortSignal} signal @param {'all' | 'versions'} [of] @returns {Promise<Mark[]>}
 */
export const marksOf = (query, range, signal, of = 'all') =>
  json('logsql/marks', { query, of, ...times(range) }, { signal, post: true }).then(
    ({ value }) => value.marks.map((/** @type {Mark} */ mark) => ({ ...mark, at: BigInt(mark.at) })),
    () => [],
  );

/** Between 0 and 1 where it is in the range. @param {Mark} mark @param {Range} range */
export const placeOf = (mark, range) => Number(mark.at - range.from) / Number(range.to - range.from);

/** @param {Mark} mark */
const word = (mark) => (mark.kind === 'version' ? mark.version : mark.kind);

/** @param {Mark} mark */
const sentence = (mark) =>
  `${minute(mark.at)} ${mark.service} ${mark.kind === 'version' ? `${mark.version} first seen` : `${mark.name}: ${mark.kind}`}`;

/**
 * Lines over the whole height of a chart that has a position, and that shows the range from its left edge to its right one.
 * @param {Mark[]} marks
 * @param {Range} range
 * @param {{ labels?: boolean, service?: string }} [how] `labels` stand in 16 px above it; they name services other than `service`
 */
export function markLines(marks, range, { labels = true, service = '' } = {}) {
  const shown = marks.filter((mark) => mark.at >= range.from && mark.at <= range.to);
  const left = (/** @type {Mark} */ mark) => `${placeOf(mark, range) * 100}%`;
  const lines = shown.map((mark) => make('i', { class: `chart-mark ${mark.kind}`, style: { left: left(mark) } }));
  if (!labels) return lines;
  /** @type {[Mark, ...Mark[]][]} */
  const groups = [];
  for (const mark of shown) {
    const last = groups.at(-1);
    if (last && placeOf(mark, range) - placeOf(last[0], range) < NEAR) last.push(mark);
    else groups.push([mark]);
  }
  const texts = groups.map((group, at) => {
    const [here, next] = [placeOf(group[0], range), groups[at + 1]];
    const before = groups[at - 1];
    const room = { after: (next ? placeOf(next[0], range) : 1) - here, before: before ? 0 : here };
    // At the end of a chart, a label that is alone stands in front of its line.
    const side = room.after < 0.25 && room.before > room.after ? 'before' : 'after';
    const named = (/** @type {Mark} */ mark) => (mark.service === service ? word(mark) : `${mark.service} ${word(mark)}`);
    return make(
      'span',
      {
        class: `chart-mark-label cut ${side}`,
        style: { left: left(group[0]), 'max-width': `${room[side] * 100}%` },
        title: group.map(sentence).join('\n'),
      },
      `${minute(group[0].at)} ${[...new Set(group.map(named))].join(', ')}`,
    );
  });
  return [...lines, ...texts];
}
