// The environment that the URL selects, and how it restricts requests.

import { getParam, pagePath } from './address.js';
import { fieldEquals, fieldMissing } from './logsql.js';

/** @typedef {import('./api.js').Params} Params */

/** A span's environment is this resource attribute, or else the one of the older conventions. */
const KEY = 'deployment.environment.name';
const OLD_KEY = 'deployment.environment';
export const ENVIRONMENT_FIELD = `resource_attr:${KEY}`;
export const OLD_ENVIRONMENT_FIELD = `resource_attr:${OLD_KEY}`;

/** False on the pages that show whole traces, which may cross environments, or the storage, which all environments share. */
export const pageHasEnvironment = () => !/^(trace|compare|conversation|retention|status|usage)\b/.test(pagePath());

/** LogsQL for the spans of the selected environment, or '' if none is selected. */
export function environmentFilter() {
  const name = getParam('env');
  if (!name) return '';
  const byOldField = `${fieldMissing(ENVIRONMENT_FIELD)} ${fieldEquals(OLD_ENVIRONMENT_FIELD, name)}`;
  return `(${fieldEquals(ENVIRONMENT_FIELD, name)} or (${byOldField}))`;
}

/**
 * Sends a request that is restricted to the selected environment.
 * @param {string} path Relative to `/select/`
 * @param {Params} params
 * @param {(params: Params) => Promise<Response>} send
 */
export async function sendInEnvironment(path, params, send) {
  if (!pageHasEnvironment()) return send(params);
  if (path.startsWith('logsql/')) return send({ ...params, extra_filters: environmentFilter() });
  if (!path.startsWith('tempo/')) return send(params);
  // The Tempo API rejects `extra_filters`.
  return send({ ...params, q: restrictTraceQl(String(params.q), getParam('env')) }).catch(async (error) => {
    // The position and the correction of a syntax error must refer to the query as typed.
    if (error.status === 400) await send(params);
    throw error;
  });
}

/** Braces in strings and comments are not syntax. An attribute's name is a token too, because it may contain `//`. */
const TRACEQL_TOKEN = /"(?:[^"\\]|\\.)*"|`[^`]*`|[“”„][^“”"]*[“”"]|«[^»]*»|\/\/[^\n]*|\/\*.*?\*\/|\.[a-z_][\w./-]*|\S/gis;

/** Adds the environment to each `{ … }` of a query. @param {string} query @param {string} name */
function restrictTraceQl(query, name) {
  const value = JSON.stringify(name);
  const condition = `(resource.${KEY} = ${value} || (!(resource.${KEY} != "") && resource.${OLD_KEY} = ${value}))`;
  let previous = '';
  return query.replace(TRACEQL_TOKEN, (token) => {
    if (/^\/[/*]/.test(token)) return token;
    const followsBrace = previous === '{';
    previous = token;
    if (token === '}') return followsBrace ? `${condition} }` : `) && ${condition} }`;
    return followsBrace ? `(${token}` : token;
  });
}
