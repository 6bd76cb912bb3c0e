// Time parsing and formatting. Timestamps are BigInts, because nanoseconds since 1970 do not fit in a number. One setting switches all
// pages between local time and UTC.

import { getParam } from './address.js';
import { parseDuration } from './format.js';
import { getSetting } from './settings.js';

/** @typedef {{ from: bigint, to: bigint, last: string }} TimeRange `last` is a duration such as `1h` if the range ends now, otherwise '' */

export const RANGE_PRESETS = ['5m', '15m', '1h', '6h', '24h', '7d'];
const DEFAULT_RANGE = '1h';
const NANOS_PER_MS = 1_000_000n;

/** @param {number} ms */
export const fromMs = (ms) => BigInt(Math.round(ms)) * NANOS_PER_MS;
/** @param {bigint} nanos */
export const toMs = (nanos) => Number(nanos / 1000n) / 1000;
/** @param {TimeRange} range */
export const rangeSeconds = (range) => Number(range.to - range.from) / 1e9;

let pinnedNow = Date.now();

/** Advances the "now" of relative ranges. Between two calls, all parts of a page use the same time. */
export function refreshNow() {
  pinnedNow = Date.now();
}

/** The time range in the URL, or the last hour. @param {number} [now] Milliseconds @returns {TimeRange} */
export function currentRange(now = pinnedNow) {
  const [from, to] = [parseUrlTime(getParam('from'), now), getParam('to') ? parseUrlTime(getParam('to'), now) : fromMs(now)];
  if (from !== null && to !== null && from < to) return { from, to, last: '' };
  const last = parseDuration(getParam('range')) > 0 ? getParam('range') : DEFAULT_RANGE;
  return { from: subtract(fromMs(now), parseDuration(last)), to: fromMs(now), last };
}

/** Subtracts a duration, clamped to 1970: no span is older. @param {bigint} time @param {number} nanos */
const subtract = (time, nanos) => (nanos < Number(time) ? time - BigInt(Math.round(nanos)) : 0n);

/** Explains why the range in the URL is invalid; '' if it is valid. @param {number} [now] Milliseconds */
export function urlRangeError(now = pinnedNow) {
  const isValid = (/** @type {string} */ name) =>
    name === 'range' ? parseDuration(getParam(name)) > 0 : parseUrlTime(getParam(name), now) !== null;
  const ends = getParam('from') || getParam('to') ? ['from', 'to'] : ['range'];
  const problem = ends.find((name) => getParam(name) && !isValid(name));
  if (problem) return `“${problem}=${getParam(problem)}” in the URL is not a valid time.`;
  return ends.length > 1 && currentRange(now).last ? 'In the URL, “from” must be before “to”.' : '';
}

/** Parses a time from a URL, where an unescaped + in the zone offset has become a space. @param {string} text @param {number} [now] */
export const parseUrlTime = (text, now) => parseTime(text.replace(/^(\S+:\S+) (\d\d:?\d\d)$/, '$1+$2'), now);

/**
 * Parses RFC 3339 of any precision, `14:00`, Unix time in seconds to nanoseconds, or `now-5m`.
 * @param {string} text
 * @param {number} [now]
 * @returns {bigint | null}
 */
export function parseTime(text, now = Date.now()) {
  const typed = text.trim();
  if (/^\d{9,19}$/.test(typed))
    return BigInt(typed) * 10n ** BigInt([10, 13, 16, 19].reduce((best, n) => (typed.length <= n && best === 0 ? 19 - n : best), 0));
  const ago = /^now(?:\s*-\s*(.+))?$/.exec(typed);
  if (ago) {
    const back = ago[1] ? parseDuration(ago[1]) : 0;
    return Number.isNaN(back) ? null : subtract(fromMs(now), back);
  }
  const parts = /^(?:(\d{4}-\d\d-\d\d)(?:[T ]|$))?\s*(?:(\d\d?:\d\d)(?::(\d\d))?(?:[.,](\d{1,9}))?)?\s*(Z|UTC|[+-]\d\d:?\d\d)?$/i.exec(
    typed,
  );
  if (!parts || (!parts[1] && !parts[2])) return null;
  const [, date = formatDate(fromMs(now)), clock = '00:00', second = '00', fraction = '', zone = ''] = parts;
  const offset = /^(z|utc)$/i.test(zone) || (!zone && getSetting('utc') === 'yes') ? 'Z' : zone.replace(/^([+-]\d\d)(\d\d)$/, '$1:$2');
  const ms = Date.parse(`${date}T${clock.padStart(5, '0')}:${second}${offset}`);
  // Some browsers parse February 30 as a day in March.
  const isDay = new Date(Date.parse(date) || 0).toISOString().startsWith(date);
  return Number.isNaN(ms) || !isDay ? null : fromMs(ms) + BigInt(fraction.padEnd(9, '0'));
}

