// The conditions that select the spans of one row of the Errors tab. Pure.

import { OUTCOME, SERVICE, escapeRegExp } from '../shared/logsql.js';

/** @typedef {import('./types.js').ErrorsResponse['kinds'][number]} ErrorGroup */
/** @typedef {import('../filter/parse.js').Condition} Condition */

const ERROR = 'derived:error';
const EXCEPTION_TYPE = 'event:event_attr:exception.type:0';
const ANY_NUMBER = '<N>';
/** What the server replaces with `<N>`. The filter `pattern_match_full` would miss a number next to a non-ASCII letter. */
const NUMBER_EXPRESSION = '([0-9]+|[0-9a-fA-F]{4,})';

/** @param {string} field @param {string} value @returns {Condition} */
const equals = (field, value) => ({ field, comparison: '=', value, not: false });

/**
 * The span kind and the exception type are included only if they tell the row from another.
 * @param {ErrorGroup} group
 * @param {ErrorGroup[]} all
 */
export function errorConditions(group, all) {
  const { service, name } = group.operation;
  const similar = all.filter(
    ({ operation, pattern }) => operation.service === service && operation.name === name && pattern === group.pattern,
  );
  const conditions = [equals(SERVICE, service)];
  if (name !== null) conditions.push(equals('name', name));
  conditions.push(equals(OUTCOME, 'failed'), ...messageConditions(group));
  if (similar.some(({ kind }) => kind !== group.kind)) conditions.push(equals('kind', String(group.kind)));
  if (similar.some(({ exception }) => exception !== group.exception)) conditions.push(equals(EXCEPTION_TYPE, group.exception));
  return conditions;
}

/** @param {ErrorGroup} group @returns {Condition[]} */
function messageConditions({ pattern, message, exception }) {
  // With too many groups, the server does not tell them apart by their message.
  if (pattern === '' && (message || exception)) return exception ? [equals(EXCEPTION_TYPE, exception)] : [];
  if (!pattern.includes(ANY_NUMBER)) return [equals(ERROR, pattern)];
  const expression = pattern.split(ANY_NUMBER).map(escapeRegExp).join(NUMBER_EXPRESSION);
  return [{ field: ERROR, comparison: '~', value: `^${expression}$`, not: false }];
}
