// Describes the result of a count and the progress of an erasure.

import { pageUrl } from '../shared/address.js';
import { make } from '../shared/dom.js';
import { count, pluralize } from '../shared/format.js';
import { toSentence } from '../shared/notice.js';

/** @typedef {import('./types.js').ErasureEstimate} ErasureEstimate */
/** @typedef {import('./types.js').Erasure} Erasure */
/** @typedef {import('./types.js').EraseChoice} EraseChoice */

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
    make('h2', {}, counts.count > 0 ? `Erase ${describeAmount(counts, key)}, ${days} (UTC)?` : 'Nothing matches in this deployment'),
    counts.count === 0 &&
      make('p', {}, 'An erasure still records the IDs, and covers spans that are in transit or on a node that is down.'),
    make('p', {}, 'This cannot be undone. If the same spans are sent again, they are erased, too.'),
    counts.count > 0 && make('p', { class: 'row' }, 'Examples:', counts.examples.map(example)),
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
    // A member may have the only span through which the filter finds a trace, so the local erasure comes first.
    ...leftoverWarnings(counts, false),
  ];
}

/**
 * Shows the exact filter of the request, and what it leaves of the user's own filter.
 * @param {EraseChoice} choice
 * @param {ErasureEstimate} counts
 */
export function choiceSummary(choice, counts) {
  const { params, limits } = choice;
  const remaining = leftOut(choice, counts);
  return [
    make('p', { class: 'mono subject' }, params['query']),
    limits.length > 0 && make('p', { class: 'warning' }, `Limited to: ${limits.join('; ')}. Other matches are not erased.`),
    remaining > 0 &&
      make(
        'p',
        { class: 'warning' },
        `Narrowing leaves out ${describeMatches(remaining, counts.what)}. Count again afterwards to review the rest.`,
      ),
  ];
}

/** @param {EraseChoice} choice @param {ErasureEstimate} counts */
const leftOut = ({ narrowed }, counts) => (narrowed ? narrowed.count - counts.count : 0);

/** Repeats in the result what narrowing left out. More may have arrived since the first count. @param {EraseChoice} choice @param {ErasureEstimate} counts */
export function narrowingWarning(choice, counts) {
  if (!choice.narrowed) return null;
  const remaining = leftOut(choice, counts);
  const amount = remaining > 0 ? `Narrowing left out at least ${describeMatches(remaining, counts.what)}. ` : '';
  return make('p', { class: 'warning' }, `${amount}Other spellings of the value, and texts that contain it, may remain.`);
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
    ...leftoverWarnings(erasure, true),
    make(
      'p',
      { class: 'second' },
      `This is erasure request ${erasure.number}.`,
      erasure.state !== 'done' && ' It continues if you close this dialog.',
      (erasure.archive || erasure.members) && ` “vtctl erase show ${erasure.number}” prints the remaining commands again.`,
    ),
  ];
}

/**
 * Names the snapshots, backups and other deployments that may still contain the data.
 * @param {ErasureEstimate | Erasure} counts
 * @param {boolean} showsMemberCommands
 */
export function leftoverWarnings(counts, showsMemberCommands) {
  const snapshots = [...new Set(counts.snapshots.map(({ name }) => name))].join(', ');
  const backups = (counts.backups ?? []).map(({ name }) => name).join(', ');
  const members = (counts.uncovered_members ?? []).join(', ');
  const warnings = [
    ...(counts.search_warnings ?? []).map((warning) => toSentence(warning)),
    members && `Other members are not changed: ${members}. If you erase by filter, end with a dry run of that filter in each of them.`,
    snapshots && `A restore of these snapshots applies the erasure, but their files may still contain the spans: ${snapshots}.`,
    backups && `Backups are not changed, so erase again after you restore one of these: ${backups}.`,
    ...(counts.backup_warnings ?? []).map((warning) => toSentence(warning)),
  ];
  return [
    ...warnings.filter(Boolean).map((warning) => make('p', { class: 'warning' }, warning)),
    ...archiveMatches(counts, showsMemberCommands),
    ...(counts.members ?? []).flatMap((member) => memberMatches(member, counts.what, showsMemberCommands)),
  ];
}

/** @param {number} number @param {string} what */
const describeMatches = (number, what) => pluralize(number, what === 'traces' ? 'matching trace' : 'matching span');

/** A long list of IDs scrolls, so the keyboard must reach it. @param {string} commands */
const commandBlock = (commands) => make('p', { class: 'subject commands mono', tabindex: 0 }, commands);

/** @param {import('./types.js').MemberMatches} member @param {string} what @param {boolean} showsCommands */
function memberMatches({ name, url, tenant, count: matches, error, commands }, what, showsCommands) {
  const member = `Member ${name} (${url ?? 'this deployment'}, tenant ${tenant})`;
  const found =
    matches === null
      ? `${member} was not searched: ${error}. Repeat this erasure here when it can be read.`
      : `${member} has ${describeMatches(matches, what)}.${error ? ` Its trash was not searched: ${error}.` : ''}`;
  if (commands.length === 0) return [make('p', { class: error ? 'warning' : 'second' }, found)];
  if (!showsCommands) return [make('p', { class: 'warning' }, `${found} Its commands appear when you confirm.`)];
  return [make('p', { class: 'warning' }, `${found} To finish the erasure there, run:`), commandBlock(commands.join('\n'))];
}

/** @param {ErasureEstimate | Erasure} counts @param {boolean} isLastStep False while an erasure here must come first. */
function archiveMatches({ archive, what }, isLastStep) {
  if (!archive) return [];
  if (archive.count === 0) return [make('p', { class: 'second' }, 'The archive has no matches.')];
  const text =
    archive.count === null
      ? `The archive may have matches, and is not changed. ${toSentence(archive.error ?? '')} When it can be read, run:`
      : `The archive has ${describeMatches(archive.count, what)}, and is not changed. To erase there, ${isLastStep ? '' : 'confirm first, then '}run:`;
  return [make('p', { class: 'warning' }, text), ...(archive.command ? [commandBlock(archive.command)] : [])];
}
