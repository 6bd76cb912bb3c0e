// The button that copies a trace to the archive, and the expiry date of the copy.

import { serverInfo } from '../shared/about.js';
import { selectedTenants } from '../shared/address.js';
import { fetchJson } from '../shared/api.js';
import { make, setChildren } from '../shared/dom.js';
import { pluralize } from '../shared/format.js';
import { button, toSentence } from '../shared/notice.js';
import { showToast } from '../shared/toast.js';

/** @typedef {{ spans: number, expires_on: string | null, archived_members?: string[], uncovered_members?: string[] }} ArchivedTrace */

/** Visible only to users who may archive. @param {string} traceId @param {AbortSignal} signal */
export function archiveControl(traceId, signal) {
  const path = `archive/${traceId}`;
  const hasOneTenant = selectedTenants().length <= 1;
  const state = make('span', { role: 'status' });
  const action = button('Archive', () => void archive(), 'act');
  const element = make('span', { class: 'row', hidden: true }, state, action);

  /** @param {string} text @param {string} [className] */
  const showState = (text, className = 'second') => setChildren(state, make('span', { class: className }, text));
  /** @param {ArchivedTrace} copy */
  const showCopy = ({ spans, expires_on: expiry, archived_members: others, uncovered_members: members }) => {
    const elsewhere = others ? `. Further spans are archived in: ${others.join(', ')}` : '';
    const rest = members ? `. Further spans must be archived in: ${members.join(', ')}` : '';
    showState(`${pluralize(spans, 'span')} archived${expiry ? `, expiring on ${expiry}` : ''}${elsewhere}${rest}`);
    action.textContent = 'Archive again';
    action.title = 'Adds the spans that arrived since';
  };
  const archive = async () => {
    if (!hasOneTenant) return showToast('Archiving covers one tenant. Select only one in the top bar.');
    showState('Archiving…');
    try {
      // Without the signal, so that leaving the page does not interrupt the copy.
      showCopy((await fetchJson(path, {}, { post: true })).value);
    } catch (error) {
      showState(`Archiving failed. ${toSentence(error instanceof Error ? error.message : String(error))}`, 'failed');
    }
  };

  void serverInfo().then(async ({ can_archive: canArchive }) => {
    element.hidden = !canArchive;
    if (!canArchive || !hasOneTenant) return;
    // Most traces are not archived. The request for the trace itself reports an archive that is down.
    const copy = await fetchJson(path, {}, { signal, auxiliary: true }).catch(() => null);
    if (copy && !state.hasChildNodes()) showCopy(copy.value);
  });
  return element;
}
