// A text of a conversation: prose as Markdown, JSON laid out. A long one shows its beginning until somebody wants all of it.

import { json } from '../shared/api.js';
import { fill, make } from '../shared/dom.js';
import { bytes } from '../shared/format.js';
import { button } from '../shared/notice.js';
import { say } from '../shared/say.js';
import { inOneLine, laidOut, laidOutBeginning } from '../trace/laid_out.js';
import { markdown } from './markdown.js';

/** @typedef {import('./types.js').Excerpt} Excerpt */
/** @typedef {import('./types.js').Prose} Prose */

/** How many lines are shown at first, and what is done with a text that is no JSON. What tools take and give may be code: it stays as it is. */
export const FORMS = { message: { lines: 18, isMarkdown: true }, data: { lines: 8, isMarkdown: false } };
/** Letters in a line, about. */
const WIDE = 110;
/** Longer texts are shown as they are. */
const LONGEST_MARKDOWN = 100_000;

/** Whether nothing is lost in one line of so many letters. @param {Excerpt} excerpt @param {number} letters */
export const fitsLine = ({ text, whole }, letters) => !whole && text.length <= letters && !/\\n/.test(text);

/** @param {Excerpt} excerpt @param {typeof FORMS.data} form @param {AbortSignal} signal */
export function said(excerpt, { lines, isMarkdown }, signal) {
  let { text, whole } = excerpt;
  const body = make('div', { class: 'prose', dir: 'auto' }, drawn(text, whole !== undefined, isMarkdown));
  const needed = () =>
    (body.querySelector('.data')?.textContent ?? text).split('\n').reduce((sum, line) => sum + 1 + Math.floor(line.length / WIDE), 0);
  const isLong = needed() > lines * 1.7;
  if (!isLong && !whole) return body;

  let isOpen = false;
  const more = button('', () => void toggle(), 'act small all-of-it');
  const draw = () => {
    body.classList.toggle('shortened', isLong && !isOpen);
    more.setAttribute('aria-expanded', String(isOpen));
    more.textContent = isOpen ? 'Show less' : `Show all${whole ? `, ${bytes(whole.bytes)}` : ''}`;
    more.hidden = isOpen && !isLong;
  };
  const toggle = async () => {
    try {
      if (whole) {
        const asked = { trace_id: whole.traceId, span_id: whole.spanId, hash: whole.hash };
        text = (await json('ui/message', asked, { signal })).value.text;
        whole = undefined;
        fill(body, drawn(text, false, isMarkdown));
      }
      isOpen = !isOpen;
      draw();
      if (!isOpen) more.scrollIntoView({ block: 'nearest' });
    } catch (error) {
      if (!signal.aborted) say(error instanceof Error ? error.message : String(error));
    }
  };
  body.style.setProperty('--lines', String(lines));
  draw();
  return make('div', {}, body, more);
}

/** @param {string} text @param {boolean} isCut @param {boolean} isMarkdown */
function drawn(text, isCut, isMarkdown) {
  const end = isCut ? '…' : '';
  const data = isCut ? laidOutBeginning(text) : laidOut(text);
  if (data !== text || /^\s*(\{\s*["}]|\[\s*["{\]])/.test(text)) {
    const isShort = !isCut && fitsLine({ text }, WIDE);
    return [make('pre', { class: 'data' }, isShort ? inOneLine({ text }) : data + end)];
  }
  return isMarkdown && text.length <= LONGEST_MARKDOWN ? markdown(text + end).map(node) : [make('p', {}, text + end)];
}

/** @param {Prose} prose @returns {Node | string} */
const node = (prose) => (typeof prose === 'string' ? prose : make(prose.tag, prose.props, prose.children.map(node)));
