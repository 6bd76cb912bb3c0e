// Asks the server. Every answer tells whether something may be missing in it, and whether its numbers are estimates.

import { calls, get } from './address.js';

/** @typedef {Record<string, string | number | string[] | null | undefined>} Params */
/** @typedef {{ signal?: AbortSignal, post?: boolean, body?: string }} How `post` sends the parameters as a form: queries can be long; `body` sends JSON */

/** An answer that is none: the server's status and its own text. */
export class ApiError extends Error {
  /** @param {number} status 0 where the server could not be reached @param {string} text @param {number} [retryAfter] Seconds */
  constructor(status, text, retryAfter = 0) {
    super(text);
    this.name = 'ApiError';
    this.status = status;
    this.retryAfter = retryAfter;
  }
}

/** Servers and proxies refuse addresses that are much longer. */
const LONGEST = 4000;

/** Whether it has to be sent as a form: calls that take a query take that, too. @param {string} path @param {URLSearchParams} form */
const isLong = (path, form) => path.startsWith('logsql/') && form.toString().length > LONGEST;

let partialAllowed = false;
let lastPartialReason = '';

/** @type {(() => Promise<void>) | null} */
let signIn = null;

/** What to do where the server wants to know who asks. The question is asked again after it. @param {() => Promise<void>} act */
export function onUnknownUser(act) {
  signIn = act;
}

/** By this the server knows that the page has a form of its own, and does not have the browser ask. */
const OWN_SIGN_IN = { 'X-Sign-In': 'page' };

/** The questions whose answers were estimates. A part gives its question up when it asks anew or is closed: so these are what is shown. @type {Set<AbortSignal>} */
const estimated = new Set();

/** @type {(isAny: boolean) => void} */
let tellOfEstimates = () => {};

/** Who is told whether any answer that is shown is an estimate. @param {(isAny: boolean) => void} tell */
export function onEstimates(tell) {
  tellOfEstimates = tell;
}

/** @param {Response} answer */
const isEstimate = (answer) => answer.headers.get('X-Estimated-Response') === 'true';

/** @param {Response} answer @param {AbortSignal} [signal] */
function noteEstimate(answer, signal) {
  if (!signal || signal.aborted || estimated.has(signal) || !isEstimate(answer)) return;
  estimated.add(signal);
  tellOfEstimates(true);
  signal.addEventListener('abort', () => {
    estimated.delete(signal);
    tellOfEstimates(estimated.size > 0);
  });
}

/** From now on takes answers that lack the data that cannot be read. @param {boolean} allowed */
export function allowPartial(allowed) {
  partialAllowed = allowed;
}

/** Why the latest partial response was partial. */
export const partialReason = () => lastPartialReason || 'some of the stored spans cannot be read';

/** The tenant's headers. The address names it: what was used last does not count. @returns {Record<string, string>} */
export function tenant() {
  const [account, project = '0'] = get('tenant').split(':');
  return account ? { AccountID: account, ProjectID: project } : {};
}

/**
 * @param {string} path Below `/select/`: `logsql/query`
 * @param {Params} [params]
 * @param {How} [how]
 * @returns {Promise<Response>} Its status is good
 */
export async function ask(path, params = {}, how = {}) {
  const form = new URLSearchParams();
  for (const [name, value] of Object.entries(params)) {
    if (value === null || value === undefined) continue;
    for (const one of Array.isArray(value) ? value : [value]) form.append(name, String(one));
  }
  if (partialAllowed) form.set('allow_partial_response', '1');
  const url = calls() + path;
  const headers = { ...OWN_SIGN_IN, ...tenant(), ...(how.body === undefined ? {} : { 'Content-Type': 'application/json' }) };
  // On the way back to a page, browsers would take the last answer, which may be that of another tenant.
  const asked = { headers, signal: how.signal ?? null, cache: /** @type {const} */ ('no-store') };
  /** @type {Response} */
  let answer;
  try {
    if (how.post || how.body !== undefined || isLong(path, form))
      answer = await fetch(url, { ...asked, method: 'POST', body: how.body ?? form });
    else answer = await fetch(form.size ? `${url}?${form}` : url, asked);
  } catch (error) {
    if (how.signal?.aborted) throw error;
    throw new ApiError(0, 'The server cannot be reached');
  }
  noteEstimate(answer, how.signal);
  if (lacks(answer)) lastPartialReason = answer.headers.get('X-Partial-Reason') ?? '';
  if (answer.ok) return answer;
  if (answer.status === 401 && signIn) {
    await signIn();
    how.signal?.throwIfAborted();
    return ask(path, params, how);
  }
  throw new ApiError(answer.status, errorText(await answer.text()), Number(answer.headers.get('Retry-After')) || 0);
}

/** Errors are plain text or JSON of some kinds. @param {string} body */
function errorText(body) {
  try {
    const read = JSON.parse(body);
    const found = read.errors?.[0]?.msg ?? read.error?.message ?? read.error ?? read.message;
    if (typeof found === 'string') return found;
  } catch {
    // It is plain text.
  }
  return body.trim();
}

/** @param {Response} answer */
const lacks = (answer) => answer.headers.get('X-Partial-Response') === 'true';

/**
 * @param {string} path
 * @param {Params} [params]
 * @param {How} [how]
 * @returns {Promise<{ value: any, partial: boolean }>}
 */
export async function json(path, params, how) {
  const answer = await ask(path, params, how);
  return { value: await answer.json(), partial: lacks(answer) };
}

/**
 * Reads lines of JSON as they come.
 * @param {string} path
 * @param {Params} [params]
 * @param {How} [how]
 * @returns {AsyncGenerator<any, void, void>}
 */
export async function* lines(path, params, how) {
  const answer = await ask(path, params, how);
  yield* read(answer);
}

/**
 * The rows of a LogsQL query. All values are texts.
 * @param {string} query
 * @param {Params} [params]
 * @param {How} [how]
 * @returns {Promise<{ rows: Record<string, string>[], partial: boolean, estimated: boolean }>}
 */
export async function rows(query, params, how) {
  const answer = await ask('logsql/query', { query, ...params }, { ...how, post: true });
  const found = [];
  for await (const row of read(answer)) found.push(row);
  return { rows: found, partial: lacks(answer), estimated: isEstimate(answer) };
}

/** @param {Response} answer @returns {AsyncGenerator<any, void, void>} */
async function* read(answer) {
  if (!answer.body) return;
  const reader = answer.body.pipeThrough(new TextDecoderStream()).getReader();
  let rest = '';
  try {
    for (;;) {
      const { done, value } = await reader.read();
      const parts = (rest + (value ?? '')).split('\n');
      rest = done ? '' : (parts.pop() ?? '');
      for (const line of parts) if (line.trim()) yield parse(line);
      if (done) return;
    }
  } finally {
    reader.cancel().catch(() => {});
  }
}

/** A line that is no JSON is an error that came after the answer had begun. @param {string} line */
function parse(line) {
  try {
    return JSON.parse(line);
  } catch {
    throw new ApiError(500, line);
  }
}
