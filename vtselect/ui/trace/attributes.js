// The attributes of one level, with actions for each value: copy, search in other traces, show in the rows.

import { getParam, pageUrl } from '../shared/address.js';
import { queryRows } from '../shared/api.js';
import { setChildren, make } from '../shared/dom.js';
import { environmentFilter } from '../shared/environment.js';
import { pluralize } from '../shared/format.js';
import { fieldEquals } from '../shared/logsql.js';
import { button } from '../shared/notice.js';
import { copyText } from '../shared/toast.js';
import { toIso } from '../shared/time.js';
import { prettyJson } from './pretty_json.js';
import { traceLength } from './outline.js';
import { showValueDialog } from './value_dialog.js';

/** @typedef {import('./types.js').Attribute} Attribute */
/** @typedef {import('./types.js').Trace} Trace */
/**
 * @typedef {{ trace: Trace, column: (key: string) => void, ask: boolean, isRequest: boolean }} AttributeContext
 *   `ask`: true if the server can be queried, false for a file
 */

const HOUR = 3_600_000_000_000n;
const MAX_INLINE_CHARS = 48;
const MAX_LINES = 10;
/** Characters per line of the panel. */
const LINE_CHARS = 44;
/** More than the widest panel shows. Without a limit, screen readers would read the whole value as the name of its button. */
const MAX_SHOWN_CHARS = 700;

/**
 * @param {string} title
 * @param {Attribute[]} attributes
 * @param {string} level Prefix of their LogsQL field names
 * @param {AttributeContext} context
 */
export function attributeList(title, attributes, level, context) {
  if (attributes.length === 0) return null;
  return make(
    'section',
    { class: 'attributes' },
    title && make('h3', {}, title),
    attributes.map((attribute) => entry(attribute, level, context)),
  );
}

/** @param {Attribute} attribute @param {string} level @param {AttributeContext} context */
function entry({ key, value, type }, level, context) {
  const long = value.length > MAX_INLINE_CHARS || value.includes('\n');
  const shown = long ? prettyJson(value) : value;
  const isTruncated =
    shown.split('\n', MAX_LINES + 1).reduce((lines, line) => lines + Math.max(1, Math.ceil(line.length / LINE_CHARS)), 0) > MAX_LINES;
  const actions = make('p', { class: 'acts', hidden: true });
  const text = make(
    long ? 'code' : 'span',
    { class: long ? `attribute-value long${isTruncated ? ' shortened' : ''}` : 'attribute-value', title: type === 'text' ? null : type },
    value === '' ? '–' : shown.length > MAX_SHOWN_CHARS ? `${shown.slice(0, MAX_SHOWN_CHARS)}…` : shown,
  );
  const toggle = () => {
    actions.hidden = !actions.hidden;
    pair.setAttribute('aria-expanded', String(!actions.hidden));
    if (!actions.hidden && !actions.hasChildNodes()) setChildren(actions, actionsOf(key, value, type, level, context));
  };
  const pair = make(
    'div',
    {
      class: `attribute-pair${long ? ' tall' : ''}`,
      role: 'button',
      tabindex: '0',
      'aria-expanded': 'false',
      // Do not toggle when the user is selecting text.
      onclick: () => getSelection()?.isCollapsed && toggle(),
      onkeydown: (/** @type {KeyboardEvent} */ event) => {
        if (event.key !== 'Enter' && event.key !== ' ') return;
        event.preventDefault();
        toggle();
      },
    },
    make('span', { class: 'key cut', title: key }, key),
    ' ',
    text,
  );
  const showAllProps = {
    type: 'button',
    class: 'act small',
    'aria-label': `Show all: ${key}`,
    onclick: () => showValueDialog(pair, key, shown, value),
  };
  const more = isTruncated && make('button', showAllProps, 'Show all');
  return make('div', { class: 'attribute', 'data-text': `${key} ${value}` }, pair, more, actions);
}

/** The LogsQL field name of an attribute. @param {string} key @param {string} level */
const fieldOf = (key, level) => (level === 'scope_attr:' && (key === 'name' || key === 'version') ? `scope_${key}` : level + key);

/** @param {string} key @param {string} value @param {string} type @param {string} level @param {AttributeContext} context */
function actionsOf(key, value, type, level, context) {
  const field = fieldOf(key, level);
  const copyButton = button('Copy', () => void copyText(value, 'the value'), 'act');
  // The keys of a map are separate fields, and an empty value cannot be filtered on.
  if (!context.ask || type === 'map' || type === 'empty' || value === '') return [copyButton];
  const filter = fieldEquals(field, value);
  // Explore counts requests by default, so attributes of other spans would not match there.
  const matchesRequests = context.isRequest || level === 'resource_attr:';
  const explore = (/** @type {string} */ q, spanType = matchesRequests ? '' : 'spans') =>
    pageUrl('', { q, of: spanType, ...rangeAround(context.trace) });
  const countButton = button(
    'Count matches',
    async () => {
      countButton.disabled = true;
      try {
        const [from, to] = [context.trace.origin - HOUR, context.trace.origin + BigInt(Math.round(traceLength(context.trace))) + 1n];
        const found = await queryRows(`${filter} | stats count() spans, count_uniq(trace_id) traces`, {
          start: String(from),
          end: String(to),
          // The count links to Explore, and must agree with it.
          extra_filters: environmentFilter() || null,
        });
        const { spans = '0', traces = '0' } = found.rows[0] ?? {};
        // For downsampled partitions the span count is estimated, but the trace count covers only the retained traces.
        const countText = found.estimated
          ? `About ${pluralize(Number(spans), 'span')}`
          : `${pluralize(Number(spans), 'span')} in ${pluralize(Number(traces), 'trace')}`;
        countButton.replaceWith(make('a', { class: 'act', href: explore(filter, 'spans') }, `${countText} in the preceding hour`));
      } catch (error) {
        countButton.disabled = false;
        countButton.textContent = error instanceof Error ? error.message : String(error);
      }
    },
    'act',
  );
  return [
    copyButton,
    make('a', { class: 'act', href: explore(filter) }, 'Include'),
    make('a', { class: 'act', href: explore(`!${filter}`) }, 'Exclude'),
    /^(event|link):/.test(level) ? null : button('Show in rows', () => context.column(field), 'act'),
    countButton,
  ];
}

/** The time range for a link to Explore: the one in the URL, or else an hour around the trace. @param {Trace} trace */
function rangeAround(trace) {
  if (getParam('from') || getParam('range')) return {};
  return { from: toIso(trace.origin - HOUR / 2n), to: toIso(trace.origin + HOUR / 2n) };
}
