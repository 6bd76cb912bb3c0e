// Tests whether a regression is statistically significant. Pure.

/** Smaller samples are not evaluated. */
export const MIN_SAMPLE_SIZE = 20;

/**
 * True if a percentile is clearly above the baseline: by 50 %, and by more for small samples, where one value can decide it.
 * @param {number} now Nanoseconds
 * @param {number} baseline
 * @param {number} count Size of the smaller sample
 * @param {number} [minIncrease] Smaller increases are ignored, in nanoseconds
 */
export const isSignificantlyLonger = (now, baseline, count, minIncrease = 1e6) =>
  count >= MIN_SAMPLE_SIZE && now - baseline > minIncrease && now > baseline * (1.5 + 30 / count);

/**
 * True if the failure rate is higher by 50 % and by 3.5 standard errors.
 * @param {{ count: number, failed: number }} now `failed` is a fraction
 * @param {{ count: number, failed: number }} baseline
 */
export function failsMore(now, baseline) {
  if (baseline.count < MIN_SAMPLE_SIZE || now.failed * now.count < 3) return false;
  return now.failed > baseline.failed * 1.5 && standardScore(now.failed, now.count, baseline.failed, baseline.count) > 3.5;
}

/**
 * By how many standard errors a fraction of one sample exceeds that of another.
 * @param {number} fraction @param {number} size @param {number} otherFraction @param {number} otherSize
 */
export function standardScore(fraction, size, otherFraction, otherSize) {
  const pooled = (fraction * size + otherFraction * otherSize) / (size + otherSize);
  return (fraction - otherFraction) / Math.sqrt(pooled * (1 - pooled) * (1 / size + 1 / otherSize));
}
