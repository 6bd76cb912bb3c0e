// The page of a trace: reads it, and puts its parts together.

import { change, get, link, watch } from '../shared/address.js';
import { about } from '../shared/about.js';
import { json } from '../shared/api.js';
import { fill, make } from '../shared/dom.js';
import { duration } from '../shared/format.js';
import { fromFile } from '../shared/file.js';
import { button, notLoaded, notice, unreadable } from '../shared/notice.js';
import { Part } from '../shared/part.js';
import { announce } from '../shared/say.js';
import { set, setting } from '../shared/settings.js';
import { causes } from './causes.js';
import { completeness } from './complete.js';
import { details } from './details.js';
import { finder } from './finder.js';
import { head } from './head.js';
import { Linked } from './linked.js';
import { linksOf } from './links.js';
import { Model } from './model.js';
import { modelSums, transcriptReader } from './models.js';
import { Overview } from './overview.js';
import { fileSource, serverSource } from './source.js';
import { fromAddress, toAddress } from './state.js';
import { Timeline } from './timeline.js';
import { onlyButtons, shownAttribute, tabs, viewName } from './tools.js';
import { bindTraceKeys } from './trace_keys.js';
import { View } from './view.js';

/** @typedef {import('../shared/types.js').Page} Page */
/** @typedef {import('./types.js').Source} Source */
/** @typedef {import('./types.js').Trace} Trace */

/** The server takes short ones, too: zeros in front are often left out. */
const TRACE_ID = /^[0-9a-f-]{1,36}$/i;

/** @param {HTMLElement} root @param {Page} page */
export function open(root, page) {
  if (page.rest !== 'file') return openTrace(root, page);
  let life = new AbortController();
  let shown = fromFile();
  const show = () => openTrace(root, { ...page, signal: AbortSignal.any([page.signal, life.signal]) });
  show();
  // Another file may be dropped on this page.
  watch(() => {
    if (fromFile() === shown) return;
    shown = fromFile();
    life.abort();
    life = new AbortController();
    show();
  }, page.signal);
}

/** @param {HTMLElement} root @param {Page} page */
function openTrace(root, page) {
  const source =
    page.rest === 'file' ? fileSource() : serverSource(page.rest.toLowerCase().replaceAll('-', ''), get('columns') || setting('attribute'));
  if (!source) {
    fill(root, notice('The file is no longer loaded', make('p', {}, 'Files are not stored. Drop it on this page again.')));
    return;
  }
  const element = make('div', { class: 'trace-page' });
  fill(root, element);
  if (page.rest !== 'file' && !TRACE_ID.test(page.rest)) {
    fill(
      element,
      notice('Invalid trace ID', make('p', { class: 'server' }, page.rest), make('p', {}, 'A trace ID has 32 hexadecimal digits.')),
    );
    return;
  }
  const part = new Part(element, page.signal);
  void part.show(
    (signal) => source.outline(signal),
    ({ trace, partial }, body) => {
      if (trace) show(body, trace, partial, source, page.signal);
      else if (partial) fill(body, unreadable());
      else void unknown(body, page.rest, () => openTrace(root, page));
    },
  );
}

