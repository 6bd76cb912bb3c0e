// A banner on every page while the tenant's storage quota rejects spans or deletes old data.

import { serverInfo } from '../shared/about.js';
import { pageUrl } from '../shared/address.js';
import { fetchJson } from '../shared/api.js';
import { setChildren, make } from '../shared/dom.js';
import { formatSize } from '../usage/format.js';
import { checkUser } from './user.js';

/** @typedef {import('../shared/types.js').ServerInfo} ServerInfo */

const POLL_MS = 30_000;

/** Inserts the banner after `anchor` whenever it applies. @param {HTMLElement} anchor */
export async function watchQuota(anchor) {
  const banner = make('p', { class: 'note warning quota', role: 'status' });
  let shownText = '';
  const draw = (/** @type {ServerInfo} */ info) => {
    const text = bannerText(info);
    // Screen readers would announce the banner again.
    if (text === shownText) return;
    shownText = text;
    setChildren(banner, text, ' ', make('a', { href: pageUrl('usage', { from: null }) }, 'Show storage usage'));
    if (text) anchor.after(banner);
    else banner.remove();
  };
  const info = await serverInfo();
  if (info.refusal) return;
  draw(info);
  setInterval(async () => {
    if (document.visibilityState !== 'visible') return;
    // After a failure, the banner keeps its last state.
    const response = await fetchJson('ui/about', {}, { background: true }).catch(() => null);
    if (response?.value.user !== info.user) await checkUser();
    if (response) draw(response.value);
  }, POLL_MS);
}

/** @param {ServerInfo} info @returns {string} Empty if the quota has no effect */
function bannerText({ tenant, quota }) {
  if (!quota || quota.state === 'within') return '';
  const cause = `Tenant ${tenant} has used up its storage quota of ${formatSize(quota.max_bytes)}.`;
  return quota.state === 'refusing'
    ? `${cause} New spans are rejected and lost until old data expires or an admin raises the quota.`
    : `${cause} Spans from before ${quota.kept_from} were dropped to make space for new ones.`;
}
