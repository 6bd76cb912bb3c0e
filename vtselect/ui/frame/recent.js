// Recently opened traces and filters, for "Go to". The browser stores them for a day, or until their user leaves.

import { getParam, pagePath } from '../shared/address.js';

/**
 * @typedef {{ kind: 'trace' | 'filter', id: string, title: string, href: string, tenant: string, at: number }} RecentEntry
 *   `id`: the trace ID or the filter
 */

const STORAGE_KEY = 'vt.opened';
const MAX_AGE_MS = 86_400_000;
const MAX_ENTRIES = { trace: 8, filter: 5 };

/** Starts recording opened pages. It watches the title, which a page sets once its content is known. @param {AbortSignal} signal */
export function trackRecent(signal) {
  const observer = new MutationObserver(record);
  for (const title of document.querySelectorAll('title')) observer.observe(title, { childList: true, characterData: true, subtree: true });
  signal.addEventListener('abort', () => observer.disconnect());
  record();
}

/** Entries of this tenant, newest first, without the current page. */
export const recentEntries = () => read().filter((entry) => entry.tenant === getParam('tenant') && entry.id !== currentItem()?.id);

export const clearRecent = () => write([]);

/** @returns {Pick<RecentEntry, 'kind' | 'id'> | null} */
function currentItem() {
  const trace = /^trace\/([\da-f-]+)$/i.exec(pagePath())?.[1];
  if (trace) return { kind: 'trace', id: trace };
  return pagePath() === '' && getParam('q') ? { kind: 'filter', id: getParam('q') } : null;
}

function record() {
  const item = currentItem();
  if (!item) return;
  const latest = {
    ...item,
    title: document.title.replace(/ · vt$/, ''),
    href: location.pathname + location.search + location.hash,
    tenant: getParam('tenant'),
    at: Date.now(),
  };
  const all = read();
  // Filters are built chip by chip, so a longer filter replaces the one that it extends.
  const isPrefix = (/** @type {RecentEntry} */ entry) => entry === all[0] && latest.id.startsWith(`${entry.id} `);
  const kept = [latest, ...all.filter((entry) => entry.tenant !== latest.tenant || (entry.id !== latest.id && !isPrefix(entry)))];
  write(kept.filter((entry, index) => kept.slice(0, index).filter(({ kind }) => kind === entry.kind).length < MAX_ENTRIES[entry.kind]));
}

/** @returns {RecentEntry[]} */
function read() {
  try {
    return JSON.parse(localStorage.getItem(STORAGE_KEY) ?? '[]').filter(
      (/** @type {RecentEntry} */ entry) => Date.now() - entry.at < MAX_AGE_MS,
    );
  } catch {
    return [];
  }
}

/** @param {RecentEntry[]} all */
function write(all) {
  try {
    localStorage.setItem(STORAGE_KEY, JSON.stringify(all));
  } catch {
    // Without storage, "Go to" has no recent list.
  }
}