/** @param {HTMLElement} body @param {Trace} trace @param {boolean} partial @param {Source} source @param {AbortSignal} signal */
function show(body, trace, partial, source, signal) {
  const view = new View(new Model(trace));
  let own = trace;
  const linked = new Linked(
    source,
    (laid) => {
      view.renew(new Model(linked.join(own)));
      // In this order, as the address may name a span that has just come.
      change({ with: laid.join(',') }, { replace: true });
    },
    signal,
  );
  linked.links = source.fromFile ? Promise.resolve([]) : linksOf(trace, signal).catch(() => []);
  void linked.restore(get('with').split(',').filter(Boolean));
  const how = { fromFile: source.fromFile, file: fromFile()?.name ?? '', signal };
  // Questions are counted: an answer that comes late must not take the place of one to a later question.
  let [asked, shown] = [0, 0];
  const read = async (/** @type {boolean} */ anew = false) => {
    const number = (asked += 1);
    const found = await source.outline(signal).catch(() => null);
    if (found?.trace && number > shown && (anew || found.trace.count !== own.count)) {
      shown = number;
      own = found.trace;
      view.renew(new Model(linked.join(own)));
    }
    return found;
  };
  const find = finder(view, how);
  const state = toAddress(view, find, signal);
  fromAddress(view, find);
  const column = (/** @type {string} */ name) => {
    source.attribute = name;
    set('attribute', name);
    change({ columns: name }, { replace: true });
    void read(true);
  };
  const side = details(view, { source, linked, column, signal });
  const timeline = new Timeline(view, signal);
  const views = tabs(view);
  const again = source.fromFile ? () => {} : transcriptReader(view, signal);
  const showDetails = () => side.shut(false);
  const main = make('div', { class: 'trace-view' });
  fill(
    body,
    head(view, { ...how, linked }),
    modelSums(view, source),
    completeness(view, { ...how, partial, read: () => read() }),
    causes(view, source, signal),
    new Overview(view, signal).element,
    make(
      'div',
      { class: 'line trace-tools' },
      find.element,
      onlyButtons(view),
      shownAttribute(view, source, column),
      make('span', { class: 'push' }),
      views.element,
    ),
    make('div', { class: 'trace-body' }, main, side.element),
  );

  // The others are loaded when somebody wants to see them.
  /** @type {Record<ReturnType<typeof viewName>, () => Promise<HTMLElement>>} */
  const makers = {
    timeline: async () => timeline.element,
    conversation: async () => (await import('./conversation.js')).conversation(view, { ...how, again, showDetails }),
    flame: async () => new (await import('./flame.js')).Flame(view, signal).element,
    operations: async () => (await import('./operations.js')).operations(view, signal),
    events: async () => (await import('./events.js')).events(view, { source, signal }),
  };
  /** @type {Partial<Record<string, Promise<HTMLElement>>>} */
  const made = {};
  // On a phone details would cover the tree. Beside a conversation they wait until a span is chosen.
  const narrow = matchMedia('(max-width: 760px)');
  const placeDetails = () => side.shut(narrow.matches || (viewName() === 'conversation' && view.selected === view.model.root));
  narrow.addEventListener('change', placeDetails, { signal });
  placeDetails();
  view.watch(['selected'], () => viewName() === 'conversation' && !narrow.matches && view.selected !== view.model.root && showDetails());
  let current = viewName();
  const switchTo = async () => {
    const name = viewName();
    views.mark();
    if (name !== current && [name, current].includes('conversation')) placeDetails();
    current = name;
    body.classList.toggle('with-conversation', name === 'conversation');
    const wanted = await (made[name] ??= makers[name]().catch((error) => notLoaded('This view', error)));
    if (viewName() === name && main.firstChild !== wanted) fill(main, wanted);
  };
  if (viewName() === 'timeline') fill(main, timeline.element);
  void switchTo();
  watch(() => {
    void switchTo();
    if (!state.isWriting()) fromAddress(view, find);
  }, signal);

  main.addEventListener('click', () => viewName() !== 'conversation' && showDetails());
  bindTraceKeys(view, {
    find: find.focus,
    page: () => timeline.page,
    showDetails,
    back: () => {
      if (find.text()) find.set('');
      else if (view.only) view.show('');
      else if (view.subtree >= 0) view.alone(-1);
      else if (!view.atHome) view.zoom(0, view.model.home);
      else side.shut(true);
    },
    signal,
  });
  announce(`Trace with ${view.model.spans} spans`);
}

/** @param {HTMLElement} body @param {string} id @param {() => void} again */
async function unknown(body, id, again) {
  const { retention_ns: kept } = await about();
  const reasons = make(
    'p',
    {},
    kept ? `All spans of the last ${duration(kept)} were searched. ` : 'All stored spans were searched. ',
    'The trace may still be arriving, may not have been sampled, or may belong to another tenant.',
  );
  fill(
    body,
    notice(
      'Trace not found',
      make('p', { class: 'server' }, id),
      reasons,
      make('p', { class: 'row' }, button('Try again', again), make('a', { class: 'button', href: link('') }, 'Explore')),
    ),
  );
  // The notice stands without it.
  const thinning = (await json('ui/missing', { trace_id: id }).catch(() => null))?.value.thinning;
  if (thinning) reasons.after(make('p', {}, `Also, ${thinning}.`));
}
