// The first line: which request this is, how long it took, and where to go from here.

import { eraseButton } from '../erase/offer.js';
import { copyLink } from '../frame/copy_link.js';
import { about } from '../shared/about.js';
import { ask } from '../shared/api.js';
import { calls, get, go, link } from '../shared/address.js';
import { fill, icon, make } from '../shared/dom.js';
import { count, counted, duration } from '../shared/format.js';
import { button } from '../shared/notice.js';
import { popup } from '../shared/popup.js';
import { copy, say } from '../shared/say.js';
import { onClock } from '../shared/settings.js';
import { when, zone } from '../shared/time.js';
import { endOf, nameOf, serviceOf } from './outline.js';
import { linkedTraces } from './links.js';
import { linksOn } from './templates.js';
import { standing } from './usual.js';

/** @typedef {import('./view.js').View} View */

/**
 * @param {View} view @param {{ fromFile: boolean, file: string, linked: import('./linked.js').Linked, signal: AbortSignal }} how
 */
export function head(view, how) {
  const element = make('header', { class: 'trace-head' });
  const stands = make('span', { class: 'stands' });
  const others = make('span', { class: 'row' });
  const linked = linkedTraces(view, how.linked);
  let asked = '';
  const draw = () => {
    const { trace, root: span, failed, spans } = view.model;
    const [service, name] = [serviceOf(trace, span), nameOf(trace, span)];
    document.title = `${name}, ${service} · vt`;
    const services = new Set(trace.service.subarray(0, spans)).size;
    fill(
      element,
      make(
        'h1',
        { class: `cut ${view.model.colour(span)}` },
        make('span', { class: 'mark' }),
        make('span', { class: 'of' }, service),
        ' ',
        name,
      ),
      make('span', { class: 'trace-took' }, make('b', {}, duration(trace.duration[span] ?? 0)), ' ', stands),
      failed > 0 &&
        make(
          'button',
          { type: 'button', class: 'quiet failed', title: 'Next failed span (x)', onclick: () => view.next(view.failedSpans, 1) },
          icon('fail'),
          `${count(failed)} failed`,
        ),
      make(
        'span',
        { class: 'second cut trace-facts' },
        [
          `${when(trace.origin, 3)} ${zone(trace.origin)}`,
          counted(spans, 'span'),
          counted(services, 'service'),
          how.fromFile && `from the file ${how.file}; nothing is stored`,
        ]
          .filter(Boolean)
          .join('  ·  '),
      ),
      make('span', { class: 'push' }),
      others,
      linked,
      how.fromFile ? null : actions(view),
    );
    // What was asked of a root holds until it is another one.
    const key = `${trace.id[span]} ${trace.duration[span]}`;
    if (how.fromFile || asked === key) return;
    asked = key;
    standing(trace, span, how.signal).then(
      (found) => fill(stands, found && `${found.isSlower ? 'slower' : 'faster'} than ${found.than} of similar spans`),
      () => {},
    );
  };
  view.watch(['model'], draw);
  onClock(draw, how.signal);
  about().then(({ links }) => {
    const { trace } = view.model;
    const end = trace.origin + BigInt(Math.round(endOf(trace, view.model.root)));
    const known = {
      trace_id: trace.traceId,
      start: trace.origin,
      end,
      attributes: new Map([['service.name', serviceOf(trace, view.model.root)]]),
    };
    fill(
      others,
      linksOn(links, 'trace', known).map(({ name, href }) => make('a', { class: 'act', href, target: '_blank', rel: 'noreferrer' }, name)),
    );
  });
  return element;
}

/** @param {View} view */
function actions(view) {
  const { traceId } = view.model.trace;
  const compare = make(
    'button',
    { type: 'button', class: 'act', 'aria-label': 'Compare with another trace' },
    'another trace',
    icon('down'),
  );
  const usual = make('a', { class: 'button', href: link('compare', { a: traceId, b: 'usual' }) }, 'Compare with baseline');
  popup(
    compare,
    (close) => [
      make(
        'form',
        {
          class: 'range-form',
          onsubmit: (/** @type {SubmitEvent} */ event) => {
            event.preventDefault();
            const typed = new FormData(/** @type {HTMLFormElement} */ (event.target)).get('other');
            const other = /[0-9a-f]{32}|[0-9a-f]{16}/i.exec(String(typed).replaceAll('-', ''))?.[0];
            if (!other) return say('A trace ID has 32 hexadecimal digits');
            close();
            go(link('compare', { a: traceId, b: other.toLowerCase() }));
          },
        },
        make(
          'span',
          { class: 'field' },
          make('input', { name: 'other', 'aria-label': 'ID of another trace', placeholder: 'ID of another trace' }),
        ),
        make('button', { class: 'button' }, 'Compare'),
      ),
    ],
    'Compare with another trace',
  );
  const copies = [button('Copy link', () => void copyLink(), 'act'), button('Copy ID', () => void copy(traceId, 'the trace ID'), 'act')];
  const erase = eraseButton(() => ({ trace: traceId }), 'act');
  return make('span', { class: 'row trace-actions' }, usual, compare, json(traceId), copies, erase);
}

/** A link cannot name a tenant: then the answer is saved as a file. @param {string} traceId */
function json(traceId) {
  const path = `jaeger/api/traces/${traceId}`;
  if (!get('tenant')) return make('a', { class: 'act', href: `${calls()}${path}`, target: '_blank' }, 'JSON');
  return button(
    'JSON',
    async () => {
      try {
        const href = URL.createObjectURL(await (await ask(path)).blob());
        make('a', { href, download: `${traceId}.json` }).click();
        setTimeout(() => URL.revokeObjectURL(href), 10_000);
      } catch (error) {
        say(error instanceof Error ? error.message : String(error));
      }
    },
    'act',
  );
}
