// Parses the Markdown that LLMs write. The output is inert: HTML stays text, images are not loaded, and links must be http(s) and show
// their host. No pattern scans past the next delimiter of its kind, so parsing is fast for any input.

/** @typedef {import('./types.js').MarkdownNode} MarkdownNode */
/** @typedef {import('./types.js').MarkdownElement} MarkdownElement */
/**
 * @typedef {(lines: string[], at: number, depth: number) => [MarkdownElement, number] | null} BlockReader
 *   Also returns the index of the next line
 */

/** Lists and quotes nested deeper than this stay plain text. */
const MAX_DEPTH = 6;
const MAX_COLUMNS = 30;

const HEADING = /^ {0,3}#{1,6} +(\S.*)$/;
const RULE = /^ {0,3}(?:-{3,}|\*{3,}|_{3,}) *$/;
const QUOTE = /^ {0,3}> ?/;
const ITEM = /^( *)([-*+]|\d{1,9}[.)]) +(?=\S)/;

const INLINE = new RegExp(
  [
    /\\(?<escaped>[*_`~[\]#|>])/,
    /``(?<long>(?:[^`\n]|`(?!`))+)``|`(?<code>[^`\n]+)`/,
    /\*\*\*(?<both>[^*\n]+)\*\*\*/,
    /(?<![a-z\d])\*\*(?=\S)(?<bold>(?:[^*\n]|\*(?!\*))+)(?<=\S)\*\*/,
    /(?<![\w*])\*(?=\S)(?<slanted>[^*\n]+)(?<=\S)\*(?![\w*])/,
    /(?<!\w)_(?=\S)(?<lined>[^_\n]+)(?<=\S)_(?!\w)/,
    /~~(?<struck>[^~\n]+)~~/,
    /(?<picture>!?)\[(?<label>[^[\]\n]*)\]\((?<to>https?:\/\/[^\s()]+)\)/,
  ]
    .map((pattern) => pattern.source)
    .join('|'),
  'g',
);

/** @param {MarkdownElement['tag']} tag @param {MarkdownNode[]} children @param {MarkdownElement['props']} [props] @returns {MarkdownElement} */
const element = (tag, children, props) => (props ? { tag, children, props } : { tag, children });

/** @param {string} text @returns {MarkdownNode[]} */
export const parseMarkdown = (text) => parseBlocks(text.split(/\r?\n/), 0);

/** @param {string[]} lines @param {number} depth @returns {MarkdownNode[]} */
function parseBlocks(lines, depth) {
  const found = [];
  /** @type {string[]} */
  let paragraph = [];
  const endParagraph = () => {
    if (paragraph.length > 0) found.push(element('p', parseInline(paragraph.join('\n'))));
    paragraph = [];
  };
  for (let position = 0; position < lines.length;) {
    const block = depth < MAX_DEPTH ? parseBlock(lines, position, depth) : null;
    const line = lines[position] ?? '';
    if (block || line.trim() === '') endParagraph();
    else paragraph.push(line);
    if (block) found.push(block[0]);
    position = block?.[1] ?? position + 1;
  }
  endParagraph();
  return found;
}

/** @type {BlockReader} */
function parseBlock(lines, start, depth) {
  for (const read of [parseCodeBlock, parseHeadingOrRule, parseQuote, parseList, parseTable]) {
    const found = read(lines, start, depth);
    if (found) return found;
  }
  return null;
}

/**
 * Index of the first line from `start` on that fails the predicate.
 * @param {string[]} lines
 * @param {number} start
 * @param {(line: string) => boolean} predicate
 */
function skipWhile(lines, start, predicate) {
  let end = start;
  while (end < lines.length && predicate(lines[end] ?? '')) end += 1;
  return end;
}

/** @type {BlockReader} */
function parseCodeBlock(lines, start) {
  const first = lines[start] ?? '';
  const fence = /^\s*(`+|~+)/.exec(first)?.[1] ?? '';
  if (fence.length < 3 || first.includes('`', first.indexOf(fence) + fence.length)) return null;
  const end = skipWhile(lines, start + 1, (line) => !line.trimStart().startsWith(fence));
  return [element('pre', [lines.slice(start + 1, end).join('\n')]), end + 1];
}

