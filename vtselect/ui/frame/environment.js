// The environment selector. Hidden if there is nothing to choose.

import { getParam, onUrlChange, setParams } from '../shared/address.js';
import { fetchJson } from '../shared/api.js';
import { icon, make, setChildren } from '../shared/dom.js';
import { ENVIRONMENT_FIELD, OLD_ENVIRONMENT_FIELD, pageHasEnvironment } from '../shared/environment.js';
import { quote } from '../shared/logsql.js';
import { popup, popupItem } from '../shared/popup.js';
import { currentRange, rangeParams } from '../shared/time.js';

const ALL = 'All environments';

/** A short time range would omit an environment that is idle or down. */
const MIN_LISTED_PERIOD = 86_400_000_000_000n;

/** @param {AbortSignal} signal */
export function environmentButton(signal) {
  // The top bar reloads the page when this changes.
  const selected = getParam('env');
  /** '' stands for the spans without an environment. */
  const names = new Set(selected ? [selected] : []);
  const button = make('button', { type: 'button', class: 'quiet scope', title: 'Environment' });
  const draw = () => {
    button.hidden = !selected && names.size < 2;
    setChildren(
      button,
      make('span', { class: 'cut' }, selected || ALL),
      selected && !pageHasEnvironment() && make('span', { class: 'second' }, '(not applied to this page)'),
      icon('down'),
    );
  };
  let listedRange = '';
  const update = async () => {
    draw();
    const range = JSON.stringify(['from', 'to', 'range'].map(getParam));
    if (range === listedRange) return;
    listedRange = range;
    try {
      for (const name of await fetchEnvironments()) names.add(name);
      draw();
    } catch {
      // The page reports a failing server itself. The next navigation retries.
      listedRange = '';
    }
  };
  void update();
  onUrlChange(() => void update(), signal);
  return popup(button, (close) => choices(names, selected, close), 'Environment');
}

/** @param {Set<string>} names @param {string} selected @param {() => void} close */
function choices(names, selected, close) {
  /** @param {string} name */
  const select = (name) => {
    close();
    setParams({ env: name });
  };
  const sorted = [...names].filter(Boolean).sort((a, b) => a.localeCompare(b, undefined, { numeric: true }));
  return ['', ...sorted].map((name) => popupItem(name || ALL, () => select(name), { on: name === selected }));
}

/** Rollups have both attributes, so this reads few spans. */
async function fetchEnvironments() {
  const { from, to } = currentRange();
  const range = { from: to - from < MIN_LISTED_PERIOD ? to - MIN_LISTED_PERIOD : from, to };
  const query = `* | stats by (${quote(ENVIRONMENT_FIELD)}, ${quote(OLD_ENVIRONMENT_FIELD)}) count() spans`;
  const params = { query, ...rangeParams(range), allow_partial_response: 1 };
  const { value } = await fetchJson('logsql/stats_query', params, { background: true, allEnvironments: true });
  /** @type {{ metric: Record<string, string> }[]} */
  const groups = value.data.result;
  return groups.map(({ metric }) => metric[ENVIRONMENT_FIELD] || metric[OLD_ENVIRONMENT_FIELD] || '');
}
