// The refresh button, and the automatic refresh that the URL parameter `refresh` turns on.

import { getParam, onUrlChange, setParams } from '../shared/address.js';
import { icon, make, setChildren } from '../shared/dom.js';
import { parseDuration } from '../shared/format.js';
import { bindKeys } from '../shared/keys.js';
import { popup, popupItem } from '../shared/popup.js';
import { refresh } from '../shared/refresh.js';
import { hasRange } from './range.js';

const INTERVALS = ['10s', '30s', '1m', '5m'];

/** Work that a refresh would discard: a running query, an open menu, typed text, or traces that are selected for comparison. */
const BUSY_SELECTOR = [
  '[aria-busy="true"]',
  '.scan-status progress:not([hidden])',
  'dialog[open]',
  ':popover-open',
  'input[placeholder]:focus:not(:placeholder-shown)',
  '.traces :checked',
].join(', ');

const currentInterval = () => INTERVALS.find((interval) => interval === getParam('refresh')) ?? '';

/** @param {AbortSignal} signal */
export function refreshButtons(signal) {
  const now = make(
    'button',
    { type: 'button', class: 'quiet', 'aria-label': 'Refresh', title: 'Refresh', onclick: refresh },
    icon('refresh'),
  );
  const menu = make('button', { type: 'button', class: 'quiet', title: 'Automatic refresh' });
  let timer = 0;
  const update = () => {
    const interval = currentInterval();
    menu.setAttribute('aria-label', `Automatic refresh: ${interval || 'off'}`);
    setChildren(menu, interval && make('b', { class: 'act' }, interval), icon('down'));
    clearInterval(timer);
    if (interval && hasRange()) timer = window.setInterval(refreshIfIdle, parseDuration(interval) / 1e6);
  };
  update();
  onUrlChange(update, signal);
  bindKeys('Time range', [{ keys: 'r', description: 'Refresh', run: () => hasRange() && refresh() }], signal);
  return [now, popup(menu, intervalChoices, 'Automatic refresh')];
}

function refreshIfIdle() {
  if (!document.hidden && !document.querySelector(BUSY_SELECTOR)) refresh();
}

/** @param {() => void} close */
function intervalChoices(close) {
  return ['', ...INTERVALS].map((interval) => {
    const choose = () => {
      close();
      setParams({ refresh: interval }, { replace: true });
    };
    return popupItem(interval ? `Every ${interval}` : 'Off', choose, { on: interval === currentInterval() });
  });
}