/** Parses a heading or a horizontal rule. Headings become bold paragraphs, to stay out of the page's outline. @type {BlockReader} */
function parseHeadingOrRule(lines, start) {
  const heading = HEADING.exec(lines[start] ?? '')?.[1];
  if (heading) return [element('p', [element('b', parseInline(heading))], { class: 'heading' }), start + 1];
  return RULE.test(lines[start] ?? '') ? [element('hr', []), start + 1] : null;
}

/** @type {BlockReader} */
function parseQuote(lines, start, depth) {
  const end = skipWhile(lines, start, (line) => QUOTE.test(line));
  const quoted = lines.slice(start, end).map((line) => line.replace(QUOTE, ''));
  return end > start ? [element('blockquote', parseBlocks(quoted, depth + 1)), end] : null;
}

/** List items keep their original numbers. @type {BlockReader} */
function parseList(lines, start, depth) {
  const isNumbered = (/** @type {RegExpExecArray} */ item) => /\d/.test(item[0]);
  const first = ITEM.exec(lines[start] ?? '');
  if (!first) return null;
  const items = [];
  let end = start;
  for (let item = /** @type {typeof first | null} */ (first); item && isNumbered(item) === isNumbered(first);) {
    const [{ length: width }, { length: indent } = ''] = item;
    const next = skipWhile(lines, end + 1, (line) => line.trim() === '' || line.search(/\S/) > indent + 1);
    const itemLines = lines.slice(end, next).map((line, index) => line.slice(index === 0 ? width : Math.min(width, line.search(/\S|$/))));
    items.push(element('li', parseBlocks(itemLines, depth + 1), isNumbered(item) ? { value: parseInt(item[0], 10) } : undefined));
    end = next;
    item = ITEM.exec(lines[end] ?? '');
  }
  return [element(isNumbered(first) ? 'ol' : 'ul', items), end];
}

/** @param {string} line */
const splitCells = (line) =>
  line
    .trim()
    .replace(/^\||(?<!\\)\|$/g, '')
    .split(/(?<!\\)\|/)
    .map((cell) => cell.trim());

/** @type {BlockReader} */
function parseTable(lines, start) {
  const [head = '', separator = ''] = lines.slice(start, start + 2);
  if (!head.includes('|') || !separator.includes('|') || splitCells(head).length > MAX_COLUMNS) return null;
  if (!splitCells(separator).every((cell) => /^:?-+:?$/.test(cell))) return null;
  const end = skipWhile(lines, start + 2, (line) => line.includes('|'));
  const row = (/** @type {string} */ line, /** @type {'th' | 'td'} */ tag) =>
    element(
      'tr',
      splitCells(line).map((cell) => element(tag, parseInline(cell))),
    );
  return [element('table', [row(head, 'th'), ...lines.slice(start + 2, end).map((line) => row(line, 'td'))]), end];
}

/** @param {string} text @returns {MarkdownNode[]} */
function parseInline(text) {
  const found = [];
  let position = 0;
  for (const match of text.matchAll(INLINE)) {
    found.push(text.slice(position, match.index), ...inlineNodes(match));
    position = match.index + match[0].length;
  }
  found.push(text.slice(position));
  return found.filter((part) => part !== '');
}

/** @param {RegExpExecArray} match @returns {MarkdownNode[]} */
function inlineNodes({ 0: whole, groups = {} }) {
  const { escaped, long, code, both, bold, slanted, lined, struck, picture, label, to = '' } = groups;
  if (escaped) return [escaped];
  if (long ?? code) return [element('code', [long ?? code ?? ''])];
  if (both) return [element('b', [element('em', parseInline(both))])];
  if (bold) return [element('b', parseInline(bold))];
  if (slanted ?? lined) return [element('em', parseInline(slanted ?? lined ?? ''))];
  if (struck) return [element('s', parseInline(struck))];
  if (!URL.canParse(to)) return [whole];
  const props = { href: to, target: '_blank', rel: 'noreferrer' };
  return [element('a', [...(picture ? ['Image: '] : []), ...parseInline(label ?? ''), ` (${new URL(to).host})`], props)];
}
