// Offers to erase what Explore lists.

import { eraseButton } from '../erase/offer.js';
import { watch } from '../shared/address.js';
import { make } from '../shared/dom.js';
import { all } from '../shared/logsql.js';
import { KINDS, question, selected } from './question.js';

/** @param {AbortSignal} signal */
export function erasing(signal) {
  const subject = async () => {
    const asked = question();
    const kind = KINDS[asked.of];
    return { filter: all(asked.typed, await selected(asked), asked.only), among: kind.filter ? kind : null, range: asked.range };
  };
  const element = make('span', { class: 'row', style: { height: '28px' } }, eraseButton(subject, 'quiet second'));
  // Nobody means everything. And pipes may leave rows out, which would be erased unseen.
  const show = () => (element.hidden = question().typed === '*' || Boolean(question().pipes));
  show();
  watch(show, signal);
  return element;
}