/**
 * Parses a typed range: `2h`, `14:00 - 14:20`, two RFC 3339 times, or one time, which means five minutes to either side.
 * @param {string} text
 * @param {number} [now]
 * @returns {{ range: string } | { from: string, to: string } | null} URL parameters
 */
export function parseRange(text, now = Date.now()) {
  const typed = expandSince(text);
  const last = normalizeDuration(typed);
  if (parseDuration(last) > 0) return { range: last };
  const wholeDay = parseDay(typed, now);
  if (wholeDay) return wholeDay;
  const ends = typed.split(RANGE_SEPARATOR);
  const from = parseTime(ends[0] ?? '', now);
  if (from === null || ends.length > 2) return null;
  const isTimeOfDay = /^\d\d?:/.test(typed);
  if (ends.length === 1) {
    // A time of day in the future means yesterday.
    const time = isTimeOfDay && from > fromMs(now) ? (parseTime(typed, yesterday(now)) ?? from) : from;
    return { from: toIso(time - 300_000n * NANOS_PER_MS), to: toIso(time + 300_000n * NANOS_PER_MS) };
  }
  // `2026-01-31 14:00 - 14:20` names the day once.
  const date = /^\d{4}-\d\d-\d\d/.exec(ends[0] ?? '')?.[0];
  const second = date && /^\d\d?:\d\d/.test(ends[1] ?? '') ? `${date} ${ends[1]}` : (ends[1] ?? '');
  const to = parseTime(second, now);
  if (to === null) return null;
  let [start, end] = [from, to];
  // A range of times of day may cross midnight, and is also in the past.
  if (!date && isTimeOfDay && (from > to || from > fromMs(now))) {
    start = parseTime(ends[0] ?? '', yesterday(now)) ?? from;
    if (from <= to) end = parseTime(second, yesterday(now)) ?? to;
  }
  return start < end ? { from: toIso(start), to: toIso(end) } : null;
}

/** Separator between two times. */
const RANGE_SEPARATOR = /\s+(?:-|–|to|until)\s+|\s*(?:–|\.\.|\/)\s*|(?<=^\d\d?:\d\d(?::\d\d)?)-/;

/** @param {string} text */
const expandSince = (text) => text.trim().replace(/^since\s+(.+)$|^(now\s*-\s*[\w.]+)$/i, '$1$2 - now');

/** Explains why a typed range is invalid; '' if it is valid. @param {string} text @param {number} [now] */
export function rangeError(text, now = Date.now()) {
  const parsed = parseRange(text, now);
  if (parsed) return 'from' in parsed && (parseTime(parsed.from) ?? 0n) > fromMs(now) ? 'This time is in the future.' : '';
  const ends = expandSince(text).split(RANGE_SEPARATOR);
  if (/^[\d.]+$/.test(text.trim())) return 'A duration needs a unit, such as 30m, 2h or 7d.';
  const problem = ends.find((end) => parseTime(end, now) === null);
  if (problem !== undefined) return problem ? `“${problem}” is not a valid time.` : 'A time is missing.';
  return ends.length > 2 ? 'A range needs a start and an end.' : 'The end must be after the start.';
}

/** A time on the previous day, which has 23 or 25 hours at a daylight saving change. @param {number} now Milliseconds, like the result */
const yesterday = (now) => toMs(parseTime(formatDate(fromMs(now)), now) ?? 0n) - 43_200_000;

/** `last 2 hours`, `15 minutes` and `last hour` as `2h`, `15m` and `1h`. @param {string} typed */
const normalizeDuration = (typed) =>
  typed
    .replace(/^last\s+(?=\D)/i, '1')
    .replace(/^last\s+/i, '')
    .replace(/\s*(second|minute|hour|day|week)s?\b/gi, (_, unit) => unit[0].toLowerCase())
    .replace(/\s+/g, '');

