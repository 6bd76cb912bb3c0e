// Finds spans by what their rows show. Texts are compared once each, not once per span.

/** @typedef {import('./types.js').Trace} Trace */

/** What may be a LogsQL filter: it has a field, a stream or a function. So do some texts, such as `Error: refused`. @param {string} typed */
export const isFilter = (typed) => /^\s*[({!]|["\w.@/-]+"?\s*:|\b(?:AND|OR|NOT)\b/.test(typed) && !/^https?:/.test(typed);

/**
 * Spans whose service, name and attribute contain all words.
 * @param {Trace} trace @param {string} typed @returns {Int32Array}
 */
export function findText(trace, typed) {
  const words = typed.toLowerCase().split(/\s+/).filter(Boolean);
  if (words.length === 0) return new Int32Array(0);
  const [names, services, attributes] = [trace.names, trace.services, trace.attributes].map((texts) => bits(texts, words));
  const all = 2 ** words.length - 1;
  const found = [];
  for (let span = 0; span < trace.count; span++) {
    const code = trace.attribute[span] ?? -1;
    const has =
      (names?.[trace.name[span] ?? 0] ?? 0) | (services?.[trace.service[span] ?? 0] ?? 0) | (code < 0 ? 0 : (attributes?.[code] ?? 0));
    if (has === all) found.push(span);
  }
  return Int32Array.from(found);
}

/**
 * Spans with a message, an argument or a result that contains all words.
 * @param {Trace} trace @param {import('../conversation/types.js').Entry[]} entries @param {string} typed
 */
export function findSaid(trace, entries, typed) {
  const words = typed.toLowerCase().split(/\s+/).filter(Boolean);
  const has = entries.filter((entry) => {
    const texts = 'said' in entry ? [entry.said] : entry.kind === 'tool' ? [entry.arguments, entry.result, entry.told] : [];
    const text = texts.map((one) => one?.text.toLowerCase() ?? '').join(' ');
    return words.length > 0 && words.every((word) => text.includes(word));
  });
  return findIds(trace, new Set(has.map((entry) => entry.span)));
}

/** Which of the words each text contains. @param {string[]} texts @param {string[]} words */
function bits(texts, words) {
  return Int32Array.from(texts, (text) => {
    const low = text.toLowerCase();
    return words.reduce((has, word, at) => (at < 30 && low.includes(word) ? has | (1 << at) : has), 0);
  });
}

/** @param {Trace} trace @param {Set<string>} ids */
export function findIds(trace, ids) {
  const found = [];
  for (let span = 0; span < trace.count; span++) if (ids.has(trace.id[span] ?? '')) found.push(span);
  return Int32Array.from(found);
}

/** The match after or before a place in a list, around its ends. @param {ArrayLike<number>} places In order @param {number} from @param {-1 | 1} step */
export function nextOf(places, from, step) {
  if (places.length === 0) return -1;
  if (step > 0) {
    for (let at = 0; at < places.length; at++) if ((places[at] ?? 0) > from) return at;
    return 0;
  }
  for (let at = places.length - 1; at >= 0; at--) if ((places[at] ?? 0) < from) return at;
  return places.length - 1;
}
