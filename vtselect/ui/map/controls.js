// What the map is narrowed and arranged by. All of it is in the address.

import { change, get } from '../shared/address.js';
import { icon, make } from '../shared/dom.js';
import { button } from '../shared/notice.js';

/** @param {'callers' | 'callees'} side */
export const steps = (side) => Math.min(3, Math.max(1, Number(get(side)) || (side === 'callees' ? 2 : 1)));

/** A phone has no room for the map: it is shown where somebody asks for it. */
export const asTable = () => (get('view') ? get('view') === 'table' : window.innerWidth <= 760);

/** @param {'service' | 'open'} parameter @param {string} name @param {string} removal What its button is called */
export const chipOf = (parameter, name, removal) =>
  get(parameter) &&
  make(
    'span',
    { class: 'chip' },
    make('span', {}, make('span', { class: 'second' }, name), make('b', { class: 'cut' }, get(parameter))),
    make('button', { type: 'button', class: 'second', 'aria-label': removal, onclick: () => change({ [parameter]: null }) }, icon('close')),
  );

/** @param {string} text @param {boolean} isOn @param {import('../shared/address.js').Changes} changes @param {string} [kind] */
const pressed = (text, isOn, changes, kind = 'step') =>
  make('button', { type: 'button', class: kind, 'aria-pressed': String(isOn), onclick: () => change(changes) }, text);

/** @param {string} title @param {string} label @param {HTMLElement[]} buttons */
const choices = (title, label, buttons) =>
  make('span', { class: 'row', role: 'group', 'aria-label': label }, make('span', { class: 'second' }, title), buttons);

/** @param {'callers' | 'callees'} side @param {string} title */
const stepsOf = (side, title) =>
  choices(
    title,
    `Depth of ${side}`,
    [1, 2, 3].map((step) => pressed(String(step), steps(side) === step, { [side]: String(step) })),
  );

const GROUPS = /** @type {const} */ ([
  ['none', 'none'],
  ['name', 'by name'],
  ['namespace', 'by namespace'],
]);

/** @param {string} grouping The one that holds, also where the address names none */
export function controls(grouping) {
  const [isTable, isNarrowed] = [asTable(), get('only') === 'trouble'];
  const groups = GROUPS.map(([group, text]) => pressed(text, grouping === group, { group, open: null }));
  return [
    pressed('Only slow and failing', isNarrowed, { only: isNarrowed ? null : 'trouble' }, 'button'),
    !isTable && choices('Groups', 'Groups', groups),
    chipOf('open', 'group', 'Show all groups'),
    ...(get('service') ? [stepsOf('callers', 'Callers'), stepsOf('callees', 'Callees')] : []),
    make('span', { class: 'push' }),
    button(isTable ? 'Map view' : 'Table view', () => change({ view: isTable ? 'map' : 'table' }), 'quiet act'),
  ];
}
