// The trace page: loads the trace and assembles its components.

import { setParams, getParam, pageUrl, onUrlChange } from '../shared/address.js';
import { serverInfo } from '../shared/about.js';
import { fetchJson } from '../shared/api.js';
import { setChildren, make } from '../shared/dom.js';
import { duration, pluralize } from '../shared/format.js';
import { currentFile } from '../shared/file.js';
import { button, loadFailedNotice, notice, unreadableNotice } from '../shared/notice.js';
import { AsyncPanel } from '../shared/panel.js';
import { announce } from '../shared/toast.js';
import { setSetting, getSetting } from '../shared/settings.js';
import { AnnotationLoader } from './annotation_loader.js';
import { anomalyRow, selectCause } from './causes.js';
import { completenessNotes } from './complete.js';
import { detailsPanel } from './details.js';
import { findField } from './finder.js';
import { traceHeader } from './head.js';
import { LinkedTraces } from './linked.js';
import { fetchLinks } from './links.js';
import { TraceModel } from './model.js';
import { llmTotals, transcriptReader } from './llm_usage.js';
import { TraceMinimap } from './overview.js';
import { fileSource, serverSource } from './source.js';
import { applyUrlToView, syncViewToUrl } from './state.js';
import { Timeline } from './timeline.js';
import { filterButtons, shownAttribute, tabs, viewName } from './tools.js';
import { bindTraceKeys } from './trace_keys.js';
import { TraceView } from './view.js';

/** @typedef {import('../shared/types.js').PageContext} PageContext */
/** @typedef {import('./types.js').TraceSource} TraceSource */
/** @typedef {import('./types.js').Trace} Trace */

/** The server also accepts short IDs, because leading zeros are often omitted. */
const TRACE_ID = /^[0-9a-f-]{1,36}$/i;

/** @param {HTMLElement} root @param {PageContext} page */
export function open(root, page) {
  if (page.rest !== 'file') return openTrace(root, page);
  let lifetime = new AbortController();
  let shown = currentFile();
  const show = () => openTrace(root, { ...page, signal: AbortSignal.any([page.signal, lifetime.signal]) });
  show();
  // Another file may be dropped on this page.
  onUrlChange(() => {
    if (currentFile() === shown) return;
    shown = currentFile();
    lifetime.abort();
    lifetime = new AbortController();
    show();
  }, page.signal);
}

/** @param {HTMLElement} root @param {PageContext} page */
function openTrace(root, page) {
  const source =
    page.rest === 'file'
      ? fileSource()
      : serverSource(page.rest.toLowerCase().replaceAll('-', ''), getParam('columns') || getSetting('attribute'));
  if (!source) {
    setChildren(root, notice('The file is no longer loaded', make('p', {}, 'Files are not stored. Drop it on this page again.')));
    return;
  }
  const element = make('div', { class: 'trace-page' });
  setChildren(root, element);
  if (page.rest !== 'file' && !TRACE_ID.test(page.rest)) {
    setChildren(
      element,
      notice('Invalid trace ID', make('p', { class: 'server' }, page.rest), make('p', {}, 'A trace ID has 32 hexadecimal digits.')),
    );
    return;
  }
  const panel = new AsyncPanel(element, page.signal);
  void panel.show(
    (signal) => source.outline(signal),
    ({ trace, partial, truncation }, body) => {
      if (trace) show(body, trace, { partial, truncation }, source, page.signal);
      else if (partial) setChildren(body, unreadableNotice());
      else void showNotFound(body, page.rest, () => openTrace(root, page));
    },
  );
}

/**
 * @param {HTMLElement} body @param {Trace} trace @param {{ partial: boolean, truncation?: string }} completeness
 * @param {TraceSource} source @param {AbortSignal} signal
 */
