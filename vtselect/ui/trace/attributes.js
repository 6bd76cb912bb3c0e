// Attributes of one level, and what can be done with a value: copied, looked for elsewhere, shown in the rows.

import { get, link } from '../shared/address.js';
import { rows } from '../shared/api.js';
import { fill, make } from '../shared/dom.js';
import { counted } from '../shared/format.js';
import { is } from '../shared/logsql.js';
import { button } from '../shared/notice.js';
import { copy } from '../shared/say.js';
import { iso } from '../shared/time.js';
import { laidOut } from './laid_out.js';
import { lengthOf } from './outline.js';
import { showWide } from './wide.js';

/** @typedef {import('./types.js').Attribute} Attribute */
/** @typedef {import('./types.js').Trace} Trace */
/** @typedef {{ trace: Trace, column: (key: string) => void, ask: boolean, isRequest: boolean }} Where `ask`: whether there is a server that may know more */

const HOUR = 3_600_000_000_000n;
const LONG = 48;
const LINES = 10;
/** Letters in a line of the panel. */
const WIDE = 44;
/** More than the lines of the widest panel hold. Screen readers would read all of a value as the name of its button. */
const MOST_LETTERS = 700;

/** @param {string} title @param {Attribute[]} attributes @param {string} level The start of their names in LogsQL @param {Where} where */
export function attributeList(title, attributes, level, where) {
  if (attributes.length === 0) return null;
  return make(
    'section',
    { class: 'attributes' },
    title && make('h3', {}, title),
    attributes.map((attribute) => entry(attribute, level, where)),
  );
}

/** @param {Attribute} attribute @param {string} level @param {Where} where */
function entry({ key, value, type }, level, where) {
  const long = value.length > LONG || value.includes('\n');
  const shown = long ? laidOut(value) : value;
  const isCut = shown.split('\n', LINES + 1).reduce((lines, line) => lines + Math.max(1, Math.ceil(line.length / WIDE)), 0) > LINES;
  const actions = make('p', { class: 'acts', hidden: true });
  const text = make(
    long ? 'code' : 'span',
    { class: long ? `attribute-value long${isCut ? ' shortened' : ''}` : 'attribute-value', title: type === 'text' ? null : type },
    value === '' ? '–' : shown.length > MOST_LETTERS ? `${shown.slice(0, MOST_LETTERS)}…` : shown,
  );
  const toggle = () => {
    actions.hidden = !actions.hidden;
    pair.setAttribute('aria-expanded', String(!actions.hidden));
    if (!actions.hidden && !actions.hasChildNodes()) fill(actions, actionsOf(key, value, type, level, where));
  };
  const pair = make(
    'div',
    {
      class: `attribute-pair${long ? ' tall' : ''}`,
      role: 'button',
      tabindex: '0',
      'aria-expanded': 'false',
      // Who selects text with the mouse does not want to open anything.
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
  const wide = { type: 'button', class: 'act small', 'aria-label': `Show all: ${key}`, onclick: () => showWide(pair, key, shown, value) };
  const more = isCut && make('button', wide, 'Show all');
  return make('div', { class: 'attribute', 'data-text': `${key} ${value}` }, pair, more, actions);
}

/** The name that LogsQL has for an attribute. @param {string} key @param {string} level */
const fieldOf = (key, level) => (level === 'scope_attr:' && (key === 'name' || key === 'version') ? `scope_${key}` : level + key);

/** @param {string} key @param {string} value @param {string} type @param {string} level @param {Where} where */
function actionsOf(key, value, type, level, where) {
  const field = fieldOf(key, level);
  const copyIt = button('Copy', () => void copy(value, 'the value'), 'act');
  // The keys of a map are fields of their own, and a value without text has no filter.
  if (!where.ask || type === 'map' || type === 'empty' || value === '') return [copyIt];
  const filter = is(field, value);
  // Explore counts requests, unless it is told otherwise: the attributes of other spans would find nothing there.
  const ofRequests = where.isRequest || level === 'resource_attr:';
  const explore = (/** @type {string} */ q, of = ofRequests ? '' : 'spans') => link('', { q, of, ...around(where.trace) });
  const who = button(
    'Count matches',
    async () => {
      who.disabled = true;
      try {
        const [from, to] = [where.trace.origin - HOUR, where.trace.origin + BigInt(Math.round(lengthOf(where.trace))) + 1n];
        const found = await rows(`${filter} | stats count() spans, count_uniq(trace_id) traces`, { start: String(from), end: String(to) });
        const { spans = '0', traces = '0' } = found.rows[0] ?? {};
        // Of a thinned day the spans are estimated, while the traces are those that were kept.
        const others = found.estimated
          ? `About ${counted(Number(spans), 'span')}`
          : `${counted(Number(spans), 'span')} in ${counted(Number(traces), 'trace')}`;
        who.replaceWith(make('a', { class: 'act', href: explore(filter, 'spans') }, `${others} in the preceding hour`));
      } catch (error) {
        who.disabled = false;
        who.textContent = error instanceof Error ? error.message : String(error);
      }
    },
    'act',
  );
  return [
    copyIt,
    make('a', { class: 'act', href: explore(filter) }, 'Include'),
    make('a', { class: 'act', href: explore(`!${filter}`) }, 'Exclude'),
    level.startsWith('event') ? null : button('Show in rows', () => where.column(field), 'act'),
    who,
  ];
}

/** The time of a link to Explore: what was chosen there, or else around the trace. @param {Trace} trace */
function around(trace) {
  if (get('from') || get('range')) return {};
  return { from: iso(trace.origin - HOUR / 2n), to: iso(trace.origin + HOUR / 2n) };
}
