// Status: whether the store is well. It changes nothing: orders are given with vtctl.

import { KINDS } from '../retention/kinds.js';
import { link } from '../shared/address.js';
import { json } from '../shared/api.js';
import { fill, icon, make } from '../shared/dom.js';
import { bytes, count, counted, digits, rate, share } from '../shared/format.js';
import { Part } from '../shared/part.js';
import { onClock } from '../shared/settings.js';
import { table } from '../shared/table.js';
import { fromMs, when, zone } from '../shared/time.js';
import { money, size as decimalSize } from '../usage/words.js';

/** @typedef {import('../shared/types.js').Page} Page */
/** @typedef {import('./types.js').Status} Status */
/** @typedef {import('./types.js').StoreNode} StoreNode */
/** @typedef {import('../retention/types.js').Overview} Overview */
/** @typedef {import('../shared/dom.js').Child} Child */

const EVERY = 10_000;
/** The sizes of days are a query of all storage nodes, and change slowly. */
const DAYS_EVERY = 60_000;

/** @param {HTMLElement} root @param {Page} page */
export function open(root, { signal }) {
  document.title = 'Status';
  const part = new Part(make('div', {}), signal);
  fill(root, part.element);
  /**
   * The server measures from one reading to the next, and for a moment only at the first. Senders pause for longer between their batches.
   * @type {Status['spans_per_second'] | undefined}
   */
  let coming;
  /** @type {Overview | null} */
  let days = null;
  /** @type {(() => void) | undefined} */
  let drawAgain;
  const read = async (/** @type {AbortSignal} */ stop) => /** @type {Status} */ ((await json('ui/status', {}, { signal: stop })).value);
  const show = async (/** @type {boolean} */ isAfterPause) => {
    drawAgain = undefined;
    await part.show(read, (status, body) => {
      if (isAfterPause) coming = status.spans_per_second;
      drawAgain = () => draw(body, status, days, coming);
      drawAgain();
    });
  };
  // Apart from the rest, which is needed most when queries wait or fail.
  const readDays = async () => {
    days = (await json('retention', {}, { signal }).catch(() => null))?.value ?? null;
    if (days) drawAgain?.();
  };
  void show(false);
  void readDays();
  onClock(() => show(false), signal);
  const timers = [
    setInterval(() => document.visibilityState === 'visible' && show(true), EVERY),
    setInterval(() => document.visibilityState === 'visible' && readDays(), DAYS_EVERY),
  ];
  signal.addEventListener('abort', () => timers.forEach(clearInterval));
}

/** @param {HTMLElement} body @param {Status} status @param {Overview | null} days @param {number | null | undefined} coming Spans per second, once they are measured */
function draw(body, status, days, coming) {
  const rejected = status.rejected.reduce((sum, one) => sum + one.spans, 0);
  // The status has the newer word on the bucket.
  const ofDays = (days?.warnings ?? []).filter(({ runbook }) => runbook !== 'VtBucketFailing');
  fill(
    body,
    make(
      'div',
      { class: 'line head' },
      make('h1', {}, 'Status'),
      make('span', { class: 'second' }, `vt ${status.version}, updated at ${when(fromMs(Date.now()))}`),
    ),
    warnings([...status.warnings, ...ofDays]),
    make(
      'dl',
      { class: 'figures' },
      figure(
        'Ingestion',
        typeof coming === 'number'
          ? [rate(coming), small(' spans per second')]
          : small(coming === null ? 'unknown while nodes catch up' : 'measuring …'),
        status.spans_taken === null ? '' : `${count(status.spans_taken)} since startup`,
      ),
      figure(
        'Rejected',
        rejected ? make('span', { class: 'failed' }, count(rejected)) : '0',
        status.rejected.map((one) => `${one.reason}: ${count(one.spans)}`).join(', '),
      ),
      figure(
        'Queries',
        [count(status.queries_running), small(' running')],
        `${count(status.queries_refused)} rejected, ${count(status.queries_slow)} slow since startup`,
      ),
      figure(
        'Retention',
        status.retention_days === null ? 'ever' : [digits(status.retention_days).replace(/\.0+$|(?<=\.\d)0$/, ''), small(' days')],
        times(status.times),
      ),
      days?.kinds.some(({ kept }) => kept !== 'whole') && keptAs(days),
      status.bin && bin(status.bin, status.nodes.length > 1),
      status.nodes.length > 1 && copies(status),
    ),
    make('div', { class: 'scroll' }, nodes(status.nodes)),
  );
}

/** @param {Status['times']} times */
function times({ earliest, latest, error }) {
  if (error !== null) return `cannot read the oldest and newest span: ${error}`;
  if (earliest === null || latest === null) return 'nothing is stored yet';
  return `oldest span ${when(BigInt(earliest))}, newest ${when(BigInt(latest))} ${zone(BigInt(latest))}`;
}

