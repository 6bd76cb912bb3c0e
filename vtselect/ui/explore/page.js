// The Explore page: request counts, failures and durations, and what the outliers have in common.

import { ApiError, fetchJson } from '../shared/api.js';
import { setParams, getParam, onUrlChange } from '../shared/address.js';
import { setChildren, icon, make } from '../shared/dom.js';
import { bindKeys } from '../shared/keys.js';
import { button, loadFailedNotice } from '../shared/notice.js';
import { drawAfterPopups, popupItem, popup } from '../shared/popup.js';
import { AsyncPanel } from '../shared/panel.js';
import { SERVICE } from '../shared/logsql.js';
import { refreshCount } from '../shared/refresh.js';
import { settingsEvents } from '../shared/settings.js';
import { currentRange, refreshNow } from '../shared/time.js';
import { filterBar } from '../filter/bar.js';
import { splitSuggestion } from '../filter/corrections.js';
import { isTraceQl } from '../filter/language.js';
import { queryBox } from '../filter/query_box.js';
import { valuePicker } from '../filter/value_picker.js';
import { drawCharts, drawRequests, showsErrorRate } from './charts.js';
import { comparisonMenu } from './comparison.js';
import { viewsMenu } from '../frame/views.js';
import { copyQueryButton } from '../shared/copy_query.js';
import { fetchCounts, fetchDurations, seriesQuery } from './series.js';
import { eraseControl } from './erase_control.js';
import { fetchSummary, summaryLine, selectLine, showEarlierSummary } from './summary.js';
import { AnomalyPanel } from './anomaly_panel.js';
import { SPAN_TYPES, currentQuery, suggestionScope } from './query.js';
import { createSpanTypeDetector } from './span_type.js';
import { wordSuggestions } from './word_suggestions.js';

/** @typedef {import('../shared/types.js').PageContext} PageContext */
/** @typedef {import('./query.js').ExploreQuery} ExploreQuery */
/** @typedef {import('./scan_panel.js').ScanListener} ScanListener */
/** @typedef {{ tab: (root: HTMLElement, signal: AbortSignal, onScan: ScanListener) => (query: ExploreQuery) => void }} TabModule */

const TABS = /** @type {Record<string, { name: string, load: () => Promise<TabModule> }>} */ ({
  traces: { name: 'Traces', load: () => import('./traces.js') },
  differs: { name: 'Differences', load: () => import('./differences.js') },
  errors: { name: 'Errors', load: () => import('./errors.js') },
  time: { name: 'Time breakdown', load: () => import('./time_breakdown.js') },
  groups: { name: 'Groups', load: () => import('./groups.js') },
});

/** Only the tabs and the TraceQL results show service colors. */
export const awaitsColors = true;

/** @param {HTMLElement} root @param {PageContext} page */
export function open(root, { signal, colorsAssigned }) {
  const top = make('div', { class: 'line filter-line' });
  const results = make('div', {});
  setChildren(root, top, results);
  /** @type {boolean | undefined} */
  let showsTraceQl;
  let lifetime = new AbortController();
  const openResults = () => {
    if (showsTraceQl === hasTraceQl()) return;
    showsTraceQl = hasTraceQl();
    lifetime.abort();
    lifetime = new AbortController();
    const resultsSignal = AbortSignal.any([signal, lifetime.signal]);
    if (!showsTraceQl) return openLogsQl(results, resultsSignal, colorsAssigned);
    setChildren(results);
    Promise.all([import('./traceql.js'), colorsAssigned]).then(
      ([{ openTraceQl }]) => resultsSignal.aborted || openTraceQl(results, resultsSignal),
      (error) => resultsSignal.aborted || setChildren(results, loadFailedNotice('This view', error)),
    );
  };
  // This listener comes first, so that the results of one language are closed before they see a query in the other.
  onUrlChange(openResults, signal);
  drawFilterLine(top, signal);
  openResults();
}

const hasTraceQl = () => isTraceQl(getParam('q'));

/**
 * Shows the numbers, charts and tabs for a LogsQL filter.
 * @param {HTMLElement} root
 * @param {AbortSignal} signal
 * @param {Promise<void>} colorsAssigned
 */
