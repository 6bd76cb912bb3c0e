// The Status page: the health of the storage and of the senders. It is read-only: changes are made with vtctl.

import { STORAGE_LABELS } from '../retention/kinds.js';
import { pageUrl } from '../shared/address.js';
import { fetchJson } from '../shared/api.js';
import { setChildren, icon, make } from '../shared/dom.js';
import { bytes, count, pluralize, threeDigits, rate, formatPercent } from '../shared/format.js';
import { AsyncPanel } from '../shared/panel.js';
import { onTimeZoneChange } from '../shared/settings.js';
import { table } from '../shared/table.js';
import { fromMs, formatDateTime, formatZone } from '../shared/time.js';
import { formatMoney, formatSize as decimalSize } from '../usage/format.js';
import { memberTable, memberWarnings } from './members.js';
import { SPAN_REASONS } from './rejections.js';
import { senderTable, senderWarnings } from './senders.js';

/** @typedef {import('../shared/types.js').PageContext} PageContext */
/** @typedef {import('./types.js').Status} Status */
/** @typedef {import('./types.js').Senders} Senders */
/** @typedef {import('./types.js').StoreNode} StoreNode */
/** @typedef {import('../retention/types.js').RetentionOverview} RetentionOverview */
/** @typedef {import('../shared/dom.js').Child} Child */

const STATUS_POLL_MS = 10_000;
/** Partition sizes need a query on all storage nodes, and change slowly. */
const RETENTION_POLL_MS = 60_000;
/** The table of senders needs several queries. */
const SENDERS_POLL_MS = 60_000;

/** @param {HTMLElement} root @param {PageContext} page */
export function open(root, { signal }) {
  document.title = 'Status';
  const panel = new AsyncPanel(make('div', {}), signal);
  const sendersPanel = new AsyncPanel(make('div', {}), signal);
  const membersBox = make('div', {});
  const sendersHeading = make('h2', { id: 'senders-title' }, 'Senders');
  setChildren(
    root,
    panel.element,
    membersBox,
    make('section', { class: 'senders', 'aria-labelledby': sendersHeading.id }, sendersHeading, sendersPanel.element),
  );
  /**
   * The server measures the rate between two polls. For the first poll it samples only briefly, which is shorter than the pauses between
   * senders' batches.
   * @type {Status['spans_per_second'] | undefined}
   */
  let spanRate;
  /** @type {RetentionOverview | null} */
  let retention = null;
  /** @type {Status['warnings']} */
  let warningsOfSenders = [];
  /** @type {import('./types.js').MemberStatus[]} */
  let members = [];
  /** The parts whose request is pending or has failed. */
  const unchecked = new Set(['senders', 'retention', 'federation']);
  /** @param {string} part @param {unknown} result */
  const finishCheck = (part, result) => {
    if (result) unchecked.delete(part);
    else unchecked.add(part);
    redraw?.();
  };
  /** @type {(() => void) | undefined} */
  let redraw;
  const read = async (/** @type {AbortSignal} */ requestSignal) =>
    /** @type {Status} */ ((await fetchJson('ui/status', {}, { signal: requestSignal })).value);
  const show = async (/** @type {boolean} */ isPoll) => {
    redraw = undefined;
    await panel.show(read, (status, body) => {
      if (isPoll) spanRate = status.spans_per_second;
      redraw = () => draw(body, status, retention, spanRate, [...memberWarnings(members), ...warningsOfSenders], [...unchecked]);
      redraw();
    });
  };
  // Fetched separately from the status, which is needed most when queries are slow or fail.
  const fetchRetention = async () => {
    retention = (await fetchJson('retention', {}, { signal }).catch(() => null))?.value ?? null;
    finishCheck('retention', retention);
  };
  const fetchMembers = async () => {
    // The status panel reports a failing server or a missing permission.
    const response = await fetchJson('federation', {}, { signal }).catch(() => null);
    members = response?.value.members ?? members;
    setChildren(membersBox, memberTable(members));
    finishCheck('federation', response);
  };
  const readSenders = async (/** @type {AbortSignal} */ requestSignal) =>
    /** @type {Senders} */ ((await fetchJson('ui/senders', {}, { signal: requestSignal })).value);
  const showSenders = async () => {
    const shown = await sendersPanel.show(readSenders, (senders, body) => {
      setChildren(body, senderTable(senders));
      warningsOfSenders = senderWarnings(senders);
    });
    finishCheck('senders', shown);
  };
  void show(false);
  void fetchRetention();
  void fetchMembers();
  void showSenders();
  onTimeZoneChange(() => Promise.all([show(false), showSenders()]), signal);
  const timers = [
    setInterval(() => document.visibilityState === 'visible' && fetchMembers(), STATUS_POLL_MS),
    setInterval(() => document.visibilityState === 'visible' && show(true), STATUS_POLL_MS),
    setInterval(() => document.visibilityState === 'visible' && fetchRetention(), RETENTION_POLL_MS),
    setInterval(() => document.visibilityState === 'visible' && showSenders(), SENDERS_POLL_MS),
  ];
  signal.addEventListener('abort', () => timers.forEach(clearInterval));
}