/** @param {NonNullable<Status['bin']>} bin @param {boolean} isCluster */
function bin({ first_day: first, last_day: last, spans, bytes: size, until }, isCluster) {
  const much = `${counted(spans, 'span')}${isCluster ? ' including replicas' : ''}${size ? `, ${bytes(size)}` : ''}`;
  const end = `${when(BigInt(until))} ${zone(BigInt(until))}`;
  return figure(
    'In the trash',
    first === last ? first : `${first} to ${last}`,
    `${much}: hidden from queries, and deleted after ${end}. "vtctl settings" shows how to restore them`,
  );
}

/** @param {Overview} days */
function keptAs({ days, kinds, total, currency }) {
  const each = kinds.map((kind) => `${count(kind.days)} ${KINDS[kind.kept].toLowerCase()}`);
  const cost = total.monthly_cost === null ? '' : ` for ${money(total.monthly_cost)} ${currency} per month`;
  const all = make('a', { href: link('retention') }, counted(days.length, 'day'));
  return figure('Stored', [all, small(` in ${decimalSize(total.disk_bytes + total.bucket_bytes)}${cost}`)], each.join(', '));
}

/** Of a cluster. @param {Status} status */
function copies({ copies_to_make: missing, copies_to_move: misplaced }) {
  const left = [missing && `${count(missing)} to create`, misplaced && `${count(misplaced)} to move`];
  return figure('Replicas', missing ? 'some missing' : 'complete', left.filter(Boolean).join(', '));
}

/** @param {string} text */
const small = (text) => make('span', { class: 'second plain' }, text);

/** @param {string} name @param {Child | Child[]} value @param {string} more */
function figure(name, value, more) {
  return make('div', {}, make('dt', {}, name), make('dd', { class: 'value' }, value), more && make('dd', { class: 'second small' }, more));
}

/** @param {Status['warnings']} warnings */
function warnings(warnings) {
  if (warnings.length === 0) return make('p', { class: 'well' }, icon('check'), 'No problems detected.');
  return make(
    'ul',
    { class: 'warnings' },
    warnings.map(({ text, runbook }) =>
      make(
        'li',
        {},
        make(
          'b',
          { class: 'warning' },
          text.replace(/^[a-z]+ /, (word) => word.charAt(0).toUpperCase() + word.slice(1)),
        ),
        make('span', { class: 'second' }, ` Runbook: ${runbook} in docs/runbooks.md`),
      ),
    ),
  );
}

/** @param {StoreNode[]} list */
function nodes(list) {
  const single = list.length === 1 && list[0]?.name === '';
  const titles = [
    single ? 'Store' : 'Node',
    'State',
    'Spans',
    'Partitions',
    'Data',
    'Disk used',
    '',
    'Free',
    'Full in',
    ...(single ? [] : ['Version']),
  ];
  return table(
    'nodes',
    titles.map((title, at) => [title, [2, 3, 4, 5, 7, 8].includes(at) ? 'n' : at === 6 ? 'bar-cell' : '']),
    list.map((node) => row(node, single)),
  );
}

/** @param {StoreNode} node @param {boolean} single */
function row(node, single) {
  const { store } = node;
  const used = store ? 1 - store.free_bytes / Math.max(1, store.disk_bytes) : 0;
  const n = (/** @type {Child} */ value, kind = '') => make('td', { class: `n ${kind}` }, value);
  const full = node.days_until_full;
  return make(
    'tr',
    {},
    make('td', {}, make('b', {}, node.name || 'this process'), node.zone && make('span', { class: 'second' }, ` ${node.zone}`)),
    make('td', {}, state(node)),
    store
      ? [
          n(count(store.spans)),
          n(count(store.days)),
          n(bytes(store.data_bytes)),
          n(share(used)),
          make(
            'td',
            { class: 'bar-cell' },
            make('span', { class: 'meter' }, make('i', { class: used > 0.9 ? 'near' : '', style: { width: `${used * 100}%` } })),
          ),
          n(bytes(store.free_bytes)),
          n(
            full === null ? 'not projected' : full < 1 ? 'less than a day' : `${digits(full)} days`,
            full !== null && full < 7 ? 'warning' : 'second',
          ),
        ]
      : make('td', { colspan: '7', class: 'second' }, 'No data reported'),
    !single && make('td', { class: 'second' }, node.release ?? ''),
  );
}

/** @param {StoreNode} node */
function state(node) {
  if (!node.is_live) return make('span', { class: 'failed' }, icon('fail'), 'not responding');
  const said = [
    !node.is_in_sync && 'out of sync',
    node.store?.is_read_only && 'read-only',
    node.store?.damaged && `${counted(node.store.damaged, 'block')} corrupt`,
    node.state !== 'active' && node.state,
  ].filter(Boolean);
  return said.length ? make('span', { class: 'warning' }, said.join(', ')) : 'in sync';
}
