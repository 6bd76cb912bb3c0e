// Tells TraceQL from LogsQL, whose stream filters also begin with a brace. Pure.

const STRING_LITERAL = /"(?:[^"\\]|\\.)*"|'(?:[^'\\]|\\.)*'|`[^`]*`/g;

/** Empties the strings of a query, so that their content is not taken for syntax. @param {string} query */
export const withoutStrings = (query) => query.replace(STRING_LITERAL, '""').trim();

/** A leading stream filter: empty, or on a stream label or a name that LogsQL corrects to one. Captures its content and the rest. */
const STREAM_FILTER = /^[(\s]*\{(\s*|\s*(?:""|name\b|service\b|\w+_attr:)[^{}&|<>]*)\}(.*)$/s;

/** What only TraceQL allows after a closing brace. */
const TRACEQL_CONTINUATIONS = [
  // An operator between spansets.
  /^[\s)]*([&!-]*[<>~][<>-]*|&&|\|\|)\s*([({]|$)/,
  /^[\s)]*with\s*\(/,
  /\|\s*(select|coalesce|compare|\w+_over_time)\s*\(/,
  /\|\s*rate\s*\(\s*\)\s*(by\s*\(|with\s*\(|[|)<>=!*/+-])/,
  // In LogsQL, a stats function follows the fields.
  /\|\s*by\s*\([^()]*\)\s*(\||$)/,
  /\|\s*(count|min|max|avg|sum)\s*\([^()]*\)[\s)]*[<>=!*/+-]/,
];

/** TraceQL is written `{ name = "x" }`, and LogsQL `{name="x"}`. */
const TRACEQL_STYLE = /^\s+([\w.]+\s*[=!]|$)/;
/** The labels that only LogsQL has. */
const LOGSQL_LABEL = /_attr:|""\s*[=!]/;
/** What may follow the braces in both languages. */
const COMMON_CONTINUATION = /^[\s)]*(\|\s*rate\s*\(\s*\))?$/;
/** What may follow the braces of a mistyped TraceQL query: a range, a grouping, or a function that is not one of LogsQL's usual ones. */
const MISTYPED_CONTINUATION = /^[\s)]*(\[|by\s*\(|\|\s*(?!(count|count_uniq|min|max|avg|sum|by|sort|uniq)\(|rate\(\)$)\w+\()/;

/** @param {string} query */
export function isTraceQl(query) {
  const syntax = withoutStrings(query);
  if (!/^[(\s]*\{/.test(syntax)) return false;
  const [, conditions, rest = ''] = STREAM_FILTER.exec(syntax) ?? [];
  if (conditions === undefined || TRACEQL_CONTINUATIONS.some((pattern) => pattern.test(rest))) return true;
  if (conditions === '') return MISTYPED_CONTINUATION.test(rest);
  // A query that is valid in both languages, or in neither, is told by its style.
  const hasTraceQlStyle = TRACEQL_STYLE.test(conditions) && !LOGSQL_LABEL.test(conditions);
  return hasTraceQlStyle && (COMMON_CONTINUATION.test(rest) || MISTYPED_CONTINUATION.test(rest));
}

/** True if a TraceQL query returns time series instead of traces. @param {string} query */
export const isMetricsQuery = (query) => /\|\s*(rate|compare|\w+_over_time)\s*\(/.test(withoutStrings(query));
