// Controls that filter and arrange the map. Their state is stored in the URL.

import { setParams, getParam } from '../shared/address.js';
import { icon, make } from '../shared/dom.js';
import { button } from '../shared/notice.js';

/** @param {'callers' | 'callees'} side */
export const depthOf = (side) => Math.min(3, Math.max(1, Number(getParam(side)) || (side === 'callees' ? 2 : 1)));

/** On a phone the table is the default, because the map does not fit. */
export const isTableView = () => (getParam('view') ? getParam('view') === 'table' : window.innerWidth <= 760);

/** @param {'service' | 'open'} parameter @param {string} name @param {string} removeLabel Label of the remove button */
export const paramChip = (parameter, name, removeLabel) =>
  getParam(parameter) &&
  make(
    'span',
    { class: 'chip' },
    make('span', {}, make('span', { class: 'second' }, name), make('b', { class: 'cut' }, getParam(parameter))),
    make(
      'button',
      { type: 'button', class: 'second', 'aria-label': removeLabel, onclick: () => setParams({ [parameter]: null }) },
      icon('close'),
    ),
  );

/** @param {string} text @param {boolean} isOn @param {import('../shared/address.js').ParamChanges} changes @param {string} [className] */
const toggleButton = (text, isOn, changes, className = 'step') =>
  make('button', { type: 'button', class: className, 'aria-pressed': String(isOn), onclick: () => setParams(changes) }, text);

/** @param {string} title @param {string} label @param {HTMLElement[]} buttons */
const buttonGroup = (title, label, buttons) =>
  make('span', { class: 'row', role: 'group', 'aria-label': label }, make('span', { class: 'second' }, title), buttons);

/** @param {'callers' | 'callees'} side @param {string} title */
const depthButtons = (side, title) =>
  buttonGroup(
    title,
    `Depth of ${side}`,
    [1, 2, 3].map((step) => toggleButton(String(step), depthOf(side) === step, { [side]: String(step) })),
  );

const GROUPS = /** @type {const} */ ([
  ['none', 'none'],
  ['name', 'by name'],
  ['namespace', 'by namespace'],
]);

/** @param {string} grouping The effective grouping, also if the URL names none */
export function mapControls(grouping) {
  const [isTable, isNarrowed] = [isTableView(), getParam('only') === 'trouble'];
  const groups = GROUPS.map(([group, text]) => toggleButton(text, grouping === group, { group, open: null }));
  return [
    toggleButton('Only slow and failing', isNarrowed, { only: isNarrowed ? null : 'trouble' }, 'button'),
    !isTable && buttonGroup('Groups', 'Groups', groups),
    paramChip('open', 'group', 'Show all groups'),
    ...(getParam('service') ? [depthButtons('callers', 'Callers'), depthButtons('callees', 'Callees')] : []),
    make('span', { class: 'push' }),
    button(isTable ? 'Map view' : 'Table view', () => setParams({ view: isTable ? 'map' : 'table' }), 'quiet act'),
  ];
}
