// Unit tests of the shared modules, without a browser.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { timeTicks } from '../../vtselect/ui/shared/chart.js';
import { assignColors, colorIndex, colorIndexes } from '../../vtselect/ui/shared/color.js';
import { count, duration, rate, parseDuration, formatPercent, serializeDuration } from '../../vtselect/ui/shared/format.js';
import { allOf, fieldEquals } from '../../vtselect/ui/shared/logsql.js';
import { setSetting } from '../../vtselect/ui/shared/settings.js';
import { formatClock, toIso, rangeError, parseTime, parseRange, previousPeriod } from '../../vtselect/ui/shared/time.js';

setSetting('utc', 'yes');
const now = Date.parse('2026-01-31T15:00:00Z');

test('durations have three significant digits and a suitable unit', () => {
  const shown = [0, 999, 1_000, 84_000_000, 999_600_000, 1_240_000_000, 59_940_000_000, 59_960_000_000, 125e9, 7_380e9, 2.5 * 86_400e9];
  assert.deepEqual(shown.map(duration), [
    '0 ns',
    '999 ns',
    '1.00 µs',
    '84.0 ms',
    '1.00 s',
    '1.24 s',
    '59.9 s',
    '1 min 00 s',
    '2 min 05 s',
    '2 h 03 min',
    '2.50 d',
  ]);
  assert.equal(duration(99.96e6), '100 ms');
  assert.equal(duration(-5e6), '−5.00 ms');
});

test('durations are parsed and serialized losslessly', () => {
  assert.deepEqual(['500ms', '1.5 s', '1h30m', '10µs', '5', '', 'x5s'].map(parseDuration), [5e8, 1.5e9, 5400e9, 10_000, NaN, NaN, NaN]);
  assert.deepEqual([60e9, 1.5e9, 1_234, 5].map(serializeDuration), ['60s', '1500ms', '1234ns', '5ns']);
});

test('counts have separators, and small values are not rounded to zero', () => {
  assert.equal(count(12480), '12,480');
  assert.equal(count(1234567n), '1,234,567');
  assert.deepEqual([0, 0.0002, 0.031, 0.5, 0.9999, 1].map(formatPercent), ['0 %', '<0.1 %', '3.1 %', '50 %', '>99.9 %', '100 %']);
  assert.deepEqual([0, 0.001, 0.5, 41.26, 1234].map(rate), ['0', '<0.01', '0.50', '41.3', '1,234']);
});

test('timestamps keep their nanoseconds', () => {
  const exact = 1_767_225_600_123_456_789n;
  assert.equal(parseTime('2026-01-01T00:00:00.123456789Z'), exact);
  assert.equal(toIso(exact), '2026-01-01T00:00:00.123456789Z');
  assert.equal(parseTime('2026-01-01T02:00:00+02:00'), 1_767_225_600_000_000_000n);
  for (const unix of ['1767225600', '1767225600000', '1767225600000000', '1767225600000000000'])
    assert.equal(parseTime(unix), 1_767_225_600_000_000_000n, unix);
  assert.equal(parseTime('now-5m', now), BigInt(now - 300_000) * 1_000_000n);
  for (const bad of ['', 'yesterday', '25:99', 'now-soon']) assert.equal(parseTime(bad, now), null, bad);
  assert.equal(formatClock(exact, 3), '00:00:00.123');
  for (const long of ['99999d', '999999999999d', `${'9'.repeat(400)}d`]) assert.equal(parseTime(`now-${long}`, now), 0n, long);
  assert.equal(toIso(-(10n ** 30n)), '1970-01-01T00:00:00Z');
});

test('the previous period never ends at a time that the server refuses', () => {
  const [june1970, today] = [Date.UTC(1970, 5), now].map((ms) => BigInt(ms) * 1_000_000n);
  assert.deepEqual(previousPeriod({ from: june1970, to: today }), { from: june1970 - today, to: 0n });
  assert.deepEqual(previousPeriod({ from: today, to: today + 5n }), { from: today - 5n, to: today });
});

test('time ranges are parsed in common notations', () => {
  assert.deepEqual(parseRange('2h', now), { range: '2h' });
  assert.deepEqual(parseRange('last 30 min', now), { range: '30min' });
  const between = { from: '2026-01-31T14:00:00Z', to: '2026-01-31T14:20:00Z' };
  for (const text of [
    '14:00 - 14:20',
    '14:00-14:20',
    '14:00 – 14:20',
    '2026-01-31 14:00 - 14:20',
    '2026-01-31T14:00Z - 2026-01-31T14:20Z',
    '2026-01-31T14:00:00Z..2026-01-31T14:20:00Z',
  ]) {
    assert.deepEqual(parseRange(text, now), between, text);
  }
  assert.deepEqual(parseRange('23:50 - 00:10', now), { from: '2026-01-30T23:50:00Z', to: '2026-01-31T00:10:00Z' });
  assert.deepEqual(parseRange('14:03', now), { from: '2026-01-31T13:58:00Z', to: '2026-01-31T14:08:00Z' });
  // A time of day in the future means yesterday.
  assert.deepEqual(parseRange('23:50', now), { from: '2026-01-30T23:45:00Z', to: '2026-01-30T23:55:00Z' });
  for (const [text = '', range] of [
    ['last 2 hours', '2h'],
    ['15 minutes', '15m'],
    ['last hour', '1h'],
    ['3 Days', '3d'],
  ])
    assert.deepEqual(parseRange(text, now), { range }, text);
  const end = toIso(BigInt(now) * 1_000_000n);
  for (const text of ['since 14:00', '14:00 - now'])
    assert.deepEqual(parseRange(text, now), { from: '2026-01-31T14:00:00Z', to: end }, text);
  assert.deepEqual(parseRange('today', now), { from: '2026-01-31T00:00:00Z', to: end });
  for (const text of ['yesterday', '2026-01-30'])
    assert.deepEqual(parseRange(text, now), { from: '2026-01-30T00:00:00Z', to: '2026-01-31T00:00:00Z' }, text);
  for (const bad of ['', 'soon', '14:20 to', '2026-01-31T15:00Z - 2026-01-31T14:00Z']) assert.equal(parseRange(bad, now), null, bad);
});