function openLogsQl(root, signal, colorsAssigned) {
  const summaryPanel = new AsyncPanel(make('div', { class: 'facts-numbers' }), signal);
  const earlierPanel = new AsyncPanel(make('div', {}), signal);
  const select = make('div', { class: 'facts-select small' });
  const charts = new AsyncPanel(make('div', { class: 'charts' }), signal);
  const anomalies = new AnomalyPanel(signal);
  const overlays = { ...anomalies.marks, tools: make('div', { class: 'chart-tools small' }) };
  const tabs = make('nav', { class: 'line tabs explore-tabs', 'aria-label': 'Views' });
  const view = make('section', { class: 'view' });
  const errorBox = make('pre', { class: 'refused mono', role: 'alert' });
  setChildren(
    root,
    errorBox,
    make('div', { class: 'line facts' }, summaryPanel.element, select, viewsMenu()),
    earlierPanel.element,
    anomalies.cards.element,
    charts.element,
    tabs,
    view,
  );
  const spanTypeDetector = createSpanTypeDetector(signal);
  // The other panels evaluate the same filter over the whole range, and would slow down a list that has to scan.
  const showTab = createTabSwitcher(view, signal, colorsAssigned, (state) => {
    if (state === 'stopped') spanTypeDetector.cancel();
    for (const [name, panel] of Object.entries({
      Totals: summaryPanel,
      'Earlier totals': earlierPanel,
      Charts: charts,
      Anomalies: anomalies,
    })) {
      if (state === 'idle') panel.resume();
      else panel.pause(state === 'stopped' ? `${name} were stopped with the search.` : `${name} load after the search.`);
    }
  });
  /** @type {Record<string, string>} Key of the content of each part. A part reloads only when its key changes */
  const shownKeys = {};
  /** @param {string} part @param {unknown[]} dependencies @param {() => void} show */
  const ifChanged = (part, dependencies, show) => {
    const key = keyOf(dependencies);
    if (shownKeys[part] === key) return;
    shownKeys[part] = key;
    show();
  };
  /** Resolves once the summary is loaded. Anomalies are requested after it. @type {Promise<unknown>} */
  let summaryLoaded = Promise.resolve();
  const draw = () => {
    const query = currentQuery();
    document.title = titleOf(query);
    const base = [query.filter, query.range, refreshCount()];
    ifChanged(
      'facts',
      base,
      () =>
        void (summaryLoaded = summaryPanel.show(
          (requestSignal) => fetchSummaryOrExplain(query, requestSignal, errorBox),
          (found, body) => {
            setChildren(body, summaryLine(query, found));
            // Hide the empty charts, which would push the explanation down.
            charts.element.hidden = select.hidden = found.total === 0;
            spanTypeDetector.start(query, found.total);
          },
        )),
    );
    ifChanged('select', [base, query.select], () => drawAfterPopups(select, () => setChildren(select, selectLine(query))));
    const compared = [base, getParam('compare')];
    ifChanged('earlier', compared, () => showEarlierSummary(earlierPanel, query));
    ifChanged('tools', ['chart', 'compare'].map(getParam), () => setChildren(overlays.tools, chartTools()));
    loadCharts(charts, query, ifChanged, compared, overlays);
    ifChanged('noticed', [query.range, query.typed, getParam('suspect'), refreshCount()], () => anomalies.show(query, summaryLoaded));
    ifChanged('tabs', [location.href], () => drawTabs(tabs));
    ifChanged(
      'tab',
      [base, query.pipes, query.select, query.only, ...['tab', 'sort', 'order', 'columns', 'by', 'kind', 'extrapolate'].map(getParam)],
      () => void showTab(query),
    );
  };
  draw();
  onUrlChange(draw, signal);
  // A narrow window fits fewer time labels.
  const redraw = () => cachedSeries && charts.body.hasChildNodes() && drawCharts(charts.body, currentQuery(), cachedSeries.found, overlays);
  matchMedia('(max-width: 760px)').addEventListener('change', redraw, { signal });
  bindKeys(
    'Explore',
    [{ keys: 'Escape', description: 'Clear the selection', run: () => getParam('select') && setParams({ select: null, only: null }) }],
    signal,
  );
  settingsEvents.addEventListener(
    'change',
    () => {
      // Redraw everything, because the time format may have changed.
      for (const part of Object.keys(shownKeys)) delete shownKeys[part];
      draw();
    },
    { signal },
  );
}

