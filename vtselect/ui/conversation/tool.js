// A tool call: its arguments, what happened behind it, and its result.

import { place } from '../shared/colour.js';
import { icon, make } from '../shared/dom.js';
import { counted, duration } from '../shared/format.js';
import { inOneLine } from '../trace/laid_out.js';
import { FORMS, fitsLine, said } from './said.js';

/** @typedef {import('./types.js').ToolCall} ToolCall */
/** @typedef {import('./types.js').SpanBehind} SpanBehind */
/** @typedef {import('./types.js').Setting} Setting */
/** @typedef {import('../shared/dom.js').Child} Child */

/** Arguments of up to so many letters stand beside the name. */
const BESIDE_NAME = 80;

/** @param {string} why Empty where the span does not say */
export const failureLine = (why) => make('p', { class: 'failed why' }, icon('fail'), why || 'Failed');

/** @param {ToolCall} tool @param {HTMLElement | null} within What agents and models said during it @param {Setting} setting */
export function toolCall(tool, within, setting) {
  const { href, signal } = setting;
  const name = tool.name || 'a tool';
  const short = tool.arguments && fitsLine(tool.arguments, BESIDE_NAME) ? inOneLine(tool.arguments) : null;
  /** @param {string} title @param {import('./types.js').Excerpt | null} text */
  const data = (title, text) => text && part(title, text.text.trim() ? said(text, FORMS.data, signal) : note('empty'));
  return make(
    'div',
    { class: `tool${tool.failure === null ? '' : ' broken'}` },
    make(
      'p',
      { class: 'tool-head' },
      tool.duration === null ? make('b', {}, name) : make('a', { href: href(tool.span), 'data-span': tool.span }, make('b', {}, name)),
      ' ',
      short && make('code', {}, short),
      ' ',
      tool.duration !== null && make('span', { class: 'second small push' }, duration(tool.duration)),
    ),
    short === null && data('Arguments', tool.arguments),
    tool.failure !== null && part('Failed', [failureLine(tool.failure), tool.cause && cause(tool.cause, setting)]),
    tool.spans.length > 0 && part('Child spans', behind(tool, setting)),
    within,
    tool.resultIsAnswer && part('Result', note('the response above')),
    tool.result?.text !== tool.failure && data('Result', tool.result),
    data('To model', tool.told),
  );
}

/** @param {string} title @param {Child | Child[]} content */
const part = (title, content) =>
  make('div', { class: 'tool-part' }, make('span', { class: 'key' }, title), make('div', { class: 'tool-value' }, content));

/** @param {string} text */
const note = (text) => make('p', { class: 'second' }, text);

/** @param {SpanBehind} span @param {Setting} setting */
const cause = ({ span, service, name }, { href }) =>
  make(
    'a',
    { class: 'act cause', href: href(span), 'data-span': span },
    'Originated in ',
    make('bdi', {}, service),
    ' ',
    make('b', {}, name),
  );

/** @param {ToolCall} tool @param {Setting} setting */
function behind(tool, { href }) {
  const line = (/** @type {SpanBehind} */ one) =>
    make(
      'a',
      { class: `behind s${place(one.service)}`, href: href(one.span), 'data-span': one.span, style: { '--depth': one.depth } },
      make('span', { class: 'cut' }, make('span', { class: 'mark' }), make('span', { class: 'second' }, one.service), ' ', one.name),
      ' ',
      make('span', { class: `cut small remark ${one.failed ? 'failed' : 'second'}` }, one.failed && icon('fail'), remark(one)),
      ' ',
      make('span', { class: 'second small' }, duration(one.duration)),
    );
  return [
    ...tool.spans.map(line),
    tool.moreSpans > 0 && make('a', { class: 'act small behind', href: href(tool.span, true) }, counted(tool.moreSpans, 'more span')),
  ];
}

/** @param {SpanBehind} span */
const remark = ({ failed, remark }) => (failed ? ['failed', remark].filter(Boolean).join(': ') : remark);
