// Times. Nanoseconds since 1970 do not fit into a number, so a moment is a BigInt; local or UTC is one switch for all pages.

import { get } from './address.js';
import { readDuration } from './format.js';
import { setting } from './settings.js';

/** @typedef {{ from: bigint, to: bigint, last: string }} Range `last` is `1h` where the range ends now, else '' */

export const RANGES = ['5m', '15m', '1h', '6h', '24h', '7d'];
const DEFAULT = '1h';
const MS = 1_000_000n;

/** @param {number} ms */
export const fromMs = (ms) => BigInt(Math.round(ms)) * MS;
/** @param {bigint} nanos */
export const toMs = (nanos) => Number(nanos / 1000n) / 1000;
/** @param {Range} range */
export const seconds = (range) => Number(range.to - range.from) / 1e9;

let pinned = Date.now();

/** Ranges up to now end later from here on. Between two calls all parts of a page see the same time. */
export function renew() {
  pinned = Date.now();
}

/** The range that the address names, or the last hour. @param {number} [now] Milliseconds @returns {Range} */
export function range(now = pinned) {
  const [from, to] = [addressed(get('from'), now), get('to') ? addressed(get('to'), now) : fromMs(now)];
  if (from !== null && to !== null && from < to) return { from, to, last: '' };
  const last = readDuration(get('range')) > 0 ? get('range') : DEFAULT;
  return { from: before(fromMs(now), readDuration(last)), to: fromMs(now), last };
}

/** So much earlier, but not before 1970: no span is older. @param {bigint} at @param {number} nanos */
const before = (at, nanos) => (nanos < Number(at) ? at - BigInt(Math.round(nanos)) : 0n);

/** Why the range is not the one of the address; '' where it is. @param {number} [now] Milliseconds */
export function misread(now = pinned) {
  const isRead = (/** @type {string} */ name) => (name === 'range' ? readDuration(get(name)) > 0 : addressed(get(name), now) !== null);
  const ends = get('from') || get('to') ? ['from', 'to'] : ['range'];
  const wrong = ends.find((name) => get(name) && !isRead(name));
  if (wrong) return `“${wrong}=${get(wrong)}” in the URL is not a valid time.`;
  return ends.length > 1 && range(now).last ? 'In the URL, “from” must be before “to”.' : '';
}

/** A moment as a link has it. The + of a zone stands for a space there, unless it is escaped. @param {string} text @param {number} [now] */
export const addressed = (text, now) => moment(text.replace(/^(\S+:\S+) (\d\d:?\d\d)$/, '$1+$2'), now);

/**
 * A moment of an address or as typed: RFC 3339 of any precision, `14:00`, unix time in seconds to nanoseconds, `now-5m`.
 * @param {string} text
 * @param {number} [now]
 * @returns {bigint | null}
 */
export function moment(text, now = Date.now()) {
  const typed = text.trim();
  if (/^\d{9,19}$/.test(typed))
    return BigInt(typed) * 10n ** BigInt([10, 13, 16, 19].reduce((best, n) => (typed.length <= n && best === 0 ? 19 - n : best), 0));
  const ago = /^now(?:\s*-\s*(.+))?$/.exec(typed);
  if (ago) {
    const back = ago[1] ? readDuration(ago[1]) : 0;
    return Number.isNaN(back) ? null : before(fromMs(now), back);
  }
  const parts = /^(?:(\d{4}-\d\d-\d\d)(?:[T ]|$))?\s*(?:(\d\d?:\d\d)(?::(\d\d))?(?:[.,](\d{1,9}))?)?\s*(Z|UTC|[+-]\d\d:?\d\d)?$/i.exec(
    typed,
  );
  if (!parts || (!parts[1] && !parts[2])) return null;
  const [, date = day(fromMs(now)), clock = '00:00', second = '00', fraction = '', zone = ''] = parts;
  const place = /^(z|utc)$/i.test(zone) || (!zone && setting('utc') === 'yes') ? 'Z' : zone.replace(/^([+-]\d\d)(\d\d)$/, '$1:$2');
  const ms = Date.parse(`${date}T${clock.padStart(5, '0')}:${second}${place}`);
  // Some browsers take the 30th of February for a day in March.
  const isDay = new Date(Date.parse(date) || 0).toISOString().startsWith(date);
  return Number.isNaN(ms) || !isDay ? null : fromMs(ms) + BigInt(fraction.padEnd(9, '0'));
}

