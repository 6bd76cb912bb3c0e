// The API client. Every response indicates whether it is partial and whether its numbers are estimates.

import { apiBase, getParam, selectedTenants } from './address.js';

/** @typedef {Record<string, string | number | string[] | null | undefined>} Params */
/**
 * @typedef {object} RequestOptions
 * @property {AbortSignal} [signal] The caveats of the response are shown until it aborts
 * @property {boolean} [post] Sends the parameters as a form, for long queries
 * @property {string | Blob} [body] JSON or a file
 * @property {boolean} [background] Fails instead of asking the user to sign in
 * @property {boolean} [auxiliary] The user did not ask for this result, so its caveats are not shown
 * @property {boolean} [allEnvironments] Ignores the selected environment
 */

/** A failed request, with the HTTP status and the server's message. */
export class ApiError extends Error {
  /** @param {number} status 0 where the server could not be reached @param {string} text @param {number} [retryAfter] Seconds */
  constructor(status, text, retryAfter = 0) {
    super(text);
    this.name = 'ApiError';
    this.status = status;
    this.retryAfter = retryAfter;
  }
}

/** Servers and proxies reject URLs that are much longer. */
const MAX_URL_QUERY_LENGTH = 4000;

/** @param {URLSearchParams} params */
export const isTooLongForUrl = (params) => params.toString().length > MAX_URL_QUERY_LENGTH;

/**
 * True if the parameters must be sent as a form. All query APIs accept one.
 * @param {string} path
 * @param {URLSearchParams} form
 */
const needsPost = (path, form) => /^(logsql\/|tempo\/api\/(search$|metrics\/))/.test(path) && isTooLongForUrl(form);

let partialAllowed = false;
let lastPartialReason = '';

/** @type {(() => Promise<void>) | null} */
let signIn = null;

/** Sets the handler for status 401. The request is retried after it resolves. @param {() => Promise<void>} callback */
export function onUnauthorized(callback) {
  signIn = callback;
}

/** Tells the server that the UI has its own sign-in form, so that it does not trigger the browser's login prompt. */
const SIGN_IN_HEADER = { 'X-Sign-In': 'page' };

/** @param {Response} response */
const isEstimate = (response) => response.headers.get('X-Estimated-Response') === 'true';

/** Sets whether later requests accept partial responses, which omit unreadable data. @param {boolean} allowed */
export function allowPartial(allowed) {
  partialAllowed = allowed;
}

/** Why the latest partial response was partial. */
export const partialReason = () => lastPartialReason || 'some of the stored spans cannot be read';

/** Decodes the message in a caveat header, where a percent sign may also stand for itself. @param {Headers} headers @param {string} name */
export function headerText(headers, name) {
  const toBytes = (/** @type {string} */ run) => Uint8Array.from(run.split('%').slice(1), (digits) => parseInt(digits, 16));
  return (headers.get(name) ?? '').replace(/(%[\da-f]{2})+/gi, (run) => new TextDecoder('utf-8', { ignoreBOM: true }).decode(toBytes(run)));
}

/** Endpoints that cover only this deployment, and reject lists of tenants and members. */
const LOCAL_PATHS = /^(archive|federation|retention|usage|ui\/status)\b/;
/** Endpoints that cover all tenants, and reject a request that names one. */
const TENANTLESS_PATHS = /^retention\b/;

/** The tenant headers. The tenants always come from the URL, never from an earlier choice. @returns {Record<string, string>} */
export function tenantHeaders(tenants = selectedTenants()) {
  if (!tenants[0]) return {};
  const list = (/** @type {number} */ part) => tenants.map((id) => id.split(':')[part] ?? '0').join('|');
  return { AccountID: list(0), ProjectID: list(1) };
}

/**
 * @param {string} path Relative to `/select/`, such as `logsql/query`
 * @param {Params} [params]
 * @param {RequestOptions} [options]
 * @returns {Promise<Response>} Always a successful response
 */
