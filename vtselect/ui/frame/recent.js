// The traces and filters that were opened last, for Go to. They stay in the browser for a day, or until somebody signs out.

import { get, path } from '../shared/address.js';

/** @typedef {{ kind: 'trace' | 'filter', id: string, title: string, href: string, tenant: string, at: number }} Opened `id`: of the trace, or the filter */

const KEY = 'vt.opened';
const KEPT_MS = 86_400_000;
const MOST = { trace: 8, filter: 5 };

/** Notes what is opened from now on. A page sets its title once it knows what it shows. @param {AbortSignal} signal */
export function noteOpened(signal) {
  const observer = new MutationObserver(note);
  for (const title of document.querySelectorAll('title')) observer.observe(title, { childList: true, characterData: true, subtree: true });
  signal.addEventListener('abort', () => observer.disconnect());
  note();
}

/** Of this tenant, the newest first, without what is shown now. */
export const opened = () => read().filter((one) => one.tenant === get('tenant') && one.id !== shown()?.id);

export const forget = () => write([]);

/** @returns {Pick<Opened, 'kind' | 'id'> | null} */
function shown() {
  const trace = /^trace\/([\da-f-]+)$/i.exec(path())?.[1];
  if (trace) return { kind: 'trace', id: trace };
  return path() === '' && get('q') ? { kind: 'filter', id: get('q') } : null;
}

function note() {
  const what = shown();
  if (!what) return;
  const now = {
    ...what,
    title: document.title.replace(/ · vt$/, ''),
    href: location.pathname + location.search,
    tenant: get('tenant'),
    at: Date.now(),
  };
  const all = read();
  // A filter is made chip by chip: only the whole one is worth a line.
  const isStep = (/** @type {Opened} */ one) => one === all[0] && now.id.startsWith(`${one.id} `);
  const kept = [now, ...all.filter((one) => one.tenant !== now.tenant || (one.id !== now.id && !isStep(one)))];
  write(kept.filter((one, at) => kept.slice(0, at).filter(({ kind }) => kind === one.kind).length < MOST[one.kind]));
}

/** @returns {Opened[]} */
function read() {
  try {
    return JSON.parse(localStorage.getItem(KEY) ?? '[]').filter((/** @type {Opened} */ one) => Date.now() - one.at < KEPT_MS);
  } catch {
    return [];
  }
}

/** @param {Opened[]} all */
function write(all) {
  try {
    localStorage.setItem(KEY, JSON.stringify(all));
  } catch {
    // The browser stores nothing, and Go to has no such list.
  }
}