/** A whole day: `today`, `yesterday` or `2026-01-31`. @param {string} typed @param {number} now */
function parseDay(typed, now) {
  const date = /^today$/i.test(typed) ? formatDate(fromMs(now)) : /^yesterday$/i.test(typed) ? formatDate(fromMs(yesterday(now))) : typed;
  const from = /^\d{4}-\d\d-\d\d$/.test(date) ? parseTime(date, now) : null;
  // At a daylight saving change, a day has 23 or 25 hours.
  const next = from === null ? null : parseTime(formatDate(from + 93_600_000n * NANOS_PER_MS), now);
  if (from === null || next === null) return null;
  const isToday = from < fromMs(now) && fromMs(now) < next;
  return { from: toIso(from), to: toIso(isToday ? fromMs(now) : next) };
}

/** Formats losslessly as RFC 3339 in UTC, for URLs and queries. @param {bigint} time Clamped to 1970 */
export function toIso(time) {
  const nanos = time < 0n ? 0n : time;
  const fraction = String(nanos % 1_000_000_000n)
    .padStart(9, '0')
    .replace(/0+$/, '');
  const whole = new Date(Number((nanos - BigInt(fraction.padEnd(9, '0'))) / NANOS_PER_MS)).toISOString().slice(0, 19);
  return `${whole}${fraction && `.${fraction}`}Z`;
}

/** The server refuses earlier times as probable mistakes, except for the first moment of 1970. */
const EARLIEST_PLAUSIBLE = BigInt(Date.UTC(1980, 0)) * 1_000_000n;

/** The period of the same length before a range. It ends at 0 if no span can be that old. @param {{ from: bigint, to: bigint }} range */
export function previousPeriod({ from, to }) {
  const end = from < EARLIEST_PLAUSIBLE ? 0n : from;
  return { from: end - (to - from), to: end };
}

/** A range as API parameters. @param {{ from: bigint, to: bigint }} range */
export const rangeParams = (range) => ({ start: toIso(range.from), end: toIso(range.to) });

/** An ISO string of the time in the selected time zone. @param {bigint} nanos */
function toZonedIso(nanos) {
  const ms = Number(nanos / NANOS_PER_MS);
  return new Date(getSetting('utc') === 'yes' ? ms : ms - new Date(ms).getTimezoneOffset() * 60_000).toISOString();
}

/** `2026-01-31`. @param {bigint} nanos */
export const formatDate = (nanos) => toZonedIso(nanos).slice(0, 10);

/** `14:03:22`, with `digits` fractional digits. @param {bigint} nanos @param {number} [digits] */
export function formatClock(nanos, digits = 0) {
  const fraction = String(nanos % 1_000_000_000n)
    .padStart(9, '0')
    .slice(0, digits);
  return toZonedIso(nanos).slice(11, 19) + (digits ? `.${fraction}` : '');
}

/** `14:03`. @param {bigint} nanos */
export const formatMinute = (nanos) => toZonedIso(nanos).slice(11, 16);

/** `+02:00` or `UTC`. @param {bigint} nanos */
export function formatZone(nanos) {
  if (getSetting('utc') === 'yes') return 'UTC';
  const offset = -new Date(Number(nanos / NANOS_PER_MS)).getTimezoneOffset();
  const pad = (/** @type {number} */ n) => String(Math.floor(n)).padStart(2, '0');
  return offset === 0 ? 'UTC' : `${offset < 0 ? '-' : '+'}${pad(Math.abs(offset) / 60)}:${pad(Math.abs(offset) % 60)}`;
}

/** The time of day, preceded by the date unless it is today. @param {bigint} nanos @param {number} [digits] */
export function formatDateTime(nanos, digits = 0) {
  const today = formatDate(nanos) === formatDate(fromMs(Date.now()));
  return (today ? '' : `${formatDate(nanos)} `) + formatClock(nanos, digits);
}

/** `13:20 – 14:20 +02:00`. @param {{ from: bigint, to: bigint }} range */
export function formatRange(range) {
  const isSameDay = formatDate(range.from) === formatDate(range.to);
  const short = range.to - range.from < 600_000n * NANOS_PER_MS;
  const format = short ? formatClock : formatMinute;
  const today = isSameDay && formatDate(range.to) === formatDate(fromMs(Date.now()));
  return `${today ? '' : `${formatDate(range.from)} `}${format(range.from)} – ${isSameDay ? '' : `${formatDate(range.to)} `}${format(range.to)} ${formatZone(range.to)}`;
}