/** A cache key for the values. JSON supports neither BigInt nor Infinity. @param {unknown[]} dependencies */
const keyOf = (dependencies) =>
  JSON.stringify(dependencies, (_, value) => {
    if (typeof value === 'bigint') return String(value);
    return value === Infinity ? 'any' : value;
  });

/**
 * Fetches the summary. A syntax error is shown once, below the query, and hides the parts that would fail with it.
 * @param {ExploreQuery} query
 * @param {AbortSignal} signal
 * @param {HTMLElement} errorBox
 */
async function fetchSummaryOrExplain(query, signal, errorBox) {
  try {
    const found = await fetchSummary(query, signal);
    setChildren(errorBox);
    return found;
  } catch (error) {
    // Send the user's query alone, so that the error position refers to the text as typed.
    if (error instanceof ApiError && error.status === 400) {
      const queryError = await fetchJson('logsql/query_time_range', { query: getParam('q') }, { signal, post: true }).then(
        () => error,
        (other) => other,
      );
      signal.throwIfAborted();
      const { said, meant } = splitSuggestion(queryError.message);
      setChildren(errorBox, said);
      // Offer a correction only for the user's own query, not for the longer one that the page built.
      if (meant && queryError !== error)
        errorBox.append(
          '\n',
          button(`Search for ${meant}`, () => setParams({ q: meant })),
        );
      else errorBox.append(...wordSuggestions());
    }
    throw error;
  }
}

/** @param {ExploreQuery} query */
function titleOf(query) {
  return query.typed === '*' ? 'Explore' : `${query.typed.replace(/("?)[\w:]*service\.name\1:=/, '').slice(0, 60)} · Explore`;
}

/** @type {{ key: string, found: import('./series.js').TimeSeries } | null} */
let cachedSeries = null;

/** Buttons that change the charts, show their data as a table and copy its query. */
function chartTools() {
  const showNumbers = async () => {
    const { showTable } = await import('./series_table.js');
    if (cachedSeries) showTable(currentQuery(), cachedSeries.found);
  };
  const getQuery = async () => ({ query: seriesQuery(currentQuery()), scope: currentQuery() });
  const isRate = showsErrorRate();
  const rateToggle = button('Error rate', () => setParams({ chart: isRate ? null : 'errors' }), `quiet ${isRate ? 'act' : 'second'}`);
  rateToggle.setAttribute('aria-pressed', String(isRate));
  return [rateToggle, comparisonMenu(), button('Table', showNumbers, 'quiet second'), copyQueryButton(getQuery)];
}

/**
 * A new selection is drawn on the cached data. Only a new filter or time range causes a request.
 * @param {AsyncPanel} charts
 * @param {ExploreQuery} query
 * @param {(part: string, what: unknown[], show: () => void) => void} ifChanged
 * @param {unknown[]} base
 * @param {import('./charts.js').ChartOverlays} overlays
 */
function loadCharts(charts, query, ifChanged, base, overlays) {
  const key = keyOf(base);
  ifChanged('charts', [base, query.select, showsErrorRate()], () => {
    const cached = cachedSeries?.key === key && charts.body.hasChildNodes() ? cachedSeries.found : null;
    void charts.show(
      async (requestSignal) => {
        // Cached data takes the same path as a response, so that it cancels a pending request.
        if (cached) return cached;
        const counts = await fetchCounts(query, requestSignal);
        // The upper chart need not wait for the durations.
        if (!requestSignal.aborted && !charts.body.hasChildNodes()) {
          drawRequests(charts.body, query, counts);
          charts.element.removeAttribute('aria-busy');
        }
        return fetchDurations(query, requestSignal, counts);
      },
      (found, body) => {
        cachedSeries = { key, found };
        drawCharts(body, currentQuery(), found, overlays);
      },
    );
  });
}

