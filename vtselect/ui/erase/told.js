// What a count has found and how far an erasure has come, in words.

import { link } from '../shared/address.js';
import { make } from '../shared/dom.js';
import { count, counted } from '../shared/format.js';

/** @typedef {import('./types.js').Counted} Counted */
/** @typedef {import('./types.js').Erasure} Erasure */

/** `2 traces with 7 spans`. @param {Counted | Erasure} found @param {string | null | undefined} key */
export function amount(found, key) {
  const [traces, spans] = [counted(found.traces, 'trace'), counted(found.spans, 'span')];
  if (found.what === 'traces') return `${traces} with ${spans}`;
  return `${found.what === 'attribute' ? `the attribute “${key}” of ` : ''}${spans} in ${traces}`;
}

/** @param {Counted} found @param {string | undefined} key */
export function question(found, key) {
  const days = found.first_day === found.last_day ? `on ${found.first_day}` : `from ${found.first_day} to ${found.last_day}`;
  const example = (/** @type {string} */ id) =>
    make('a', { class: 'act mono', href: link(`trace/${id}`), target: '_blank' }, id.slice(0, 8));
  return [
    make('h2', {}, `Erase ${amount(found, key)}, ${days} (UTC)?`),
    make('p', {}, 'This cannot be undone. If the same spans are sent again, they are erased, too.'),
    make('p', { class: 'row' }, 'Examples:', found.examples.map(example)),
    found.away.length > 0 &&
      make(
        'p',
        { class: 'warning' },
        `Down: ${found.away.join(', ')}. A node applies the erasure when it returns, before it serves queries.`,
      ),
    found.bucket !== undefined &&
      make(
        'p',
        { class: 'warning' },
        `Some of this data is in the bucket ${found.bucket}. With versioning, soft delete, object lock or replication, the bucket keeps what vt deletes.`,
      ),
    snapshots(found),
  ];
}

/** @param {Erasure} erasure */
export function progress(erasure) {
  const title = `${erasure.state === 'done' ? 'Erased' : 'Erasing'} ${amount(erasure, erasure.key)}`;
  const row = (/** @type {Erasure['nodes'][number]} */ { node, state, blocks, blocks_done: done, error }) => {
    const said = { done: 'done', away: 'down: erases when it returns', erasing: `${count(done)} of ${counted(blocks, 'block')}` };
    return make('li', {}, make('b', {}, node), ` ${said[state]} `, error && make('span', { class: 'failed' }, error));
  };
  return [
    make('h2', {}, title),
    make('ul', { 'aria-label': 'Nodes' }, erasure.nodes.map(row)),
    snapshots(erasure),
    make(
      'p',
      { class: 'second' },
      `This is erasure request ${erasure.number}.`,
      erasure.state !== 'done' && ' It continues if you close this dialog.',
    ),
  ];
}

/** @param {Counted | Erasure} found */
function snapshots(found) {
  const names = [...new Set(found.snapshots.map(({ name }) => name))];
  return (
    names.length > 0 &&
    make('p', { class: 'warning' }, `Snapshots are not changed. These may still contain the spans: ${names.join(', ')}.`)
  );
}