/**
 * What people type as a range: `2h`, `14:00 - 14:20`, two RFC 3339 times, or one moment, of which five minutes to both sides count.
 * @param {string} text
 * @param {number} [now]
 * @returns {{ range: string } | { from: string, to: string } | null} Parameters of the address
 */
export function readRange(text, now = Date.now()) {
  const typed = untilNow(text);
  const last = lengthOf(typed);
  if (readDuration(last) > 0) return { range: last };
  const whole = dayOf(typed, now);
  if (whole) return whole;
  const ends = typed.split(UNTIL);
  const from = moment(ends[0] ?? '', now);
  if (from === null || ends.length > 2) return null;
  const isClock = /^\d\d?:/.test(typed);
  if (ends.length === 1) {
    // A clock time that lies ahead was yesterday's.
    const at = isClock && from > fromMs(now) ? (moment(typed, yesterday(now)) ?? from) : from;
    return { from: iso(at - 300_000n * MS), to: iso(at + 300_000n * MS) };
  }
  // `2026-01-31 14:00 - 14:20` names the day once.
  const date = /^\d{4}-\d\d-\d\d/.exec(ends[0] ?? '')?.[0];
  const second = date && /^\d\d?:\d\d/.test(ends[1] ?? '') ? `${date} ${ends[1]}` : (ends[1] ?? '');
  const to = moment(second, now);
  if (to === null) return null;
  let [begin, end] = [from, to];
  // A range of clock times may go over midnight, and lies behind, too.
  if (!date && isClock && (from > to || from > fromMs(now))) {
    begin = moment(ends[0] ?? '', yesterday(now)) ?? from;
    if (from <= to) end = moment(second, yesterday(now)) ?? to;
  }
  return begin < end ? { from: iso(begin), to: iso(end) } : null;
}

/** What stands between two times. */
const UNTIL = /\s+(?:-|–|to|until)\s+|\s*(?:–|\.\.|\/)\s*|(?<=^\d\d?:\d\d(?::\d\d)?)-/;

/** @param {string} text */
const untilNow = (text) => text.trim().replace(/^since\s+(.+)$|^(now\s*-\s*[\w.]+)$/i, '$1$2 - now');

/** What is wrong with a range as it is typed; '' where nothing is. @param {string} text @param {number} [now] */
export function mistake(text, now = Date.now()) {
  const read = readRange(text, now);
  if (read) return 'from' in read && (moment(read.from) ?? 0n) > fromMs(now) ? 'This time is in the future.' : '';
  const ends = untilNow(text).split(UNTIL);
  if (/^[\d.]+$/.test(text.trim())) return 'A duration needs a unit, such as 30m, 2h or 7d.';
  const wrong = ends.find((end) => moment(end, now) === null);
  if (wrong !== undefined) return wrong ? `“${wrong}” is not a valid time.` : 'A time is missing.';
  return ends.length > 2 ? 'A range needs a start and an end.' : 'The end must be after the start.';
}

/** A time of the day before, which has 23 or 25 hours where clocks are changed. @param {number} now Milliseconds, as the answer */
const yesterday = (now) => toMs(moment(day(fromMs(now)), now) ?? 0n) - 43_200_000;

