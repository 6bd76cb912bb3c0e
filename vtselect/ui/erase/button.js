// The button that erases the data shown on a page. The rest of this folder is loaded on click.

import { serverInfo } from '../shared/about.js';
import { selectedTenants } from '../shared/address.js';
import { button } from '../shared/notice.js';
import { showToast } from '../shared/toast.js';

/** @typedef {import('./types.js').EraseTarget} EraseTarget */

/**
 * Visible only to users with the erase permission.
 * @param {() => EraseTarget | Promise<EraseTarget>} getTarget
 * @param {string} className CSS classes
 */
export function eraseButton(getTarget, className) {
  const open = async () => {
    if (selectedTenants().length > 1) return showToast('An erasure covers one tenant. Select only one in the top bar.');
    try {
      const [{ showDialog }, target] = await Promise.all([import('./dialog.js'), getTarget()]);
      await showDialog(target);
    } catch (error) {
      showToast(error instanceof Error ? error.message : String(error));
    }
  };
  const element = button('Erase…', () => void open(), className);
  element.hidden = true;
  void serverInfo().then(({ rights }) => (element.hidden = !rights.includes('erase')));
  return element;
}
