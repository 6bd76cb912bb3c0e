// What the address asks about usage, and the answers of the server.

import { about } from '../shared/about.js';
import { get, link, listed, several } from '../shared/address.js';
import { json } from '../shared/api.js';

/** @typedef {import('./types.js').Report} Report */
/** @typedef {{ by: string, where: string[], days: number }} Question `days` is 0 for all that is stored */

export const HOUR = 3600;
const DAY = 24 * HOUR;

/** Up to so many days are shown by the hour. */
const DAYS_BY_HOUR = 3;
/** The chart goes back so far at most. */
const MOST_DAYS = 400;

/** @returns {Question} */
export function question() {
  const by = get('by') || 'service';
  const days = Math.min(Math.max(Math.trunc(Number(get('days'))) || 0, 0), MOST_DAYS);
  return { by, where: by === 'tenant' ? [] : several(get('where')), days };
}

/** The link to the question with some changes. @param {Partial<Question>} changes @param {string} [tenant] */
export function linkTo(changes, tenant) {
  const { by, where, days } = { ...question(), ...changes };
  const params = { by: by === 'service' ? null : by, where: by === 'tenant' ? null : listed(where), days: days ? String(days) : null };
  return link('usage', tenant ? { ...params, tenant } : params);
}

/** The beginning of the first of so many days up to today, UTC, in seconds. @param {number} days */
const firstOf = (days) => (Math.floor(Date.now() / 1000 / DAY) + 1 - days) * DAY;

/** @param {Question} asked @param {import('../shared/api.js').Params} more @param {AbortSignal} signal @returns {Promise<Report>} */
async function report({ by, where }, more, signal) {
  return (await json('usage', { by, where, ...more }, { signal })).value;
}

/** @param {Question} asked @param {AbortSignal} signal */
export const sums = (asked, signal) => report(asked, { start: asked.days ? firstOf(asked.days) : null }, signal);

/**
 * The bytes of each day or hour, from the first that has any on.
 * @param {Question} asked @param {AbortSignal} signal @returns {Promise<import('./types.js').Course | null>}
 */
export async function course(asked, signal) {
  // A tenant may keep its spans for longer than the others do.
  const kept = Math.ceil(((await about()).retention_ns ?? 0) / 1e9 / DAY) + 1;
  const days = asked.days || Math.min(Math.max(kept, 100), MOST_DAYS);
  const by = async (/** @type {number} */ start, /** @type {number} */ step) =>
    fromFirst(await report(asked, { start, step, limit: 20 }, signal), step);
  const daily = await by(firstOf(days), DAY);
  return daily && daily.total.length <= DAYS_BY_HOUR && asked.by !== 'tenant' ? by(daily.start, HOUR) : daily;
}

/** @param {Report} found @param {number} step @returns {import('./types.js').Course | null} */
function fromFirst(found, step) {
  const total = found.total.steps?.bytes ?? [];
  const first = total.findIndex((bytes) => bytes > 0);
  const start = found.times[first];
  if (start === undefined) return null;
  return { start, step, total: total.slice(first), rows: found.rows.map((row) => ({ row, bytes: row.steps?.bytes.slice(first) ?? [] })) };
}
