// Pretty-prints JSON. Numbers keep their source text, because parsing would lose digits of large ones.

const TOKEN = /"[^"\\]*(?:\\.[^"\\]*)*"|[{}[\],:]|[^\s{}[\],:"]+/g;
/** Deeper levels are not indented any further. */
const MAX_INDENT_DEPTH = 20;
/** Longer strings are not formatted. */
const MAX_CHARS = 2_000_000;

/** @param {string} text @returns {string} The unchanged text if it is not a JSON object or array */
export function prettyJson(text) {
  if (text.length > MAX_CHARS || !/^\s*[{[]/.test(text)) return text;
  try {
    JSON.parse(text);
    return formatTokens(text.match(TOKEN) ?? []);
  } catch {
    return text;
  }
}

/** Like `prettyJson`, for truncated JSON. @param {string} text */
export function prettyJsonPrefix(text) {
  if (!/^\s*(\{\s*"|\[\s*["{[])/.test(text)) return text;
  // Close a truncated string, dropping an incomplete escape at its end.
  const endsInString = text.replace(/\\./g, '').split('"').length % 2 === 0;
  const closed = endsInString ? `${text.replace(/\\(?:u[\da-f]{0,3})?$|(\\.)/gi, '$1')}"` : text;
  try {
    return formatTokens(closed.match(TOKEN) ?? []).slice(0, endsInString ? -1 : undefined);
  } catch {
    return text;
  }
}

/** JSON on one line, without escapes. @param {{ text: string, whole?: unknown }} excerpt `whole` is set if the text is truncated */
export const oneLineJson = ({ text, whole }) =>
  (whole ? prettyJsonPrefix(text) : prettyJson(text))
    .replace(/\s+/g, ' ')
    .replace(/([{[]) | ([}\]])/g, '$1$2')
    .trim();

/** @param {string[]} tokens */
function formatTokens(tokens) {
  let [out, depth, inLine] = ['', 0, false];
  const newline = () => `\n${'  '.repeat(Math.min(depth, MAX_INDENT_DEPTH))}`;
  tokens.forEach((token, index) => {
    if (token === '{' || token === '[') {
      inLine = fitsInline(tokens, index);
      depth += 1;
      out += inLine ? token : token + newline();
    } else if (token === '}' || token === ']') {
      depth -= 1;
      out += inLine ? token : newline() + token;
      inLine = false;
    } else if (token === ',') out += inLine ? ', ' : `,${newline()}`;
    else if (token === ':') out += ': ';
    // Unescape line breaks and non-ASCII characters, also in JSON nested in a string.
    else if (token.startsWith('"')) out += `"${prettyJson(JSON.parse(token)).replaceAll('\n', `${newline()}  `)}"`;
    else out += token;
  });
  return out;
}

/** True if the container that opens here is empty, or an array of only short values. @param {string[]} tokens @param {number} openIndex */
function fitsInline(tokens, openIndex) {
  if (tokens[openIndex] === '{') return tokens[openIndex + 1] === '}';
  for (let index = openIndex + 1; tokens[index] !== ']'; index++) {
    const token = tokens[index] ?? '{';
    if (token === '{' || token === '[' || token.length > 40) return false;
  }
  return true;
}
