// The calls of erasure. Unlike questions, none is sent again by itself, and none takes a partial answer.

import { calls } from '../shared/address.js';
import { ApiError, tenant } from '../shared/api.js';

/**
 * @param {string} path Below `/select/erase`
 * @param {{ form?: Record<string, string>, token?: string }} [how] A form is sent in the body: addresses end up in logs
 * @returns {Promise<Response>} Its status is good
 */
export async function call(path, { form, token } = {}) {
  if (token && !/^[!-~]+$/.test(token)) throw new ApiError(401, 'Invalid token: paste the contents of the token file');
  const answer = await fetch(`${calls()}erase${path}`, {
    method: form ? 'POST' : 'GET',
    body: form ? new URLSearchParams(form) : null,
    headers: { 'X-Sign-In': 'page', ...tenant(), ...(token ? { Authorization: `Bearer ${token}` } : {}) },
    cache: 'no-store',
  }).catch(() => null);
  if (!answer) throw new ApiError(0, 'The server cannot be reached');
  if (!answer.ok) throw new ApiError(answer.status, (await answer.text()).trim());
  return answer;
}