/** Draws the filter, as chips or as text, and the span type selector. @param {HTMLElement} top @param {AbortSignal} signal */
function drawFilterLine(top, signal) {
  const scope = () => (hasTraceQl() ? { query: '*', range: currentRange() } : suggestionScope(currentQuery()));
  const chips = filterBar({ within: scope, hint: 'Filter by a word, service, name or any field' }, signal);
  const spanTypeButton = make('button', { type: 'button', class: 'quiet' });
  const asText = make('button', { type: 'button', class: 'quiet act', onclick: () => editAsText() }, 'Edit as query');
  // The type in the URL may come from a link or an earlier filter, so it does not tell what the user wants.
  let hasChosenSpanType = false;
  popup(
    spanTypeButton,
    (close) =>
      Object.entries(SPAN_TYPES).map(([kind, { name }]) =>
        popupItem(
          name,
          () => {
            close();
            refreshNow();
            hasChosenSpanType = true;
            setParams({ of: kind, auto: null });
          },
          { on: currentQuery().of === kind },
        ),
      ),
    'Span type',
  );
  const erase = eraseControl(signal);
  const pickers = [valuePicker('Service', SERVICE, ['name']), valuePicker('Operation', 'name')];
  const showChips = () => setChildren(top, chips, pickers, spanTypeButton, asText, erase);
  /** A hand-written query says itself which spans it wants. @param {string} text */
  const run = (text) => {
    const spanType = text && !isTraceQl(text) ? 'spans' : null;
    setParams(hasChosenSpanType ? { q: text } : { q: text, of: spanType, auto: null });
  };
  const editAsText = () => {
    const box = queryBox({ scope, run, onLeave: showChips }, signal);
    setChildren(top, box, spanTypeButton, erase);
    box.querySelector('textarea')?.focus();
  };
  let lastQuery = '';
  const update = () => {
    setChildren(spanTypeButton, SPAN_TYPES[currentQuery().of].name, icon('down'));
    spanTypeButton.hidden = hasTraceQl();
    // Neither TraceQL nor pipes can be shown as chips.
    const needsText = getParam('q') !== lastQuery && (hasTraceQl() || currentQuery().pipes);
    lastQuery = getParam('q');
    if (needsText && chips.parentNode === top) editAsText();
  };
  showChips();
  update();
  onUrlChange(update, signal);
}

/** @param {HTMLElement} tabs */
function drawTabs(tabs) {
  const current = currentTab();
  setChildren(
    tabs,
    Object.entries(TABS).map(([id, { name }]) => {
      const to = new URL(location.href);
      to.searchParams.set('tab', id);
      return make('a', { href: to.href, 'aria-current': id === current ? 'page' : null }, name);
    }),
  );
}

function currentTab() {
  const param = getParam('tab');
  if (param in TABS) return param;
  return currentQuery().pipes ? 'groups' : 'traces';
}

/** @param {HTMLElement} view @param {AbortSignal} signal @param {Promise<void>} colorsAssigned @param {ScanListener} onScan */
function createTabSwitcher(view, signal, colorsAssigned, onScan) {
  let openTab = '';
  let lifetime = new AbortController();
  /** @type {(query: ExploreQuery) => void} */
  let show = () => {};
  signal.addEventListener('abort', () => lifetime.abort());
  return async (/** @type {ExploreQuery} */ query) => {
    const current = currentTab();
    if (current !== openTab) {
      openTab = current;
      lifetime.abort();
      lifetime = new AbortController();
      const tabSignal = lifetime.signal;
      show = () => {};
      const [module] = await Promise.all([TABS[current]?.load(), colorsAssigned]).catch((error) => {
        if (!tabSignal.aborted) setChildren(view, loadFailedNotice('This view', error));
        return [];
      });
      if (!module || tabSignal.aborted) return;
      const root = make('div', {});
      setChildren(view, root);
      show = module.tab(root, tabSignal, onScan);
      show(currentQuery());
    } else show(query);
  };
}