test('an invalid time range gets a specific error', () => {
  for (const [typed = '', message] of [
    ['14:00 - 14:20', ''],
    ['30', 'A duration needs a unit, such as 30m, 2h or 7d.'],
    ['14:00 - 25:61', '“25:61” is not a valid time.'],
    ['2025-02-30', '“2025-02-30” is not a valid time.'],
    ['2026-01-31 14:20 - 14:00', 'The end must be after the start.'],
    ['2062-01-31', 'This time is in the future.'],
    ['', 'A time is missing.'],
  ])
    assert.equal(rangeError(typed, now), message, typed);
});

test('yesterday is the previous day, also if it has 23 or 25 hours', () => {
  process.env['TZ'] = 'Europe/Berlin';
  setSetting('utc', 'no');
  // Daylight saving time starts at 2:00 on the first day and ends at 3:00 on the second.
  const [spring, autumn] = [Date.parse('2026-03-29T10:00:00+02:00'), Date.parse('2026-10-25T23:30:00+01:00')];
  const afternoon = { from: '2026-03-28T13:00:00Z', to: '2026-03-28T13:20:00Z' };
  assert.deepEqual(parseRange('14:00 - 14:20', spring), afternoon);
  assert.deepEqual(parseRange('14:10', spring), { from: '2026-03-28T13:05:00Z', to: '2026-03-28T13:15:00Z' });
  assert.deepEqual(parseRange('23:50 - 00:10', spring), { from: '2026-03-28T22:50:00Z', to: '2026-03-28T23:10:00Z' });
  assert.deepEqual(parseRange('yesterday', autumn), { from: '2026-10-23T22:00:00Z', to: '2026-10-24T22:00:00Z' });
  setSetting('utc', 'yes');
});

test('an axis has one tick at the start of each day, also across daylight saving changes', () => {
  process.env['TZ'] = 'Europe/Berlin';
  setSetting('utc', 'no');
  const texts = (/** @type {string} */ from, /** @type {string} */ to, /** @type {number} */ count) => {
    const range = { from: parseTime(from) ?? 0n, to: parseTime(to) ?? 0n };
    return timeTicks(range, count)
      .map((tick) => tick.text)
      .join(' ');
  };
  assert.equal(texts('2026-10-22T12:00', '2026-10-29T12:00', 9), '10-23 10-24 10-25 10-26 10-27 10-28 10-29');
  assert.equal(texts('2026-03-26T12:00', '2026-04-02T12:00', 9), '03-27 03-28 03-29 03-30 03-31 04-01 04-02');
  assert.equal(texts('2026-10-24T21:00', '2026-10-25T21:00', 5), '00:00 06:00 12:00 18:00');
  assert.equal(texts('2026-10-25T01:30', '2026-10-25T04:30', 6), '02:00 02:00 03:00 04:00');
  setSetting('utc', 'yes');
});

test('service colors are stable, and twelve services all differ', () => {
  const all = Array.from({ length: 12 }, (_, index) => `service-${index}`);
  assignColors(all);
  const colors = all.map(colorIndex);
  assert.equal(new Set(colors).size, 12);
  assignColors(all.toReversed());
  assert.deepEqual(
    all.map((service) => colorIndexes([service, 'of a file']).get(service)),
    colors,
  );
});

test('LogsQL is quoted where necessary', () => {
  assert.equal(fieldEquals('resource_attr:service.name', 'shop'), '"resource_attr:service.name":=shop');
  assert.equal(fieldEquals('name', 'GET "/"'), 'name:="GET \\"/\\""');
  assert.equal(fieldEquals('name', 'and'), 'name:=and');
  assert.equal(allOf('', 'a or b', '*', 'c'), '(a or b) c');
  assert.equal(allOf(null, '*'), '*');
});

test('an added filter applies to both sides of an or', () => {
  for (const either of ['a:=1 or b:=2', '(a:=1)or(b:=2)', 'a:="1"or"2"', 'a:=1 OR !b:=2', 'a:=1\nor b:=2', 'a:=1 or*:2'])
    assert.equal(allOf(either, 'status_code:=2'), `(${either}) status_code:=2`);
  assert.equal(allOf('name:=for-orders', 'c:=3'), 'name:=for-orders c:=3');
});