export async function apiFetch(path, params = {}, options = {}) {
  if (getParam('env') && !options.allEnvironments) {
    const { sendInEnvironment } = await import('./environment.js');
    return sendInEnvironment(path, params, (restricted) => apiFetch(path, restricted, { ...options, allEnvironments: true }));
  }
  const form = new URLSearchParams();
  for (const [name, value] of Object.entries(params)) {
    if (value === null || value === undefined) continue;
    for (const item of Array.isArray(value) ? value : [value]) form.append(name, String(item));
  }
  if (partialAllowed) form.set('allow_partial_response', '1');
  const isLocal = LOCAL_PATHS.test(path);
  const tenants = isLocal ? selectedTenants().slice(0, 1) : selectedTenants();
  const url = new URL(apiBase() + path, location.origin);
  if (getParam('members') && !isLocal) url.searchParams.set('members', getParam('members'));
  const headers = {
    ...SIGN_IN_HEADER,
    'X-Accept-Caveats': 'true',
    ...(TENANTLESS_PATHS.test(path) ? {} : tenantHeaders(tenants)),
    ...(options.body === undefined ? {} : { 'Content-Type': 'application/json' }),
  };
  // On Back, browsers would reuse a cached response, which may belong to another tenant.
  const init = { headers, signal: options.signal ?? null, cache: /** @type {const} */ ('no-store') };
  const body = options.body ?? (options.post || needsPost(path, form) ? form : null);
  if (body !== form) for (const [name, value] of form) url.searchParams.append(name, value);
  /** @type {Response} */
  let response;
  try {
    response = await fetch(url, { ...init, method: body === null ? 'GET' : 'POST', body });
  } catch (error) {
    if (options.signal?.aborted) throw error;
    throw new ApiError(0, 'The server cannot be reached');
  }
  const { signal, auxiliary } = options;
  const message = response.ok ? '' : await failureMessage(response);
  if (signal && !auxiliary) void import('./caveats.js').then((module) => module.trackCaveats(response, message, signal));
  if (isPartial(response)) lastPartialReason = headerText(response.headers, 'X-Partial-Reason');
  if (response.ok) return rejectWebPage(response);
  if (response.status === 401 && signIn && !options.background) {
    await signIn();
    options.signal?.throwIfAborted();
    return apiFetch(path, params, options);
  }
  throw new ApiError(response.status, message, Number(response.headers.get('Retry-After')) || 0);
}

/** Throws if a successful response is a web page, as when a proxy redirects to its sign-in page. @param {Response} response */
export function rejectWebPage(response) {
  if (!response.headers.get('Content-Type')?.startsWith('text/html')) return response;
  throw new ApiError(response.status, 'The response is a web page. A proxy may be asking you to sign in: reload this page');
}

/** Returns the message of a failed response. The server explains its own limits, and never in HTML. @param {Response} response */
export async function failureMessage(response) {
  const message = errorText(await response.text());
  if (response.status !== 413 || (message && !message.startsWith('<'))) return message;
  return 'The request is too large for a reverse proxy. Raise client_max_body_size in nginx, or proxy-body-size in ingress-nginx';
}

/** Extracts the message from an error body, which is plain text or one of several JSON formats. @param {string} body */
function errorText(body) {
  try {
    const parsed = JSON.parse(body);
    const found = parsed.errors?.[0]?.msg ?? parsed.error?.message ?? parsed.error ?? parsed.message;
    if (typeof found === 'string') return found;
  } catch {
    // It is plain text.
  }
  return body.trim();
}

/** @param {Response} response */
const isPartial = (response) => response.headers.get('X-Partial-Response') === 'true';

/**
 * @param {string} path
 * @param {Params} [params]
 * @param {RequestOptions} [options]
 * @returns {Promise<{ value: any, partial: boolean }>}
 */
export async function fetchJson(path, params, options) {
  const response = await apiFetch(path, params, options);
  return { value: await response.json(), partial: isPartial(response) };
}

/**
 * Streams the lines of an NDJSON response.
 * @param {string} path
 * @param {Params} [params]
 * @param {RequestOptions} [options]
 * @returns {AsyncGenerator<any, void, void>}
 */
export async function* streamLines(path, params, options) {
  const response = await apiFetch(path, params, options);
  yield* readLines(response);
}

/**
 * Runs a LogsQL query and returns its rows. All values are strings.
 * @param {string} query
 * @param {Params} [params]
 * @param {RequestOptions} [options]
 * @returns {Promise<{ rows: Record<string, string>[], partial: boolean, estimated: boolean }>}
 */
export async function queryRows(query, params, options) {
  const response = await apiFetch('logsql/query', { query, ...params }, { ...options, post: true });
  const found = [];
  for await (const row of readLines(response)) found.push(row);
  return { rows: found, partial: isPartial(response), estimated: isEstimate(response) };
}

/**
 * Like `queryRows`, for totals and charts of traffic: a sampled span counts as the number of spans that it represents.
 * @param {string} query
 * @param {Params} [params]
 * @param {RequestOptions} [options]
 */
export const queryTraffic = (query, params, options) => queryRows(query, { ...params, extrapolate: 1 }, options);

/** @param {Response} response @returns {AsyncGenerator<any, void, void>} */
async function* readLines(response) {
  if (!response.body) return;
  const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
  let rest = '';
  try {
    for (;;) {
      const { done, value } = await reader.read();
      const parts = (rest + (value ?? '')).split('\n');
      rest = done ? '' : (parts.pop() ?? '');
      for (const line of parts) if (line.trim()) yield parseLine(line);
      if (done) return;
    }
  } finally {
    reader.cancel().catch(() => {});
  }
}

/** A line that is not JSON is an error that occurred after the response had started. @param {string} line */
function parseLine(line) {
  try {
    return JSON.parse(line);
  } catch {
    throw new ApiError(500, line);
  }
}
