// Finds spans by the text of their rows. Each distinct string is compared once, not once per span.

/** @typedef {import('./types.js').Trace} Trace */

/**
 * True if the text may be a LogsQL filter: it has a field, a stream or a function. Some plain text matches too, such as `Error: refused`.
 * @param {string} typed
 */
export const isFilter = (typed) => /^\s*[({!]|["\w.@/-]+"?\s*:|\b(?:AND|OR|NOT)\b/.test(typed) && !/^https?:/.test(typed);

/**
 * Spans whose service, name and attribute contain all words.
 * @param {Trace} trace @param {string} typed @returns {Int32Array}
 */
export function findText(trace, typed) {
  const words = typed.toLowerCase().split(/\s+/).filter(Boolean);
  if (words.length === 0) return new Int32Array(0);
  const [names, services, attributes] = [trace.names, trace.services, trace.attributes].map((texts) => wordMasks(texts, words));
  const fullMask = 2 ** words.length - 1;
  const found = [];
  for (let span = 0; span < trace.count; span++) {
    const code = trace.attribute[span] ?? -1;
    const mask =
      (names?.[trace.name[span] ?? 0] ?? 0) | (services?.[trace.service[span] ?? 0] ?? 0) | (code < 0 ? 0 : (attributes?.[code] ?? 0));
    if (mask === fullMask) found.push(span);
  }
  return Int32Array.from(found);
}

/**
 * Spans with a message, an argument or a result that contains all words.
 * @param {Trace} trace @param {import('../conversation/types.js').Entry[]} entries @param {string} typed
 */
export function findInMessages(trace, entries, typed) {
  const words = typed.toLowerCase().split(/\s+/).filter(Boolean);
  const matching = entries.filter((entry) => {
    const texts = 'said' in entry ? [entry.said] : entry.kind === 'tool' ? [entry.arguments, entry.result, entry.told] : [];
    const text = texts.map((text) => text?.text.toLowerCase() ?? '').join(' ');
    return words.length > 0 && words.every((word) => text.includes(word));
  });
  return findIds(trace, new Set(matching.map((entry) => entry.span)));
}

/** For each string, a bitmask of the words that it contains. @param {string[]} texts @param {string[]} words */
function wordMasks(texts, words) {
  return Int32Array.from(texts, (text) => {
    const lowercase = text.toLowerCase();
    return words.reduce((mask, word, index) => (index < 30 && lowercase.includes(word) ? mask | (1 << index) : mask), 0);
  });
}

/** @param {Trace} trace @param {Set<string>} ids */
export function findIds(trace, ids) {
  const found = [];
  for (let span = 0; span < trace.count; span++) if (ids.has(trace.id[span] ?? '')) found.push(span);
  return Int32Array.from(found);
}

/**
 * Index of the next or previous match, wrapping around.
 * @param {ArrayLike<number>} positions Sorted positions
 * @param {number} from
 * @param {-1 | 1} step
 */
export function nextMatchIndex(positions, from, step) {
  if (positions.length === 0) return -1;
  if (step > 0) {
    for (let index = 0; index < positions.length; index++) if ((positions[index] ?? 0) > from) return index;
    return 0;
  }
  for (let index = positions.length - 1; index >= 0; index--) if ((positions[index] ?? 0) < from) return index;
  return positions.length - 1;
}
