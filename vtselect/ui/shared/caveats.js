// The caveats of the responses on screen, and their wording.

import { headerText } from './api.js';

/**
 * @typedef {object} Caveat
 * @property {string} title
 * @property {string} detail The server's message, if the title does not say it all
 * @property {string} [member] The name of a federation member that is missing
 */

export const ESTIMATED = 'Numbers are estimated: this time range includes sampled or downsampled spans. Lists show only the stored traces.';
const LONG_SPANS =
  'Some matching spans started before this time range. Counts and charts omit them. Sort the traces by duration to find them.';

/** By the reasons in `X-Query-Caveats` whose messages are in `X-Query-Warning`. */
const TITLES = new Map([
  ['truncated_trace', 'A trace is too large to read in full.'],
  ['limit_reached', 'A limit cut this result.'],
  ['omitted_data', 'Some data is left out.'],
  ['double_counting', 'Some spans may count twice.'],
  ['incomplete_trace', 'Some traces are incomplete.'],
  ['trace_sample', 'Some numbers are estimated from a sample of the traces.'],
  ['no_effect', 'Check the query.'],
  ['interpretation', 'The query may not mean what you expect.'],
]);
/** Reasons that are shown without `X-Query-Warning`. A panel reports a partial result itself. */
const OTHER_REASONS = ['partial', 'sampled', 'downsampled', 'sampling_weights', 'long_spans'];

/** @param {Headers} headers @returns {Caveat[]} */
export function readCaveats(headers) {
  const reasons = headers.get('X-Query-Caveats')?.split(/,\s*/) ?? [];
  const warning = headerText(headers, 'X-Query-Warning');
  const samplingWarning = headerText(headers, 'X-Sampling-Warning');
  // The most serious reason comes first.
  const reason = reasons.find((name) => !OTHER_REASONS.includes(name));
  const hasLongSpans = reasons.includes('long_spans');
  const caveats = [];
  if (warning && (reason || !hasLongSpans)) caveats.push({ title: TITLES.get(reason ?? '') ?? 'Warning.', detail: warning });
  if (hasLongSpans) caveats.push({ title: LONG_SPANS, detail: '' });
  // A sample of the stored traces has its own warning.
  const isEstimated = reasons.includes('trace_sample')
    ? reasons.includes('sampled') || reasons.includes('downsampled')
    : headers.get('X-Estimated-Response') === 'true';
  if (isEstimated) caveats.push({ title: ESTIMATED, detail: '' });
  if (samplingWarning) caveats.push({ title: 'Counts may differ from the real traffic.', detail: samplingWarning });
  return caveats;
}

/** @param {string} message The cause of a partial result, or of status 502 @returns {Caveat[]} */
const missingMembers = (message) =>
  [...message.matchAll(/\bmember (\S+) cannot be read/g)].map(([, member = '']) => ({
    title: `The member ${member} is unavailable, so its spans are missing.`,
    detail: '',
    member,
  }));

/**
 * By request. A panel aborts its request when it reloads or closes, so these are the ones on screen.
 * @type {Map<AbortSignal, Caveat[]>}
 */
const shown = new Map();

/** @type {(caveats: Caveat[]) => void} */
let listener = () => {};

/** Sets the listener that is told the caveats on screen. @param {typeof listener} callback */
export function onCaveats(callback) {
  listener = callback;
  notify();
}

/** @param {Response} response @param {string} errorMessage @param {AbortSignal} signal */
export function trackCaveats({ ok, status, headers }, errorMessage, signal) {
  const cause = status === 502 ? errorMessage : headerText(headers, 'X-Partial-Reason');
  const caveats = [...missingMembers(cause), ...(ok ? readCaveats(headers) : [])];
  if (signal.aborted || caveats.length === 0) return;
  const earlier = shown.get(signal);
  shown.set(signal, oncePerTitle([...(earlier ?? []), ...caveats]));
  notify();
  if (earlier) return;
  signal.addEventListener('abort', () => {
    shown.delete(signal);
    notify();
  });
}

const notify = () => listener(oncePerTitle([...shown.values()].flat()));

/** Panels read overlapping spans, and the longest message names the most causes. @param {Caveat[]} caveats */
function oncePerTitle(caveats) {
  const longestLast = caveats.toSorted((a, b) => a.detail.length - b.detail.length);
  return [...new Map(longestLast.map((caveat) => [caveat.title, caveat])).values()];
}
