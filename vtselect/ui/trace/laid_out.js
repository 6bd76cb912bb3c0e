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
    // Line breaks and letters of other languages are shown as what they are.
    else if (token.startsWith('"')) out += `"${JSON.parse(token).replaceAll('\n', `${next()}  `)}"`;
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