/**
 * @param {HTMLElement} body
 * @param {Status} status
 * @param {RetentionOverview | null} retention
 * @param {number | null | undefined} spanRate Spans per second, once they are measured
 * @param {Status['warnings']} otherWarnings
 * @param {string[]} unchecked The parts whose problems are unknown
 */
function draw(body, status, retention, spanRate, otherWarnings, unchecked) {
  // The status has newer information about object storage.
  const retentionWarnings = (retention?.warnings ?? []).filter(({ runbook }) => runbook !== 'VtBucketFailing');
  const allWarnings = [...status.warnings, ...retentionWarnings, ...rejectionWarnings(status), ...otherWarnings];
  setChildren(
    body,
    make(
      'div',
      { class: 'line head' },
      make('h1', {}, 'Status'),
      make('span', { class: 'second' }, `vt ${status.version} (${status.commit}), updated at ${formatDateTime(fromMs(Date.now()))}`),
    ),
    allWarnings.length ? warnings(allWarnings) : verdict(unchecked),
    make(
      'dl',
      { class: 'figures' },
      figure(
        'Ingestion',
        typeof spanRate === 'number'
          ? [rate(spanRate), small(' spans per second')]
          : small(spanRate === null ? 'unknown while nodes catch up' : 'measuring …'),
        status.spans_taken === null ? '' : `${count(status.spans_taken)} since startup`,
      ),
      rejectedFigure(status),
      figure(
        'Queries',
        [count(status.queries_running), small(' running')],
        `${count(status.queries_refused)} rejected, ${count(status.queries_slow)} slow since startup`,
      ),
      status.nodes.length > 0 &&
        figure(
          'Retention',
          status.retention_days === null
            ? small('unknown')
            : [threeDigits(status.retention_days).replace(/\.0+$|(?<=\.\d)0$/, ''), small(' days')],
          describeTimes(status.times),
        ),
      retention?.kinds.some(({ kept }) => kept !== 'whole') && storageFigure(retention),
      status.bin && trashFigure(status.bin, status.nodes.length > 1),
      status.nodes.length > 1 && replicaFigure(status),
    ),
    status.nodes.length > 0 && make('div', { class: 'scroll' }, nodeTable(status.nodes)),
  );
}

/** The line that replaces the warnings if there are none. @param {string[]} unchecked */
function verdict(unchecked) {
  if (unchecked.length > 0) return make('p', { class: 'well second' }, `Not checked yet: ${unchecked.join(', ')}.`);
  return make('p', { class: 'well' }, icon('check'), 'No problems detected.');
}

/** @param {Status} status */
function rejectionWarnings({ rejected, rejected_requests: rejectedRequests }) {
  if (rejected.length + rejectedRequests.length === 0) return [];
  return [{ text: 'spans have been rejected since startup: see "Rejected" below', runbook: '' }];
}

/** @param {Status} status */
function rejectedFigure({ spans_taken: accepted, rejected, rejected_requests: rejectedRequests }) {
  const spans = rejected.reduce((sum, item) => sum + item.spans, 0);
  const requests = rejectedRequests.reduce((sum, item) => sum + item.requests, 0);
  if (accepted === null && requests === 0)
    return figure('Rejected', small('unknown here'), 'see "Senders" below, and the metrics of the insert nodes');
  const totals = [spans && pluralize(spans, 'span'), requests && pluralize(requests, 'request')].filter(Boolean);
  const reasons = [
    ...rejected.map((item) => `${SPAN_REASONS[item.reason] ?? item.reason}: ${count(item.spans)}`),
    ...rejectedRequests.map((item) => `${item.limit}: ${pluralize(item.requests, 'request')}`),
  ];
  return figure('Rejected', totals.length ? make('span', { class: 'failed' }, totals.join(', ')) : '0', reasons.join(', '));
}

/** @param {Status['times']} times */
function describeTimes({ earliest, latest, error }) {
  if (error !== null) return `cannot read the oldest and newest span: ${error}`;
  if (earliest === null || latest === null) return 'the selected tenant has no spans';
  return `oldest span ${formatDateTime(BigInt(earliest))}, newest ${formatDateTime(BigInt(latest))} ${formatZone(BigInt(latest))}`;
}

