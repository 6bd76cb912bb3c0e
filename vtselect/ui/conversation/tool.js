// Renders a tool call: its arguments, child spans and result.

import { colorIndex } from '../shared/color.js';
import { icon, make } from '../shared/dom.js';
import { pluralize, duration } from '../shared/format.js';
import { oneLineJson } from '../trace/pretty_json.js';
import { MESSAGE_FORMATS, fitsLine, messageBody } from './message_body.js';

/** @typedef {import('./types.js').ToolCall} ToolCall */
/** @typedef {import('./types.js').ChildSpan} ChildSpan */
/** @typedef {import('./types.js').RenderContext} RenderContext */
/** @typedef {import('../shared/dom.js').Child} Child */

/** Arguments of up to this many characters are shown next to the name. */
const MAX_INLINE_ARGUMENT_CHARS = 80;

/** @param {string} reason Empty if the span gives no reason */
export const failureLine = (reason) => make('p', { class: 'failed why' }, icon('fail'), reason || 'Failed');

/** @param {ToolCall} tool @param {HTMLElement | null} nested Agent and model messages nested in the call @param {RenderContext} context */
export function toolCall(tool, nested, context) {
  const { href, signal } = context;
  const name = tool.name || 'a tool';
  const inlineArguments = tool.arguments && fitsLine(tool.arguments, MAX_INLINE_ARGUMENT_CHARS) ? oneLineJson(tool.arguments) : null;
  /** @param {string} title @param {import('./types.js').Excerpt | null} text */
  const dataSection = (title, text) =>
    text && section(title, text.text.trim() ? messageBody(text, MESSAGE_FORMATS.data, signal) : note('empty'));
  return make(
    'div',
    { class: `tool${tool.failure === null ? '' : ' broken'}` },
    make(
      'p',
      { class: 'tool-head' },
      tool.duration === null ? make('b', {}, name) : make('a', { href: href(tool.span), 'data-span': tool.span }, make('b', {}, name)),
      ' ',
      inlineArguments && make('code', {}, inlineArguments),
      ' ',
      tool.duration !== null && make('span', { class: 'second small push' }, duration(tool.duration)),
    ),
    inlineArguments === null && dataSection('Arguments', tool.arguments),
    tool.failure !== null && section('Failed', [failureLine(tool.failure), tool.cause && causeLink(tool.cause, context)]),
    tool.spans.length > 0 && section('Child spans', childSpanRows(tool, context)),
    nested,
    tool.resultIsAnswer && section('Result', note('the response above')),
    tool.result?.text !== tool.failure && dataSection('Result', tool.result),
    dataSection('To model', tool.told),
  );
}

/** @param {string} title @param {Child | Child[]} content */
const section = (title, content) =>
  make('div', { class: 'tool-part' }, make('span', { class: 'key' }, title), make('div', { class: 'tool-value' }, content));

/** @param {string} text */
const note = (text) => make('p', { class: 'second' }, text);

/** @param {ChildSpan} span @param {RenderContext} setting */
const causeLink = ({ span, service, name }, { href }) =>
  make(
    'a',
    { class: 'act cause', href: href(span), 'data-span': span },
    'Originated in ',
    make('bdi', {}, service),
    ' ',
    make('b', {}, name),
  );

/** @param {ToolCall} tool @param {RenderContext} setting */
function childSpanRows(tool, { href }) {
  const line = (/** @type {ChildSpan} */ child) =>
    make(
      'a',
      { class: `behind s${colorIndex(child.service)}`, href: href(child.span), 'data-span': child.span, style: { '--depth': child.depth } },
      make('span', { class: 'cut' }, make('span', { class: 'mark' }), make('span', { class: 'second' }, child.service), ' ', child.name),
      ' ',
      make('span', { class: `cut small remark ${child.failed ? 'failed' : 'second'}` }, child.failed && icon('fail'), remarkText(child)),
      ' ',
      make('span', { class: 'second small' }, duration(child.duration)),
    );
  return [
    ...tool.spans.map(line),
    tool.moreSpans > 0 && make('a', { class: 'act small behind', href: href(tool.span, true) }, pluralize(tool.moreSpans, 'more span')),
  ];
}

/** @param {ChildSpan} span */
const remarkText = ({ failed, remark: remarkText }) => (failed ? ['failed', remarkText].filter(Boolean).join(': ') : remarkText);