/** `last 2 hours`, `15 minutes` and `last hour` as `2h`, `15m` and `1h`. @param {string} typed */
const lengthOf = (typed) =>
  typed
    .replace(/^last\s+(?=\D)/i, '1')
    .replace(/^last\s+/i, '')
    .replace(/\s*(second|minute|hour|day|week)s?\b/gi, (_, unit) => unit[0].toLowerCase())
    .replace(/\s+/g, '');

/** A whole day: `today`, `yesterday` or `2026-01-31`. @param {string} typed @param {number} now */
function dayOf(typed, now) {
  const date = /^today$/i.test(typed) ? day(fromMs(now)) : /^yesterday$/i.test(typed) ? day(fromMs(yesterday(now))) : typed;
  const from = /^\d{4}-\d\d-\d\d$/.test(date) ? moment(date, now) : null;
  // Where clocks are changed, a day has 23 or 25 hours.
  const next = from === null ? null : moment(day(from + 93_600_000n * MS), now);
  if (from === null || next === null) return null;
  const isToday = from < fromMs(now) && fromMs(now) < next;
  return { from: iso(from), to: iso(isToday ? fromMs(now) : next) };
}

/** RFC 3339 in UTC without loss, for addresses and queries. @param {bigint} moment What is before 1970 becomes that */
export function iso(moment) {
  const nanos = moment < 0n ? 0n : moment;
  const fraction = String(nanos % 1_000_000_000n)
    .padStart(9, '0')
    .replace(/0+$/, '');
  const whole = new Date(Number((nanos - BigInt(fraction.padEnd(9, '0'))) / MS)).toISOString().slice(0, 19);
  return `${whole}${fraction && `.${fraction}`}Z`;
}

/** The time as parameters of a call. @param {{ from: bigint, to: bigint }} when */
export const times = (when) => ({ start: iso(when.from), end: iso(when.to) });

/** The moment as a clock of the chosen place would show it. @param {bigint} nanos */
function shown(nanos) {
  const ms = Number(nanos / MS);
  return new Date(setting('utc') === 'yes' ? ms : ms - new Date(ms).getTimezoneOffset() * 60_000).toISOString();
}

/** `2026-01-31`. @param {bigint} nanos */
export const day = (nanos) => shown(nanos).slice(0, 10);

/** `14:03:22`, with `digits` of a second's fraction behind it. @param {bigint} nanos @param {number} [digits] */
export function clock(nanos, digits = 0) {
  const fraction = String(nanos % 1_000_000_000n)
    .padStart(9, '0')
    .slice(0, digits);
  return shown(nanos).slice(11, 19) + (digits ? `.${fraction}` : '');
}

/** `14:03`. @param {bigint} nanos */
export const minute = (nanos) => shown(nanos).slice(11, 16);

/** `+02:00` or `UTC`. @param {bigint} nanos */
export function zone(nanos) {
  if (setting('utc') === 'yes') return 'UTC';
  const ahead = -new Date(Number(nanos / MS)).getTimezoneOffset();
  const two = (/** @type {number} */ n) => String(Math.floor(n)).padStart(2, '0');
  return ahead === 0 ? 'UTC' : `${ahead < 0 ? '-' : '+'}${two(Math.abs(ahead) / 60)}:${two(Math.abs(ahead) % 60)}`;
}

/** A clock time, with the day in front where that is not today. @param {bigint} nanos @param {number} [digits] */
export function when(nanos, digits = 0) {
  const today = day(nanos) === day(fromMs(Date.now()));
  return (today ? '' : `${day(nanos)} `) + clock(nanos, digits);
}

/** `13:20 – 14:20 +02:00`. @param {{ from: bigint, to: bigint }} span */
export function between(span) {
  const one = day(span.from) === day(span.to);
  const short = span.to - span.from < 600_000n * MS;
  const read = short ? clock : minute;
  const today = one && day(span.to) === day(fromMs(Date.now()));
  return `${today ? '' : `${day(span.from)} `}${read(span.from)} – ${one ? '' : `${day(span.to)} `}${read(span.to)} ${zone(span.to)}`;
}
