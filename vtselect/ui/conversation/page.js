// The conversation page: its traces in order as one transcript, each with its cost and failure status.

import { setParams, getParam, pageUrl, onUrlChange } from '../shared/address.js';
import { fetchJson } from '../shared/api.js';
import { colorIndex } from '../shared/color.js';
import { setChildren, icon, make } from '../shared/dom.js';
import { count, pluralize, duration } from '../shared/format.js';
import { button, notice, unreadableNotice } from '../shared/notice.js';
import { AsyncPanel } from '../shared/panel.js';
import { announce } from '../shared/toast.js';
import { onTimeZoneChange } from '../shared/settings.js';
import { formatDateTime, formatZone } from '../shared/time.js';
import { entriesByTurn, entryList, omittedEntriesNote, missingContentNote } from './transcript.js';
import { formatUsage, joinWithDots, usageTotals } from './usage.js';

/** @typedef {import('./types.js').Transcript} Transcript */
/** @typedef {import('./types.js').Turn} Turn */
/** @typedef {import('./transcript.js').NestedEntry} NestedEntry */

/** @param {HTMLElement} root @param {import('../shared/types.js').PageContext} page */
export function open(root, { signal }) {
  const panel = new AsyncPanel(make('div', { class: 'conversation-page' }), signal);
  setChildren(root, panel.element);
  let shownKey = '';
  const goToTurn = () => document.getElementById(`turn-${getParam('turn')}`)?.scrollIntoView();
  const show = () => {
    const [id, until] = [getParam('id'), getParam('until')];
    const key = JSON.stringify([id, until, getParam('tenant')]);
    if (key === shownKey) return goToTurn();
    shownKey = key;
    document.title = `Conversation ${id} · vt`;
    // The previous turns must not stay under this address, even if the request fails.
    panel.clear();
    if (!id) {
      return setChildren(
        panel.body,
        notice('No conversation selected', make('p', {}, 'Open a conversation from a trace whose spans have a conversation ID.')),
      );
    }
    void panel.show(
      async (requestSignal) => {
        const { value, partial } = await fetchJson('ui/conversation', { id, until: until || null }, { signal: requestSignal });
        return /** @type {Transcript} */ ({ ...value, partial, hasMessages: true });
      },
      (transcript, body) => {
        setChildren(
          body,
          transcript.turns.length > 0
            ? conversationView(id, transcript, signal)
            : transcript.partial
              ? unreadableNotice()
              : notFoundNotice(id),
        );
        announce(`Conversation with ${pluralize(transcript.turns.length, 'turn')}`);
        goToTurn();
      },
    );
  };
  show();
  onUrlChange(show, signal);
}

/** @param {string} id */
const notFoundNotice = (id) =>
  notice(
    'Conversation not found',
    make('p', { class: 'server' }, id),
    make(
      'p',
      {},
      'No trace with model, tool or agent spans has this conversation ID. It may still be arriving, or belong to another tenant.',
    ),
  );

/** @param {string} id @param {Transcript} transcript @param {AbortSignal} signal */
function conversationView(id, transcript, signal) {
  const { turns, currency, earlierUntil } = transcript;
  const entries = entriesByTurn(transcript);
  const failed = turns.filter((turn) => turn.failed).length;
  const pager = (earlierUntil || getParam('until')) && [
    make('span', { class: 'second' }, 'This conversation has more turns. The totals cover only the turns shown.'),
    earlierUntil && button('Earlier turns', () => setParams({ until: earlierUntil, turn: null }), 'act'),
    getParam('until') && button('Latest turns', () => setParams({ until: null, turn: null }), 'act'),
  ];
  return [
    make(
      'header',
      { class: 'conversation-head' },
      make('h1', { class: 'cut' }, make('span', { class: 'of' }, 'Conversation '), id),
      make(
        'p',
        {},
        joinWithDots([
          pluralize(turns.length, 'turn'),
          failed > 0 && make('span', { class: 'failed' }, `${count(failed)} failed`),
          usageTotals(transcript),
        ]),
      ),
      pager &&
        make(
          'p',
          { class: 'row' },
          pager.map((item) => item || null),
        ),
    ),
    make(
      'div',
      { class: 'conversation-body' },
      make(
        'nav',
        { class: 'turns', 'aria-label': 'Turns' },
        turns.map((turn, index) => turnLink(turn, index, entries[index] ?? [], currency)),
      ),
      make(
        'div',
        { class: 'transcript' },
        missingContentNote(transcript),
        turns.map((turn, index) => turnSection(turn, index, entries[index] ?? [], { currency, signal })),
      ),
    ),
  ];
}

/**
 * Omits the cost if some calls have no price, because a partial sum would look like the total.
 * @param {Turn} turn
 * @param {string} currency
 */
const turnUsage = ({ usage }, currency) => formatUsage({ ...usage, cost: usage.unpricedCalls > 0 ? null : usage.cost }, currency);

/** @param {Turn} turn */
function failureLabel({ failed, usage }) {
  const text = failed ? 'failed' : usage.failedToolCalls > 0 && `${pluralize(usage.failedToolCalls, 'tool call')} failed`;
  return text && make('span', { class: 'failed' }, icon('fail'), text);
}

/** @param {Turn} turn @param {number} index @param {NestedEntry[]} entries @param {string} currency */
function turnLink(turn, index, entries, currency) {
  const userMessage = entries.findLast((entry) => entry.kind === 'text' && entry.speaker === 'user' && !entry.earlier);
  const preview = userMessage && 'said' in userMessage ? userMessage.said.text.slice(0, 100).replace(/\s+/g, ' ') : turn.name;
  return make(
    'button',
    { type: 'button', class: 'turn-link', onclick: () => setParams({ turn: turn.traceId }, { replace: true }) },
    make('span', { class: 'cut', 'data-begins': preview }, make('span', { class: 'second' }, index + 1)),
    make('span', { class: 'cut second small' }, joinWithDots([failureLabel(turn), turnUsage(turn, currency), duration(turn.duration)])),
  );
}

/** @param {Turn} turn @param {number} index @param {NestedEntry[]} entries @param {{ currency: string, signal: AbortSignal }} options */
function turnSection(turn, index, entries, { currency, signal }) {
  const trace = `trace/${turn.traceId}`;
  const href = (/** @type {string} */ span, subtreeOnly = false) => pageUrl(trace, { span, root: subtreeOnly ? span : null });
  const startLabel = make('span', {});
  const renderStart = () => setChildren(startLabel, `${formatDateTime(BigInt(turn.start))} ${formatZone(BigInt(turn.start))}`);
  renderStart();
  onTimeZoneChange(renderStart, signal);
  return make(
    'section',
    { class: 'turn', id: `turn-${turn.traceId}` },
    make(
      'header',
      {},
      make('h2', {}, `Turn ${index + 1}`),
      make(
        'span',
        { class: 'second small' },
        joinWithDots([startLabel, duration(turn.duration), turnUsage(turn, currency), failureLabel(turn)]),
      ),
      make(
        'a',
        { class: `act small push cut s${colorIndex(turn.service)}`, href: pageUrl(trace), title: 'Open trace' },
        make('span', { class: 'mark' }),
        turn.service,
        ' ',
        turn.name,
      ),
    ),
    entryList(entries, { currency, href, signal }),
    omittedEntriesNote(turn),
  );
}
