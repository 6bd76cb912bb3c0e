// The page of a conversation: its traces in their order as one transcript, each with what it cost and whether it failed.

import { change, get, link, watch } from '../shared/address.js';
import { json } from '../shared/api.js';
import { place } from '../shared/colour.js';
import { fill, icon, make } from '../shared/dom.js';
import { count, counted, duration } from '../shared/format.js';
import { button, notice } from '../shared/notice.js';
import { Part } from '../shared/part.js';
import { announce } from '../shared/say.js';
import { onClock } from '../shared/settings.js';
import { when, zone } from '../shared/time.js';
import { byTurn, entryList, leftOut, withoutContent } from './transcript.js';
import { brief, dotted, sums } from './usage.js';

/** @typedef {import('./types.js').Transcript} Transcript */
/** @typedef {import('./types.js').Turn} Turn */
/** @typedef {import('./transcript.js').Nested} Nested */

/** @param {HTMLElement} root @param {import('../shared/types.js').Page} page */
export function open(root, { signal }) {
  const part = new Part(make('div', { class: 'conversation-page' }), signal);
  fill(root, part.element);
  let shown = '';
  const goToTurn = () => document.getElementById(`turn-${get('turn')}`)?.scrollIntoView();
  const show = () => {
    const [id, until] = [get('id'), get('until')];
    const asked = JSON.stringify([id, until, get('tenant')]);
    if (asked === shown) return goToTurn();
    shown = asked;
    document.title = `Conversation ${id} · vt`;
    if (!id) {
      part.cancel();
      return fill(
        part.body,
        notice('No conversation selected', make('p', {}, 'Open a conversation from a trace whose spans have a conversation ID.')),
      );
    }
    void part.show(
      async (stop) => {
        const { value, partial } = await json('ui/conversation', { id, until: until || null }, { signal: stop });
        return /** @type {Transcript} */ ({ ...value, partial, hasMessages: true });
      },
      (transcript, body) => {
        fill(body, transcript.turns.length > 0 ? whole(id, transcript, signal) : unknown(id));
        announce(`Conversation with ${counted(transcript.turns.length, 'turn')}`);
        goToTurn();
      },
    );
  };
  show();
  watch(show, signal);
}

/** @param {string} id */
const unknown = (id) =>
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
function whole(id, transcript, signal) {
  const { turns, currency, earlierUntil } = transcript;
  const entries = byTurn(transcript);
  const failed = turns.filter((turn) => turn.failed).length;
  const some = (earlierUntil || get('until')) && [
    make('span', { class: 'second' }, 'This conversation has more turns. The totals cover only the turns shown.'),
    earlierUntil && button('Earlier turns', () => change({ until: earlierUntil, turn: null }), 'act'),
    get('until') && button('Latest turns', () => change({ until: null, turn: null }), 'act'),
  ];
  return [
    make(
      'header',
      { class: 'conversation-head' },
      make('h1', { class: 'cut' }, make('span', { class: 'of' }, 'Conversation '), id),
      make(
        'p',
        {},
        dotted([
          counted(turns.length, 'turn'),
          failed > 0 && make('span', { class: 'failed' }, `${count(failed)} failed`),
          sums(transcript),
        ]),
      ),
      some &&
        make(
          'p',
          { class: 'row' },
          some.map((one) => one || null),
        ),
    ),
    make(
      'div',
      { class: 'conversation-body' },
      make(
        'nav',
        { class: 'turns', 'aria-label': 'Turns' },
        turns.map((turn, at) => inOverview(turn, at, entries[at] ?? [], currency)),
      ),
      make(
        'div',
        { class: 'transcript' },
        withoutContent(transcript),
        turns.map((turn, at) => section(turn, at, entries[at] ?? [], { currency, signal })),
      ),
    ),
  ];
}

/** A cost that lacks some calls would look like the whole. @param {Turn} turn @param {string} currency */
const briefOf = ({ usage }, currency) => brief({ ...usage, cost: usage.unpricedCalls > 0 ? null : usage.cost }, currency);

/** @param {Turn} turn */
function trouble({ failed, usage }) {
  const text = failed ? 'failed' : usage.failedToolCalls > 0 && `${counted(usage.failedToolCalls, 'tool call')} failed`;
  return text && make('span', { class: 'failed' }, icon('fail'), text);
}

/** @param {Turn} turn @param {number} at @param {Nested[]} entries @param {string} currency */
function inOverview(turn, at, entries, currency) {
  const asked = entries.findLast((entry) => entry.kind === 'text' && entry.speaker === 'user' && !entry.earlier);
  const begins = asked && 'said' in asked ? asked.said.text.slice(0, 100).replace(/\s+/g, ' ') : turn.name;
  return make(
    'button',
    { type: 'button', class: 'turn-link', onclick: () => change({ turn: turn.traceId }, { replace: true }) },
    make('span', { class: 'cut', 'data-begins': begins }, make('span', { class: 'second' }, at + 1)),
    make('span', { class: 'cut second small' }, dotted([trouble(turn), briefOf(turn, currency), duration(turn.duration)])),
  );
}

/** @param {Turn} turn @param {number} at @param {Nested[]} entries @param {{ currency: string, signal: AbortSignal }} how */
function section(turn, at, entries, { currency, signal }) {
  const trace = `trace/${turn.traceId}`;
  const href = (/** @type {string} */ span, alone = false) => link(trace, { span, root: alone ? span : null });
  const began = make('span', {});
  const tell = () => fill(began, `${when(BigInt(turn.start))} ${zone(BigInt(turn.start))}`);
  tell();
  onClock(tell, signal);
  return make(
    'section',
    { class: 'turn', id: `turn-${turn.traceId}` },
    make(
      'header',
      {},
      make('h2', {}, `Turn ${at + 1}`),
      make('span', { class: 'second small' }, dotted([began, duration(turn.duration), briefOf(turn, currency), trouble(turn)])),
      make(
        'a',
        { class: `act small push cut s${place(turn.service)}`, href: link(trace), title: 'Open trace' },
        make('span', { class: 'mark' }),
        turn.service,
        ' ',
        turn.name,
      ),
    ),
    entryList(entries, { currency, href, signal }),
    leftOut(turn),
  );
}
