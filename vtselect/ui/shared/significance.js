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
  const pooledRate = (now.failed * now.count + baseline.failed * baseline.count) / (now.count + baseline.count);
  const standardError = Math.sqrt(pooledRate * (1 - pooledRate) * (1 / now.count + 1 / baseline.count));
  return now.failed > baseline.failed * 1.5 && now.failed - baseline.failed > 3.5 * standardError;
}
