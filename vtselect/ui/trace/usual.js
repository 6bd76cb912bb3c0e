// Where a call stands among those of its operation in the hour before the trace.

import { json } from '../shared/api.js';
import { share } from '../shared/format.js';
import { nameOf, serviceOf } from './outline.js';

/** @typedef {import('./types.js').Trace} Trace */

/**
 * @param {Trace} trace @param {number} span @param {AbortSignal} signal
 * @returns {Promise<{ median: number, isSlower: boolean, than: string } | null>} `than`: `all`, or a share; nothing where there are too few calls
 */
export async function standing(trace, span, signal) {
  const call = { service: serviceOf(trace, span), name: nameOf(trace, span), duration: Math.round(trace.duration[span] ?? 0) };
  const { value } = await json('ui/usual', { ...call, before: String(trace.origin) }, { signal });
  if (!value) return null;
  const part = Math.max(value.faster, value.slower) / value.calls;
  // "Slower than" says "more than" already.
  return { median: value.median, isSlower: value.faster >= value.slower, than: part === 1 ? 'all' : share(part).replace('>', '') };
}
