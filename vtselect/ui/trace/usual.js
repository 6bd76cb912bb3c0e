// What is usual for an operation: its calls in the hour before the trace.

import { rows } from '../shared/api.js';
import { share } from '../shared/format.js';
import { SERVICE, all, is, quote } from '../shared/logsql.js';
import { nameOf, operation, serviceOf } from './outline.js';
import { ENOUGH } from './unusual.js';

/** @typedef {import('./types.js').Trace} Trace */
/** @typedef {import('./types.js').Usual} Usual */
/** @typedef {import('./model.js').Model} Model */

const HOUR = 3_600_000_000_000n;
/** Operations that are judged: those that took most of the critical path. */
const MOST = 200;

/** @param {Trace} trace */
const before = (trace) => ({ start: String(trace.origin - HOUR), end: String(trace.origin) });

/** Medians of the operations on the critical path. @param {Model} model @param {AbortSignal} signal @returns {Promise<Map<number, Usual>>} */
export async function usualOf(model, signal) {
  const { trace, on } = model;
  /** @type {Map<number, { span: number, time: number }>} */
  const operations = new Map();
  for (let span = 0; span < trace.count; span++) {
    if (!on[span]) continue;
    const key = operation(trace, span);
    const known = operations.get(key);
    if (!known || known.time < (trace.duration[span] ?? 0)) operations.set(key, { span, time: trace.duration[span] ?? 0 });
  }
  const wanted = [...operations].sort((a, b) => b[1].time - a[1].time).slice(0, MOST);
  /** @param {(trace: Trace, span: number) => string} text */
  const texts = (text) => [...new Set(wanted.map(([, { span }]) => JSON.stringify(text(trace, span))))].join(',');
  const service = quote(SERVICE);
  const query = `name:in(${texts(nameOf)}) ${service}:in(${texts(serviceOf)}) | stats by (${service}, name) count() calls, quantile(0.5, duration) median`;
  const found = await rows(query, before(trace), { signal });
  const places = new Map(wanted.map(([key, { span }]) => [`${serviceOf(trace, span)}\n${nameOf(trace, span)}`, key]));
  /** @type {Map<number, Usual>} */
  const usual = new Map();
  for (const row of found.rows) {
    const key = places.get(`${row[SERVICE] ?? ''}\n${row['name'] ?? ''}`);
    if (key !== undefined) usual.set(key, { calls: Number(row['calls']), median: Number(row['median']) });
  }
  return usual;
}

/**
 * Where a span stands among the calls of its operation.
 * @param {Trace} trace @param {number} span @param {AbortSignal} signal
 * @returns {Promise<{ faster: number, median: number } | null>} `faster`: the share of calls that took less; nothing where there are too few
 */
export async function standing(trace, span, signal) {
  const filter = all(is(SERVICE, serviceOf(trace, span)), is('name', nameOf(trace, span)));
  const took = Math.round(trace.duration[span] ?? 0);
  const found = await rows(
    `${filter} | stats count() calls, count() if (duration:<${took}) faster, quantile(0.5, duration) median`,
    before(trace),
    { signal },
  );
  const row = found.rows[0];
  const calls = Number(row?.['calls'] ?? 0);
  return calls < ENOUGH ? null : { faster: Number(row?.['faster']) / calls, median: Number(row?.['median']) };
}

/** @param {number} faster The share of calls that took less */
export function rankText(faster) {
  if (faster >= 1) return 'slower than all';
  if (faster <= 0) return 'faster than all';
  return faster >= 0.5 ? `slower than ${share(faster)}` : `faster than ${share(1 - faster)}`;
}
