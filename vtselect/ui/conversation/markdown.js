// Reads the Markdown that models write. What it gives can do nothing: HTML stays text, pictures are not loaded, and a link is one to the
// web and says where it leads. No pattern looks beyond the next sign of its own kind, so that no text takes long.

/** @typedef {import('./types.js').Prose} Prose */
/** @typedef {import('./types.js').ProseElement} ProseElement */
/** @typedef {(lines: string[], at: number, depth: number) => [ProseElement, number] | null} BlockReader Also gives the line after it */

/** Lists and quotes within more than these stay text. */
const DEEPEST = 6;
const MOST_COLUMNS = 30;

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

/** @param {ProseElement['tag']} tag @param {Prose[]} children @param {ProseElement['props']} [props] @returns {ProseElement} */
const element = (tag, children, props) => (props ? { tag, children, props } : { tag, children });

/** @param {string} text @returns {Prose[]} */
export const markdown = (text) => blocks(text.split(/\r?\n/), 0);

/** @param {string[]} lines @param {number} depth @returns {Prose[]} */
function blocks(lines, depth) {
  const found = [];
  /** @type {string[]} */
  let paragraph = [];
  const endParagraph = () => {
    if (paragraph.length > 0) found.push(element('p', inline(paragraph.join('\n'))));
    paragraph = [];
  };
  for (let at = 0; at < lines.length;) {
    const block = depth < DEEPEST ? blockAt(lines, at, depth) : null;
    const line = lines[at] ?? '';
    if (block || line.trim() === '') endParagraph();
    else paragraph.push(line);
    if (block) found.push(block[0]);
    at = block?.[1] ?? at + 1;
  }
  endParagraph();
  return found;
}

/** @type {BlockReader} */
function blockAt(lines, at, depth) {
  for (const read of [code, single, quote, list, table]) {
    const found = read(lines, at, depth);
    if (found) return found;
  }
  return null;
}

/** The first line from `at` on that does not pass. @param {string[]} lines @param {number} at @param {(line: string) => boolean} passes */
function after(lines, at, passes) {
  let end = at;
  while (end < lines.length && passes(lines[end] ?? '')) end += 1;
  return end;
}

/** @type {BlockReader} */
function code(lines, at) {
  const first = lines[at] ?? '';
  const fence = /^\s*(`+|~+)/.exec(first)?.[1] ?? '';
  if (fence.length < 3 || first.includes('`', first.indexOf(fence) + fence.length)) return null;
  const end = after(lines, at + 1, (line) => !line.trimStart().startsWith(fence));
  return [element('pre', [lines.slice(at + 1, end).join('\n')]), end + 1];
}

/** Headings are no headings of the page. @type {BlockReader} */
function single(lines, at) {
  const heading = HEADING.exec(lines[at] ?? '')?.[1];
  if (heading) return [element('p', [element('b', inline(heading))], { class: 'heading' }), at + 1];
  return RULE.test(lines[at] ?? '') ? [element('hr', []), at + 1] : null;
}

/** @type {BlockReader} */
function quote(lines, at, depth) {
  const end = after(lines, at, (line) => QUOTE.test(line));
  const quoted = lines.slice(at, end).map((line) => line.replace(QUOTE, ''));
  return end > at ? [element('blockquote', blocks(quoted, depth + 1)), end] : null;
}

/** Items keep the numbers that they were given. @type {BlockReader} */
function list(lines, at, depth) {
  const isNumbered = (/** @type {RegExpExecArray} */ item) => /\d/.test(item[0]);
  const first = ITEM.exec(lines[at] ?? '');
  if (!first) return null;
  const items = [];
  let end = at;
  for (let item = /** @type {typeof first | null} */ (first); item && isNumbered(item) === isNumbered(first);) {
    const [{ length: width }, { length: indent } = ''] = item;
    const next = after(lines, end + 1, (line) => line.trim() === '' || line.search(/\S/) > indent + 1);
    const own = lines.slice(end, next).map((line, place) => line.slice(place === 0 ? width : Math.min(width, line.search(/\S|$/))));
    items.push(element('li', blocks(own, depth + 1), isNumbered(item) ? { value: parseInt(item[0], 10) } : undefined));
    end = next;
    item = ITEM.exec(lines[end] ?? '');
  }
  return [element(isNumbered(first) ? 'ol' : 'ul', items), end];
}

/** @param {string} line */
const cells = (line) =>
  line
    .trim()
    .replace(/^\||(?<!\\)\|$/g, '')
    .split(/(?<!\\)\|/)
    .map((cell) => cell.trim());

/** @type {BlockReader} */
function table(lines, at) {
  const [head = '', below = ''] = lines.slice(at, at + 2);
  if (!head.includes('|') || !below.includes('|') || cells(head).length > MOST_COLUMNS) return null;
  if (!cells(below).every((cell) => /^:?-+:?$/.test(cell))) return null;
  const end = after(lines, at + 2, (line) => line.includes('|'));
  const row = (/** @type {string} */ line, /** @type {'th' | 'td'} */ tag) =>
    element(
      'tr',
      cells(line).map((cell) => element(tag, inline(cell))),
    );
  return [element('table', [row(head, 'th'), ...lines.slice(at + 2, end).map((line) => row(line, 'td'))]), end];
}

/** @param {string} text @returns {Prose[]} */
function inline(text) {
  const found = [];
  let at = 0;
  for (const match of text.matchAll(INLINE)) {
    found.push(text.slice(at, match.index), ...marked(match));
    at = match.index + match[0].length;
  }
  found.push(text.slice(at));
  return found.filter((part) => part !== '');
}

/** @param {RegExpExecArray} match @returns {Prose[]} */
function marked({ 0: whole, groups = {} }) {
  const { escaped, long, code, both, bold, slanted, lined, struck, picture, label, to = '' } = groups;
  if (escaped) return [escaped];
  if (long ?? code) return [element('code', [long ?? code ?? ''])];
  if (both) return [element('b', [element('em', inline(both))])];
  if (bold) return [element('b', inline(bold))];
  if (slanted ?? lined) return [element('em', inline(slanted ?? lined ?? ''))];
  if (struck) return [element('s', inline(struck))];
  if (!URL.canParse(to)) return [whole];
  const props = { href: to, target: '_blank', rel: 'noreferrer' };
  return [element('a', [...(picture ? ['Image: '] : []), ...inline(label ?? ''), ` (${new URL(to).host})`], props)];
}
