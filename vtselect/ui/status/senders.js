// The table of senders: for each service, its last span, rejected spans, missing parents and clock offset.

import { pageUrl } from '../shared/address.js';
import { make } from '../shared/dom.js';
import { count, duration, formatPercent, pluralize } from '../shared/format.js';
import { table } from '../shared/table.js';
import { formatDateTime } from '../shared/time.js';
import { rejectedExportTable } from './rejections.js';

/** @typedef {import('./types.js').Senders} Senders */
/** @typedef {import('./types.js').Sender} Sender */

/** The table with its notes. The server has sorted the rows, problems first. @param {Senders} senders */
export function senderTable(senders) {
  const columns = ['Service', 'Last span', 'Rejected spans', 'Missing parents', 'Clock offset'];
  const rows = senders.senders.map((sender) => row(sender, senders));
  return [
    ...caveats(senders).map((text) => make('p', { class: 'note warning' }, text)),
    rejectedExportTable(senders.rejected_requests),
    rows.length > 0 &&
      make('div', { class: 'scroll', tabindex: '0', role: 'group', 'aria-label': 'Table of senders' }, table(null, columns, rows)),
    make('p', { class: 'note' }, footnote(senders)),
  ];
}

/** Warnings for the top of the page: every problem that the tables show, and what they could not check. @param {Senders} senders */
export function senderWarnings(senders) {
  /** @param {(sender: Sender) => unknown} hasProblem @param {(services: string) => string} describe */
  const ofServices = (hasProblem, describe) => {
    const affected = senders.senders.filter(hasProblem).length;
    return affected > 0 && describe(pluralize(affected, 'service'));
  };
  const addresses = new Set(senders.rejected_requests.map(({ address }) => address)).size;
  const texts = [
    addresses > 0 && `requests of ${pluralize(addresses, 'sender')} were rejected`,
    ofServices(
      (sender) => sender.rejections.length,
      (services) => `spans of ${services} were rejected`,
    ),
    ofServices(
      (sender) => sender.future_span,
      (services) => `spans of ${services} start in the future, where searches of recent time miss them`,
    ),
    ofServices(
      (sender) => sender.state === 'quiet',
      (services) => `no recent spans from ${services}, which may be idle or down, or have a clock that is behind`,
    ),
    ofServices(
      (sender) => sender.clock_offset,
      (services) => `clock offset in ${services}`,
    ),
    ofServices(
      (sender) => sender.missing_parents,
      (services) => `spans of ${services} have missing parents`,
    ),
    caveats(senders).length > 0 && 'the senders could be checked only in part',
  ];
  return texts.flatMap((text) => (text ? [{ text: `${text}: see "Senders" below`, runbook: '' }] : []));
}

/** Says what the table cannot show. @param {Senders} senders */
function caveats({ error, rejections }) {
  const texts = [];
  if (error !== null) texts.push(`Stored spans cannot be read, so only rejections are shown: ${error}`);
  if (rejections.reporting_nodes === 0) texts.push('Rejections are unknown: no insert node is reporting. The nodes may be down.');
  else if (rejections.silent_nodes > 0)
    texts.push(`Rejections may be incomplete: ${pluralize(rejections.silent_nodes, 'insert node')} stopped reporting in the last hour.`);
  if (rejections.is_truncated) texts.push('There are too many kinds of rejections to keep, so older ones may be missing.');
  return texts;
}

/** @param {Senders} senders */
function footnote({ senders, omitted, rejections, error }) {
  const sentences = [
    senders.length === 0 && error === null && 'The selected tenant has no spans from the last day.',
    omitted > 0 && `Not shown: ${pluralize(omitted, 'more service')}.`,
    rejections.reporting_nodes > 0 &&
      `Rejections are those reported by ${pluralize(rejections.reporting_nodes, 'node')}. The service of a rejected request is unknown.`,
    senders.length > 0 && 'Missing parents and small clock offsets come from a sample of traces that are 2 to 60 minutes old.',
  ];
  return sentences.filter(Boolean).join(' ');
}

/** @param {Sender} sender @param {Senders} senders */
function row(sender, senders) {
  const now = BigInt(senders.now);
  const { reporting_nodes: reporting, silent_nodes: silent } = senders.rejections;
  const mayHaveRejections = silent > 0 || senders.rejections.is_truncated || senders.rejected_requests.length > 0;
  const storedCell = (/** @type {import('../shared/dom.js').Child | import('../shared/dom.js').Child[]} */ content) =>
    make('td', {}, senders.error === null ? content : muted('unknown'));
  return make(
    'tr',
    {},
    make('th', { scope: 'row' }, serviceName(sender)),
    storedCell(lastSpan(sender, now)),
    make(
      'td',
      {},
      sender.rejections.length ? rejectionList(sender) : muted(reporting === 0 ? 'unknown' : mayHaveRejections ? 'none known' : 'none'),
    ),
    storedCell(missingParents(sender)),
    storedCell(clockOffset(sender, now)),
  );
}

/** @param {string} text */
const muted = (text) => make('span', { class: 'second' }, text);

/** @param {string} text @param {string} trace @param {string} [span] */
const traceLink = (text, trace, span) => make('a', { class: 'warning', href: pageUrl(`trace/${trace}`, { span, from: null }) }, text);

/** @param {Sender} sender */
function serviceName({ service, last_span: last }) {
  if (service === '') return muted('(unknown service)');
  return last ? make('a', { href: pageUrl('services', { service }) }, service) : service;
}

/** @param {Sender} sender @param {bigint} now */
function lastSpan({ last_span: last, future_span: future, state }, now) {
  if (!last) return muted(future ? 'only in the future' : 'none in the last day');
  const start = BigInt(last.start);
  const age = Number(now - start);
  const text = age < 1e9 ? 'just now' : `${last.is_exact ? '' : 'about '}${duration(age)} ago`;
  return make('span', { class: state === 'quiet' ? 'warning' : '', title: formatDateTime(start) }, text);
}

/** @param {Sender} sender */
function rejectionList({ rejections }) {
  const items = rejections.map(({ spans, message, last_at: lastAt }) =>
    make(
      'li',
      {},
      make('b', { class: 'failed' }, pluralize(spans, 'span')),
      `: ${message} `,
      muted(`(last at ${formatDateTime(BigInt(lastAt))})`),
    ),
  );
  return make('ul', {}, items);
}

/** @param {Sender} sender */
function missingParents({ missing_parents: missing, sampled_spans: sampled }) {
  if (sampled === 0) return muted('no sample');
  if (!missing) return muted(`0 of ${pluralize(sampled, 'span')}`);
  return [
    traceLink(formatPercent(missing.spans / sampled), missing.trace_id, missing.span_id),
    muted(` (${count(missing.spans)} of ${pluralize(sampled, 'span')})`),
  ];
}

/** @param {Sender} sender @param {bigint} now */
function clockOffset({ future_span: future, clock_offset: offset, sampled_traces: sampled }, now) {
  // The latest span was sent some time ago, so the clock is ahead by at least the remaining difference.
  if (future)
    return [make('b', { class: 'failed' }, `${duration(BigInt(future.start) - now)} ahead`), muted(' or more: spans start in the future')];
  if (!offset) return muted(sampled === 0 ? 'no sample' : 'none detected');
  const text = `${duration(Math.abs(offset.nanos))} ${offset.nanos > 0 ? 'ahead of' : 'behind'} ${offset.reference || 'the root span'}`;
  return [traceLink(text, offset.trace_id), muted(` (${count(offset.traces)} of ${pluralize(sampled, 'trace')})`)];
}
