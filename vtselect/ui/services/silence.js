// Detects that the requests of a service or operation have stopped before the end of a time range. Pure.

import { MIN_SAMPLE_SIZE } from '../shared/significance.js';

/** Spans arrive only after they end, and exporters send them in batches. */
const MIN_SILENCE_MS = 10 * 60_000;
/** A single burst, such as a batch job, has not stopped: it has finished. */
const MIN_ACTIVE_STEPS = 3;

/**
 * A silence counts if it is much longer than any earlier pause, and many requests would have been expected in it.
 * @param {number[]} counts Requests in each step
 * @param {{ start: number, step: number, end: number }} time Milliseconds: the start of the first step, its length, and the end of the data
 * @returns {number | null} The time since which there are no requests
 */
export function findSilence(counts, { start, step, end }) {
  const active = activeSteps(counts);
  const [first, last] = [active[0], active.at(-1)];
  if (first === undefined || last === undefined || active.length < MIN_ACTIVE_STEPS) return null;
  const since = start + (last + 1) * step;
  const silentSteps = (end - since) / step;
  const [longestPause = 0] = pausesBetween(active);
  const perStep = counts.reduce((sum, requests) => sum + requests, 0) / (last - first + 1);
  const isUnusual = silentSteps > 2 * longestPause && perStep * silentSteps >= MIN_SAMPLE_SIZE / 2;
  return end - since >= MIN_SILENCE_MS && isUnusual ? since : null;
}

/**
 * True if the silence at the end is at most twice as long as pauses that recur, as between the runs of a scheduled job. A single pause may
 * have been an outage too.
 * @param {number[]} counts Requests in each step
 * @param {{ start: number, step: number, end: number }} time As for `findSilence`
 */
export function isUsualPause(counts, { start, step, end }) {
  const active = activeSteps(counts);
  const [, recurringPause = 0] = pausesBetween(active);
  const silentSteps = (end - start) / step - (active.at(-1) ?? 0) - 1;
  // A pause also covers parts of the steps around it.
  return recurringPause > 0 && silentSteps <= 2 * (recurringPause + 1);
}

/** @param {number[]} counts */
const activeSteps = (counts) => counts.flatMap((requests, index) => (requests > 0 ? [index] : []));

/** The numbers of empty steps between active ones, the longest first. @param {number[]} active */
const pausesBetween = (active) => active.map((index, position) => (active[position + 1] ?? index + 1) - index - 1).sort((a, b) => b - a);