/** @param {NonNullable<Status['bin']>} bin @param {boolean} isCluster */
function trashFigure({ first_day: first, last_day: last, spans, bytes: size, until }, isCluster) {
  const amount = `${pluralize(spans, 'span')}${isCluster ? ' including replicas' : ''}${size ? `, ${bytes(size)}` : ''}`;
  const end = `${formatDateTime(BigInt(until))} ${formatZone(BigInt(until))}`;
  return figure(
    'In the trash',
    first === last ? first : `${first} to ${last}`,
    `${amount}: hidden from queries, and deleted after ${end}. Covers all tenants: "vtctl settings" and "vtctl tenants" show how to restore them`,
  );
}

/** @param {RetentionOverview} days */
function storageFigure({ days, kinds, total, currency }) {
  const perState = kinds.map((kind) => `${count(kind.days)} ${STORAGE_LABELS[kind.kept].toLowerCase()}`);
  const cost = total.monthly_cost === null ? '' : ` for ${formatMoney(total.monthly_cost)} ${currency} per month`;
  const all = make('a', { href: pageUrl('retention') }, pluralize(days.length, 'day'));
  return figure('Stored', [all, small(` in ${decimalSize(total.disk_bytes + total.bucket_bytes)}${cost}`)], perState.join(', '));
}

/** Replica status of a cluster. @param {Status} status */
function replicaFigure({ copies_to_make: missing, copies_to_move: misplaced }) {
  const pending = [missing && `${count(missing)} to create`, misplaced && `${count(misplaced)} to move`];
  return figure('Replicas', missing ? 'some missing' : 'complete', pending.filter(Boolean).join(', '));
}

/** @param {string} text */
const small = (text) => make('span', { class: 'second plain' }, text);

/** @param {string} name @param {Child | Child[]} value @param {string} note */
function figure(name, value, note) {
  return make('div', {}, make('dt', {}, name), make('dd', { class: 'value' }, value), note && make('dd', { class: 'second small' }, note));
}

/** @param {Status['warnings']} warnings */
function warnings(warnings) {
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
        runbook !== '' && make('span', { class: 'second' }, ` Runbook: ${runbook} in docs/runbooks.md`),
      ),
    ),
  );
}

/** @param {StoreNode[]} list */
function nodeTable(list) {
  const isStandalone = list.length === 1 && list[0]?.name === '';
  const titles = [
    isStandalone ? 'Store' : 'Node',
    'State',
    'Spans',
    'Partitions',
    'Data',
    'Disk used',
    '',
    'Free',
    'Full in',
    ...(isStandalone ? [] : ['Version']),
  ];
  return table(
    'nodes',
    titles.map((title, index) => [title, [2, 3, 4, 5, 7, 8].includes(index) ? 'n' : index === 6 ? 'bar-cell' : '']),
    list.map((node) => row(node, isStandalone)),
  );
}

/** @param {StoreNode} node @param {boolean} isStandalone */
function row(node, isStandalone) {
  const { store } = node;
  const used = store ? 1 - store.free_bytes / Math.max(1, store.disk_bytes) : 0;
  const numberCell = (/** @type {Child} */ value, kind = '') => make('td', { class: `n ${kind}` }, value);
  const daysUntilFull = node.days_until_full;
  return make(
    'tr',
    {},
    make('td', {}, make('b', {}, node.name || 'this process'), node.zone && make('span', { class: 'second' }, ` ${node.zone}`)),
    make('td', {}, nodeState(node)),
    store
      ? [
          numberCell(count(store.spans)),
          numberCell(count(store.days)),
          numberCell(bytes(store.data_bytes)),
          numberCell(formatPercent(used)),
          make(
            'td',
            { class: 'bar-cell' },
            make('span', { class: 'meter' }, make('i', { class: used > 0.9 ? 'near' : '', style: { width: `${used * 100}%` } })),
          ),
          numberCell(bytes(store.free_bytes)),
          numberCell(
            daysUntilFull === null ? 'not projected' : daysUntilFull < 1 ? 'less than a day' : `${threeDigits(daysUntilFull)} days`,
            daysUntilFull !== null && daysUntilFull < 7 ? 'warning' : 'second',
          ),
        ]
      : make('td', { colspan: '7', class: 'second' }, 'No data reported'),
    !isStandalone && make('td', { class: 'second' }, node.commit ? `${node.release} (${node.commit})` : (node.release ?? '')),
  );
}

/** @param {StoreNode} node */
function nodeState(node) {
  if (!node.is_live) return make('span', { class: 'failed' }, icon('fail'), 'not responding');
  const problems = [
    !node.is_in_sync && 'out of sync',
    node.store?.is_read_only && 'read-only',
    node.store?.damaged && `${pluralize(node.store.damaged, 'block')} corrupt`,
    node.state === 'draining' && 'draining',
    node.state === 'away' && 'down',
  ].filter(Boolean);
  return problems.length ? make('span', { class: 'warning' }, problems.join(', ')) : 'in sync';
}
