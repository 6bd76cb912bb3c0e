// The button with which a page offers to erase what it shows. All else of this folder is loaded when it is pressed.

import { about } from '../shared/about.js';
import { button } from '../shared/notice.js';
import { say } from '../shared/say.js';

/** @typedef {import('./types.js').Subject} Subject */

/** Only those see it who have the right. @param {() => Subject | Promise<Subject>} subject @param {string} kind Its classes */
export function eraseButton(subject, kind) {
  const open = async () => {
    try {
      const [{ showDialog }, shown] = await Promise.all([import('./dialog.js'), subject()]);
      await showDialog(shown);
    } catch (error) {
      say(error instanceof Error ? error.message : String(error));
    }
  };
  const made = button('Erase…', () => void open(), kind);
  made.hidden = true;
  void about().then(({ rights }) => (made.hidden = !rights.includes('erase')));
  return made;
}
