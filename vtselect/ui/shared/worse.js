// Whether numbers are worse than others by more than chance. Pure.

/** Fewer say nothing. */
export const LEAST = 20;

/**
 * Whether one percentile is clearly above another: by half, and by more where there are few times, of which a single one decides it.
 * @param {number} now Nanoseconds @param {number} usual
 * @param {number} count Of the side that has fewer
 * @param {number} [noticed] Nanoseconds that nobody would notice
 */
export const isLonger = (now, usual, count, noticed = 1e6) => count >= LEAST && now - usual > noticed && now > usual * (1.5 + 30 / count);

/**
 * Whether the share of failures is higher by half, and by three and a half standard errors.
 * @param {{ count: number, failed: number }} now `failed` is a part of 1 @param {{ count: number, failed: number }} usual
 */
export function failsMore(now, usual) {
  if (usual.count < LEAST || now.failed * now.count < 3) return false;
  const both = (now.failed * now.count + usual.failed * usual.count) / (now.count + usual.count);
  const error = Math.sqrt(both * (1 - both) * (1 / now.count + 1 / usual.count));
  return now.failed > usual.failed * 1.5 && now.failed - usual.failed > 3.5 * error;
}
