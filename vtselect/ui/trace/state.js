// Syncs the trace view with the URL: selection, search, zoom, subtree and hidden spans.

import { setParams, getParam, encodeList, decodeList } from '../shared/address.js';
import { parseDuration, serializeDuration } from '../shared/format.js';

/** @typedef {import('./view.js').TraceView} TraceView */
/** @typedef {{ set: (text: string) => void, text: () => string }} Finder */

/** Browsers throttle URL changes, so do not write on every keystroke. */
const DEBOUNCE_MS = 150;
/** The zoom value for the whole trace, including long waits after the request. */
const ZOOM_ALL = 'all';
const ROW_FILTERS = /** @type {const} */ (['matches', 'failed', 'critical']);

/** Applies the URL to the view. @param {TraceView} view @param {Finder} finder */
export function applyUrlToView(view, finder) {
  const { trace } = view.model;
  const spanFromParam = (/** @type {string} */ name) => (getParam(name) ? trace.id.indexOf(getParam(name).toLowerCase()) : -1);
  finder.set(getParam('find') || getParam('uiFind'));
  const only = ROW_FILTERS.find((name) => name === getParam('only')) ?? '';
  if (only !== view.only) view.setRowFilter(only);
  if (trace.id[spanFromParam('root')] !== trace.id[view.subtree]) view.showSubtree(spanFromParam('root'));
  const [from = NaN, to = NaN] = getParam('zoom').split('..').map(parseDuration);
  if (from < to) {
    if (from !== Math.round(view.from) || to !== Math.round(view.to)) view.zoom(from, to);
  } else {
    const end = getParam('zoom') === ZOOM_ALL ? view.model.length : view.model.initialEnd;
    if (view.from > 0 || view.to !== end) view.zoom(0, end);
  }
  const span = spanFromParam('span');
  const target = span >= 0 ? span : view.model.root;
  // The client and server spans of a call may share an ID.
  if (trace.id[target] !== trace.id[view.selected]) view.select(target);
  // Selecting a span unhides its service, so apply the hidden services from the URL last.
  const hidden = decodeList(getParam('hide'));
  trace.services.forEach((service, code) => {
    if (hidden.includes(service) !== Boolean(view.hidden[code])) view.toggleService(code);
  });
}

/** Writes the view to the URL, debounced. @param {TraceView} view @param {Finder} finder @param {AbortSignal} signal */
export function syncViewToUrl(view, finder, signal) {
  let timer = 0;
  let isFirst = true;
  const write = () => {
    timer = 0;
    const { trace, root } = view.model;
    const id = (/** @type {number} */ span) => trace.id[span] ?? null;
    const params = {
      span: view.selected === root ? null : id(view.selected),
      find: finder.text(),
      uiFind: null,
      only: view.only,
      root: id(view.subtree),
      zoom: view.isInitialZoom ? null : view.zoomed ? `${serializeDuration(view.from)}..${serializeDuration(view.to)}` : ZOOM_ALL,
      hide: encodeList(trace.services.filter((_, code) => view.hidden[code])),
    };
    // Setting the same URL would trigger a refresh.
    if (Object.entries(params).some(([name, value]) => getParam(name) !== (value ?? ''))) setParams(params, { replace: true });
  };
  view.watch(['selected', 'search', 'matches', 'rows', 'zoom'], () => {
    if (isFirst) return;
    clearTimeout(timer);
    timer = window.setTimeout(write, DEBOUNCE_MS);
  });
  isFirst = false;
  signal.addEventListener('abort', () => clearTimeout(timer));
  return { isWriting: () => timer !== 0 };
}
