// Describes the result of a count and the progress of an erasure.

import { pageUrl } from '../shared/address.js';
import { make } from '../shared/dom.js';
import { count, pluralize } from '../shared/format.js';
import { toSentence } from '../shared/notice.js';

/** @typedef {import('./types.js').ErasureEstimate} ErasureEstimate */
/** @typedef {import('./types.js').Erasure} Erasure */

/** `2 traces with 7 spans`. @param {ErasureEstimate | Erasure} counts @param {string | null | undefined} key */
export function describeAmount(counts, key) {
  const [traces, spans] = [pluralize(counts.traces, 'trace'), pluralize(counts.spans, 'span')];
  if (counts.what === 'traces') return `${traces} with ${spans}`;
  return `${counts.what === 'attribute' ? `the attribute “${key}” of ` : ''}${spans} in ${traces}`;
}

/** @param {ErasureEstimate} counts @param {string | undefined} key */
export function confirmationSummary(counts, key) {
  const days = counts.first_day === counts.last_day ? `on ${counts.first_day}` : `from ${counts.first_day} to ${counts.last_day}`;
  const example = (/** @type {string} */ id) =>
    make('a', { class: 'act mono', href: pageUrl(`trace/${id}`), target: '_blank' }, id.slice(0, 8));
  return [
    make('h2', {}, `Erase ${describeAmount(counts, key)}, ${days} (UTC)?`),
    make('p', {}, 'This cannot be undone. If the same spans are sent again, they are erased, too.'),
    make('p', { class: 'row' }, 'Examples:', counts.examples.map(example)),
    counts.away.length > 0 &&
      make(
        'p',
        { class: 'warning' },
        `Down: ${counts.away.join(', ')}. A node applies the erasure when it returns, before it serves queries.`,
      ),
    counts.bucket !== undefined &&
      make(
        'p',
        { class: 'warning' },
        `Some of this data is in the bucket ${counts.bucket}. With versioning, soft delete, object lock or replication, the bucket keeps what vt deletes.`,
      ),
    ...leftoverWarnings(counts),
  ];
}

/** @param {Erasure} erasure */
export function progressSummary(erasure) {
  const title = `${erasure.state === 'done' ? 'Erased' : 'Erasing'} ${describeAmount(erasure, erasure.key)}`;
  const row = (/** @type {Erasure['nodes'][number]} */ { node, state, blocks, blocks_done: done, error }) => {
    const stateLabels = { done: 'done', away: 'down: erases when it returns', erasing: `${count(done)} of ${pluralize(blocks, 'block')}` };
    return make('li', {}, make('b', {}, node), ` ${stateLabels[state]} `, error && make('span', { class: 'failed' }, error));
  };
  return [
    make('h2', {}, title),
    make('ul', { 'aria-label': 'Nodes' }, erasure.nodes.map(row)),
    ...leftoverWarnings(erasure),
    make(
      'p',
      { class: 'second' },
      `This is erasure request ${erasure.number}.`,
      erasure.state !== 'done' && ' It continues if you close this dialog.',
    ),
  ];
}

/** Names the snapshots, backups and other deployments that may still contain the data. @param {ErasureEstimate | Erasure} counts */
export function leftoverWarnings(counts) {
  const snapshots = [...new Set(counts.snapshots.map(({ name }) => name))].join(', ');
  const backups = (counts.backups ?? []).map(({ name }) => name).join(', ');
  const members = (counts.uncovered_members ?? []).join(', ');
  const warnings = [
    members && `Other members are not changed. Repeat the erasure in each of them: ${members}.`,
    snapshots && `Snapshots are not changed. These may still contain the spans: ${snapshots}.`,
    backups && `Backups are not changed, so erase again after you restore one of these: ${backups}.`,
    ...(counts.backup_warnings ?? []).map((warning) => toSentence(warning)),
  ];
  return [...warnings.filter(Boolean).map((warning) => make('p', { class: 'warning' }, warning)), ...archiveMatches(counts)];
}

/** @param {ErasureEstimate | Erasure} counts */
function archiveMatches({ archive, what }) {
  if (!archive) return [];
  if (archive.count === 0) return [make('p', { class: 'second' }, 'The archive has no matches.')];
  const text =
    archive.count === null
      ? `The archive may have matches, and is not changed. ${toSentence(archive.error ?? '')} To count them later, run:`
      : `The archive has ${pluralize(archive.count, what === 'traces' ? 'matching trace' : 'matching span')}, and is not changed. To erase there, run:`;
  return [make('p', { class: 'warning' }, text), make('p', { class: 'subject mono' }, archive.command)];
}
