// Formats durations for screen readers.

import { duration } from '../shared/format.js';

const UNITS = /** @type {Record<string, string>} */ ({
  s: 'seconds',
  ms: 'milliseconds',
  µs: 'microseconds',
  ns: 'nanoseconds',
  min: 'minutes',
  h: 'hours',
  d: 'days',
});

/** `1.90 seconds`. @param {number} nanos */
export const spokenDuration = (nanos) => duration(nanos).replace(/[a-zµ]+$/, (unit) => UNITS[unit] ?? unit);
