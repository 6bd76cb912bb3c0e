// The selector for the members of a federation. Hidden if there is nothing to choose.

import { encodeList, selectedMembers, setParams } from '../shared/address.js';
import { icon, make } from '../shared/dom.js';
import { popup, popupItem } from '../shared/popup.js';
import { multiChoice } from './multi_choice.js';

const ALL = 'All members';

/** @param {string[]} members */
export function membersButton(members) {
  const selected = selectedMembers();
  const isAll = selected.length === 0;
  if (members.length < 2 && isAll) return null;
  const label = make('span', { class: isAll ? 'cut' : 'cut warning' }, isAll ? ALL : `Only ${selected.join(', ')}`);
  const content = (/** @type {() => void} */ close) => {
    const select = (/** @type {string[]} */ names) => {
      close();
      setParams({ members: names.length === members.length ? null : encodeList(names) });
    };
    const current = members.filter((name) => isAll || selected.includes(name));
    const choice = multiChoice(current, select);
    return [popupItem(ALL, () => select(members), { on: isAll }), members.map((name) => choice.item(name, name)), choice.footer];
  };
  return popup(make('button', { type: 'button', class: 'quiet scope', title: 'Members' }, label, icon('down')), content, 'Members');
}
