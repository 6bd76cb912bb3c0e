// JSON on lines of its own, for reading. Its numbers stay as they are written: parsed, large ones would lose digits.

const TOKEN = /"[^"\\]*(?:\\.[^"\\]*)*"|[{}[\],:]|[^\s{}[\],:"]+/g;
/** Deeper levels are not indented any further. */
const DEEPEST = 20;
/** Longer texts stay as they are. */
const LONGEST = 2_000_000;

/** @param {string} text @returns {string} The text itself where it is no object or list of JSON */
export function laidOut(text) {
  if (text.length > LONGEST || !/^\s*[{[]/.test(text)) return text;
  try {
    JSON.parse(text);
    return lines(text.match(TOKEN) ?? []);
  } catch {
    return text;
  }
}

/** The same for JSON whose end is cut off. @param {string} text */
export function laidOutBeginning(text) {
  if (!/^\s*(\{\s*"|\[\s*["{[])/.test(text)) return text;
  // A text that is cut gets its end, without half an escape before it.
  const isInText = text.replace(/\\./g, '').split('"').length % 2 === 0;
  const whole = isInText ? `${text.replace(/\\(?:u[\da-f]{0,3})?$|(\\.)/gi, '$1')}"` : text;
  try {
    return lines(whole.match(TOKEN) ?? []).slice(0, isInText ? -1 : undefined);
  } catch {
    return text;
  }
}

/** JSON on one line, without escapes. @param {{ text: string, whole?: unknown }} excerpt `whole` where it is cut */
export const inOneLine = ({ text, whole }) =>
  (whole ? laidOutBeginning(text) : laidOut(text))
    .replace(/\s+/g, ' ')
    .replace(/([{[]) | ([}\]])/g, '$1$2')
    .trim();

/** @param {string[]} tokens */
function lines(tokens) {
  let [out, depth, inLine] = ['', 0, false];
  const next = () => `\n${'  '.repeat(Math.min(depth, DEEPEST))}`;
  tokens.forEach((token, at) => {
    if (token === '{' || token === '[') {
      inLine = isPlain(tokens, at);
      depth += 1;
      out += inLine ? token : token + next();
    } else if (token === '}' || token === ']') {
      depth -= 1;
      out += inLine ? token : next() + token;
      inLine = false;
    } else if (token === ',') out += inLine ? ', ' : `,${next()}`;
    else if (token === ':') out += ': ';
    // Line breaks and letters of other languages are shown as what they are, also in JSON that a text holds.
    else if (token.startsWith('"')) out += `"${laidOut(JSON.parse(token)).replaceAll('\n', `${next()}  `)}"`;
    else out += token;
  });
  return out;
}

/** Whether what opens here is empty, or a list of nothing but short values. @param {string[]} tokens @param {number} opens */
function isPlain(tokens, opens) {
  if (tokens[opens] === '{') return tokens[opens + 1] === '}';
  for (let at = opens + 1; tokens[at] !== ']'; at++) {
    const token = tokens[at] ?? '{';
    if (token === '{' || token === '[' || token.length > 40) return false;
  }
  return true;
}
