// Keeps what is seen of a trace in the address: selection, find, zoom, subtree and what is left out.

import { change, get, listed, several } from '../shared/address.js';
import { readDuration, writeDuration } from '../shared/format.js';

/** @typedef {import('./view.js').View} View */
/** @typedef {{ set: (text: string) => void, text: () => string }} Finder */

/** Browsers refuse an address that changes at every key. */
const REST = 150;
/** As zoom: also the long waits after the request. */
const WHOLE = 'all';
const ONLY = /** @type {const} */ (['matches', 'failed', 'critical']);

/** Brings the view to what the address says. @param {View} view @param {Finder} finder */
export function fromAddress(view, finder) {
  const { trace } = view.model;
  const place = (/** @type {string} */ name) => (get(name) ? trace.id.indexOf(get(name).toLowerCase()) : -1);
  finder.set(get('find') || get('uiFind'));
  const only = ONLY.find((name) => name === get('only')) ?? '';
  if (only !== view.only) view.show(only);
  if (trace.id[place('root')] !== trace.id[view.subtree]) view.alone(place('root'));
  const [from = NaN, to = NaN] = get('zoom').split('..').map(readDuration);
  if (from < to) {
    if (from !== Math.round(view.from) || to !== Math.round(view.to)) view.zoom(from, to);
  } else {
    const end = get('zoom') === WHOLE ? view.model.length : view.model.home;
    if (view.from > 0 || view.to !== end) view.zoom(0, end);
  }
  const span = place('span');
  const wanted = span >= 0 ? span : view.model.root;
  // Both ends of a call may have the same id.
  if (trace.id[wanted] !== trace.id[view.selected]) view.select(wanted);
  // Who selects a span sees its service, too, unless the address hides that.
  const hidden = several(get('hide'));
  trace.services.forEach((service, code) => {
    if (hidden.includes(service) !== Boolean(view.hidden[code])) view.hide(code);
  });
}

/** Writes the view to the address, once it rests. @param {View} view @param {Finder} finder @param {AbortSignal} signal */
export function toAddress(view, finder, signal) {
  let waiting = 0;
  let isFirst = true;
  const write = () => {
    waiting = 0;
    const { trace, root } = view.model;
    const id = (/** @type {number} */ span) => trace.id[span] ?? null;
    const now = {
      span: view.selected === root ? null : id(view.selected),
      find: finder.text(),
      uiFind: null,
      only: view.only,
      root: id(view.subtree),
      zoom: view.atHome ? null : view.zoomed ? `${writeDuration(view.from)}..${writeDuration(view.to)}` : WHOLE,
      hide: listed(trace.services.filter((_, code) => view.hidden[code])),
    };
    // Who changes the address to what it is, asks for everything again.
    if (Object.entries(now).some(([name, value]) => get(name) !== (value ?? ''))) change(now, { replace: true });
  };
  view.watch(['selected', 'matches', 'rows', 'zoom'], () => {
    if (isFirst) return;
    clearTimeout(waiting);
    waiting = window.setTimeout(write, REST);
  });
  isFirst = false;
  signal.addEventListener('abort', () => clearTimeout(waiting));
  return { isWriting: () => waiting !== 0 };
}
