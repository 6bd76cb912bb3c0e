// Renders a message: prose as Markdown, JSON pretty-printed. Long messages are collapsed until the user expands them.

import { fetchJson } from '../shared/api.js';
import { setChildren, make } from '../shared/dom.js';
import { bytes } from '../shared/format.js';
import { button } from '../shared/notice.js';
import { showToast } from '../shared/toast.js';
import { oneLineJson, prettyJson, prettyJsonPrefix } from '../trace/pretty_json.js';
import { parseMarkdown } from './markdown.js';

/** @typedef {import('./types.js').Excerpt} Excerpt */
/** @typedef {import('./types.js').MarkdownNode} MarkdownNode */

/** Lines shown while collapsed, and whether non-JSON text is Markdown. Tool input and output may be code, so it is shown verbatim. */
export const MESSAGE_FORMATS = { message: { lines: 18, isMarkdown: true }, data: { lines: 8, isMarkdown: false } };
/** Approximate number of characters per line. */
const LINE_CHARS = 110;
/** Longer strings are shown as plain text. */
const MAX_MARKDOWN_CHARS = 100_000;

/** True if the text fits on one line of `maxChars` characters without loss. @param {Excerpt} excerpt @param {number} maxChars */
export const fitsLine = ({ text, whole }, maxChars) => !whole && text.length <= maxChars && !/\\n/.test(text);

/** @param {Excerpt} excerpt @param {typeof MESSAGE_FORMATS.data} form @param {AbortSignal} signal */
export function messageBody(excerpt, { lines, isMarkdown }, signal) {
  let { text, whole } = excerpt;
  const body = make('div', { class: 'prose', dir: 'auto' }, renderContent(text, whole !== undefined, isMarkdown));
  const countLines = () =>
    (body.querySelector('.data')?.textContent ?? text).split('\n').reduce((sum, line) => sum + 1 + Math.floor(line.length / LINE_CHARS), 0);
  const isLong = countLines() > lines * 1.7;
  if (!isLong && !whole) return body;

  let isOpen = false;
  const toggleButton = button('', () => void toggle(), 'act small all-of-it');
  const draw = () => {
    body.classList.toggle('shortened', isLong && !isOpen);
    toggleButton.setAttribute('aria-expanded', String(isOpen));
    toggleButton.textContent = isOpen ? 'Show less' : `Show all${whole ? `, ${bytes(whole.bytes)}` : ''}`;
    toggleButton.hidden = isOpen && !isLong;
  };
  const toggle = async () => {
    try {
      if (whole) {
        const params = { trace_id: whole.traceId, span_id: whole.spanId, hash: whole.hash };
        text = (await fetchJson('ui/message', params, { signal })).value.text;
        whole = undefined;
        setChildren(body, renderContent(text, false, isMarkdown));
      }
      isOpen = !isOpen;
      draw();
      if (!isOpen) toggleButton.scrollIntoView({ block: 'nearest' });
    } catch (error) {
      if (!signal.aborted) showToast(error instanceof Error ? error.message : String(error));
    }
  };
  body.style.setProperty('--lines', String(lines));
  draw();
  return make('div', {}, body, toggleButton);
}

/** @param {string} text @param {boolean} isTruncated @param {boolean} isMarkdown */
function renderContent(text, isTruncated, isMarkdown) {
  const ellipsis = isTruncated ? '…' : '';
  const data = isTruncated ? prettyJsonPrefix(text) : prettyJson(text);
  if (data !== text || /^\s*(\{\s*["}]|\[\s*["{\]])/.test(text)) {
    const isShort = !isTruncated && fitsLine({ text }, LINE_CHARS);
    return [make('pre', { class: 'data' }, isShort ? oneLineJson({ text }) : data + ellipsis)];
  }
  return isMarkdown && text.length <= MAX_MARKDOWN_CHARS ? parseMarkdown(text + ellipsis).map(toDom) : [make('p', {}, text + ellipsis)];
}

/** @param {MarkdownNode} prose @returns {Node | string} */
const toDom = (prose) => (typeof prose === 'string' ? prose : make(prose.tag, prose.props, prose.children.map(toDom)));
