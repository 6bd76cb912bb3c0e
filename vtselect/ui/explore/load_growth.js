// Whether an operation received more calls when its anomaly began, which suggests overload.

import { queryTraffic } from '../shared/api.js';
import { SERVICE, allOf, fieldEquals } from '../shared/logsql.js';
import { parseTime, rangeParams } from '../shared/time.js';

const MINUTE = 60_000_000_000n;
/** The compared time on each side of the onset. */
const WINDOW = 15n * MINUTE;
const MIN_BASELINE_MINUTES = 5;
/** Smaller counts double by chance. */
const MIN_CALLS_PER_MINUTE = 30;
const MIN_GROWTH = 2;

/**
 * @param {import('./types.js').Finding} finding
 * @param {bigint} rangeEnd
 * @param {AbortSignal} signal
 * @returns {Promise<number | null>} The factor by which the calls per minute grew, if it is notable
 */
export async function fetchLoadGrowth({ operation, symptom, since, until }, rangeEnd, signal) {
  if (!['slower', 'slow_self_time', 'failing'].includes(symptom)) return null;
  const onset = wholeMinute(BigInt(since));
  const end = wholeMinute(until ? BigInt(until) : rangeEnd);
  const range = { from: onset - WINDOW, to: end < onset + WINDOW ? end : onset + WINDOW };
  const filter = allOf(fieldEquals(SERVICE, operation.service), operation.name && fieldEquals('name', operation.name));
  const { rows, partial } = await queryTraffic(`${filter} | stats by (_time:1m) count() calls`, rangeParams(range), {
    signal,
    auxiliary: true,
  });
  const before = rows.filter((row) => (parseTime(row._time ?? '') ?? 0n) < onset);
  const calls = medianCalls(rows.filter((row) => !before.includes(row)));
  if (partial || before.length < MIN_BASELINE_MINUTES || calls < MIN_CALLS_PER_MINUTE) return null;
  const growth = calls / medianCalls(before);
  return growth >= MIN_GROWTH ? growth : null;
}

/** @param {bigint} time */
const wholeMinute = (time) => time - (time % MINUTE);

/** @param {Record<string, string>[]} rows */
const medianCalls = (rows) => rows.map((row) => Number(row.calls)).sort((a, b) => a - b)[Math.floor(rows.length / 2)] ?? 0;