function show(body, trace, completeness, source, signal) {
  const view = new TraceView(new TraceModel(trace));
  let mainTrace = trace;
  const linked = new LinkedTraces(
    source,
    (embedded) => {
      view.updateModel(new TraceModel(linked.join(mainTrace)));
      // Update the URL after the model, because it may name a span that has just been added.
      setParams({ with: embedded.join(',') }, { replace: true });
    },
    signal,
  );
  if (!source.fromFile) linked.links = fetchLinks(trace, signal);
  void linked.restore(getParam('with').split(',').filter(Boolean));
  const options = { fromFile: source.fromFile, file: currentFile()?.name ?? '', signal };
  // Requests are numbered, so that a late response cannot overwrite a newer one.
  let [latestRequest, shownRequest] = [0, 0];
  const reload = async (/** @type {boolean} */ force = false) => {
    const requestId = (latestRequest += 1);
    const found = await source.outline(signal).catch(() => null);
    if (found?.trace && requestId > shownRequest && (force || found.trace.count !== mainTrace.count)) {
      shownRequest = requestId;
      mainTrace = found.trace;
      view.updateModel(new TraceModel(linked.join(mainTrace)));
    }
    return found;
  };
  const find = findField(view, { linked, signal });
  const urlSync = syncViewToUrl(view, find, signal);
  applyUrlToView(view, find);
  const setRowAttribute = (/** @type {string} */ name) => {
    source.attribute = name;
    setSetting('attribute', name);
    setParams({ columns: name }, { replace: true });
    void reload(true);
  };
  const sidePanel = detailsPanel(view, { source, linked, column: setRowAttribute, signal });
  const timeline = new Timeline(view, new AnnotationLoader(view, linked, signal), signal);
  const views = tabs(view);
  const reloadTranscript = source.fromFile ? () => {} : transcriptReader(view, signal);
  const showDetails = () => sidePanel.shut(false);
  // A trace that is opened by its ID alone, or with the text of a search, starts at its anomaly, unless the user has begun to navigate.
  let isUntouched = !['span', 'root', 'uiFind', 'only', 'zoom', 'hide'].some(getParam);
  for (const type of ['pointerdown', 'keydown', 'wheel'])
    document.addEventListener(type, () => (isUntouched = false), { signal, once: true, capture: true, passive: true });
  const selectFirstCause = () => {
    // Selecting a consumer would zoom out of the request.
    const cause = view.causes.find(
      ({ reason, usualFailureRate }) => !usualFailureRate && reason !== 'repeated as usual' && reason !== 'waited',
    );
    if (!cause || !isUntouched || viewName() !== 'timeline') return;
    selectCause(view, cause);
    timeline.revealWithContext();
  };
  const main = make('div', { class: 'trace-view' });
  setChildren(
    body,
    traceHeader(view, { ...options, linked }),
    llmTotals(view, source),
    completenessNotes(view, { ...options, ...completeness, read: () => reload() }),
    anomalyRow(view, source, signal, selectFirstCause),
    new TraceMinimap(view, signal).element,
    make(
      'div',
      { class: 'line trace-tools' },
      find.element,
      filterButtons(view),
      shownAttribute(view, source, setRowAttribute),
      make('span', { class: 'push' }),
      views.element,
    ),
    make('div', { class: 'trace-body' }, main, sidePanel.element),
  );

  // The other views are loaded on first use.
  /** @type {Record<ReturnType<typeof viewName>, () => Promise<HTMLElement>>} */
  const viewFactories = {
    timeline: async () => timeline.element,
    conversation: async () => (await import('./conversation.js')).conversation(view, { ...options, again: reloadTranscript, showDetails }),
    flame: async () => new (await import('./flame.js')).FlameGraph(view, signal).element,
    operations: async () => (await import('./operations.js')).operations(view, signal),
    events: async () => (await import('./events.js')).events(view, { linked, signal }),
  };
  /** @type {Partial<Record<string, Promise<HTMLElement>>>} */
  const viewCache = {};
  // On a phone the details would cover the tree. Next to a conversation they stay closed until a span is selected.
  const narrow = matchMedia('(max-width: 760px)');
  const updateDetailsVisibility = () =>
    sidePanel.shut(narrow.matches || (viewName() === 'conversation' && view.selected === view.model.root));
  narrow.addEventListener('change', updateDetailsVisibility, { signal });
  updateDetailsVisibility();
  view.watch(['selected'], () => viewName() === 'conversation' && !narrow.matches && view.selected !== view.model.root && showDetails());
  let current = viewName();
  const switchTo = async () => {
    const name = viewName();
    views.mark();
    if (name !== current && [name, current].includes('conversation')) updateDetailsVisibility();
    current = name;
    body.classList.toggle('with-conversation', name === 'conversation');
    const viewElement = await (viewCache[name] ??= viewFactories[name]().catch((error) => loadFailedNotice('This view', error)));
    if (viewName() === name && main.firstChild !== viewElement) setChildren(main, viewElement);
  };
  if (viewName() === 'timeline') setChildren(main, timeline.element);
  void switchTo();
  onUrlChange(() => {
    void switchTo();
    if (!urlSync.isWriting()) applyUrlToView(view, find);
  }, signal);

  main.addEventListener('click', () => viewName() !== 'conversation' && showDetails());
  bindTraceKeys(view, {
    find: find.focus,
    page: () => timeline.page,
    showDetails,
    back: () => {
      if (find.text()) find.set('');
      else if (view.only) view.setRowFilter('');
      else if (view.subtree >= 0) view.showSubtree(-1);
      else if (!view.isInitialZoom) view.zoom(0, view.model.initialEnd);
      else sidePanel.shut(true);
    },
    signal,
  });
  announce(`Trace with ${pluralize(view.model.spans, 'span')}`);
}

/** @param {HTMLElement} body @param {string} id @param {() => void} retry */
async function showNotFound(body, id, retry) {
  const { retention_ns: retention } = await serverInfo();
  const reasons = make(
    'p',
    {},
    retention ? `All spans of the last ${duration(retention)} were searched. ` : 'All stored spans were searched. ',
    'The trace may still be arriving, may not have been sampled, or may belong to another tenant.',
  );
  setChildren(
    body,
    notice(
      'Trace not found',
      make('p', { class: 'server' }, id),
      reasons,
      make('p', { class: 'row' }, button('Try again', retry), make('a', { class: 'button', href: pageUrl('') }, 'Explore')),
    ),
  );
  // The notice is complete without this detail.
  const downsamplingNote = (await fetchJson('ui/missing', { trace_id: id }).catch(() => null))?.value.thinning;
  if (downsamplingNote) reasons.after(make('p', {}, `Also, ${downsamplingNote}.`));
}
