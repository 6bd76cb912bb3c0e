// Explore: which requests there were, how many failed, how long they took, and what the odd ones have in common.

import { ApiError, json } from '../shared/api.js';
import { change, get, watch } from '../shared/address.js';
import { fill, icon, make } from '../shared/dom.js';
import { bind } from '../shared/keys.js';
import { button, notLoaded } from '../shared/notice.js';
import { choice, popup } from '../shared/popup.js';
import { Part } from '../shared/part.js';
import { changed } from '../shared/settings.js';
import { renew } from '../shared/time.js';
import { filterBar } from '../filter/bar.js';
import { proposalIn } from '../filter/meant.js';
import { queryBox } from '../filter/query_box.js';
import { drawCharts, drawRequests } from './charts.js';
import { copyQuery } from '../shared/copy_query.js';
import { counts, course, courseQuery } from './course.js';
import { erasing } from './erasing.js';
import { facts, factsLine, selectLine } from './facts.js';
import { Noticed } from './noticed.js';
import { KINDS, question } from './question.js';
import { runsFinder } from './runs.js';
import { wordWithField } from './words.js';

/** @typedef {import('../shared/types.js').Page} Page */
/** @typedef {import('./question.js').Question} Question */
/** @typedef {{ tab: (root: HTMLElement, signal: AbortSignal) => (asked: Question) => void }} TabModule */

const TABS = /** @type {Record<string, { name: string, load: () => Promise<TabModule> }>} */ ({
  traces: { name: 'Traces', load: () => import('./traces.js') },
  differs: { name: 'Differences', load: () => import('./differs.js') },
  errors: { name: 'Errors', load: () => import('./errors.js') },
  time: { name: 'Time breakdown', load: () => import('./time_goes.js') },
  groups: { name: 'Groups', load: () => import('./groups.js') },
});

/** @param {HTMLElement} root @param {Page} page */
export function open(root, { signal }) {
  const top = make('div', { class: 'line filter-line' });
  const numbers = new Part(make('div', { class: 'facts-numbers' }), signal);
  const select = make('div', { class: 'facts-select small' });
  const charts = new Part(make('div', { class: 'charts' }), signal);
  const noticed = new Noticed(signal);
  const beside = { ...noticed.marks, tools: chartTools() };
  const tabs = make('nav', { class: 'line tabs explore-tabs', 'aria-label': 'Views' });
  const view = make('section', { class: 'view' });
  const refused = make('pre', { class: 'refused mono', role: 'alert' });
  fill(
    root,
    top,
    refused,
    make('div', { class: 'line facts' }, numbers.element, select),
    noticed.cards.element,
    charts.element,
    tabs,
    view,
  );
  drawTop(top, signal);
  const showTab = tabShower(view, signal);
  const findRuns = runsFinder(signal);
  /** @type {Record<string, string>} What each part shows now: it asks anew only where that changes */
  const shown = {};
  /** @param {string} part @param {unknown[]} what @param {() => void} show */
  const ifChanged = (part, what, show) => {
    const key = keyOf(what);
    if (shown[part] === key) return;
    shown[part] = key;
    show();
  };
  /** What stands out is asked for last: the numbers are wanted first. @type {Promise<unknown>} */
  let known = Promise.resolve();
  const draw = () => {
    const asked = question();
    document.title = titleOf(asked);
    const base = [asked.filter, asked.range];
    ifChanged(
      'facts',
      base,
      () =>
        void (known = numbers.show(
          (stop) => checked(asked, stop, refused),
          (found, body) => {
            fill(body, factsLine(asked, found));
            // Empty charts would only stand in front of the reason.
            charts.element.hidden = select.hidden = found.total === 0;
            findRuns(asked, found.total);
          },
        )),
    );
    ifChanged('select', [base, asked.select], () => fill(select, selectLine(asked)));
    drawCourse(charts, asked, ifChanged, base, beside);
    ifChanged('noticed', [asked.range, asked.typed], () => noticed.show(asked, known));
    ifChanged('tabs', [location.search], () => drawTabs(tabs));
    ifChanged(
      'tab',
      [base, asked.pipes, asked.select, asked.only, ...['tab', 'sort', 'columns', 'by', 'kind'].map(get)],
      () => void showTab(asked),
    );
  };
  draw();
  watch(draw, signal);
  // A narrow window has room for fewer times below the charts.
  const redraw = () => last && charts.body.hasChildNodes() && drawCharts(charts.body, question(), last.found, beside);
  matchMedia('(max-width: 760px)').addEventListener('change', redraw, { signal });
  bind(
    'Explore',
    [{ keys: 'Escape', does: 'Clear the selection', run: () => get('select') && change({ select: null, only: null }) }],
    signal,
  );
  changed.addEventListener(
    'change',
    () => {
      // Times are written anew.
      for (const part of Object.keys(shown)) delete shown[part];
      draw();
    },
    { signal },
  );
}

/** A text that is another one where any of these is. JSON has neither large whole numbers nor an infinite one. @param {unknown[]} what */
const keyOf = (what) =>
  JSON.stringify(what, (_, value) => {
    if (typeof value === 'bigint') return String(value);
    return value === Infinity ? 'any' : value;
  });

/**
 * The numbers. A query that the server does not understand is told once, below the query, and hides all that would fail by it.
 * @param {Question} asked @param {AbortSignal} signal @param {HTMLElement} refused
 */
async function checked(asked, signal, refused) {
  try {
    const found = await facts(asked, signal);
    fill(refused);
    return found;
  } catch (error) {
    // Asked alone, the place of the error is that in the text as typed.
    if (error instanceof ApiError && error.status === 400) {
      const own = await json('logsql/query_time_range', { query: get('q') }, { signal, post: true }).then(
        () => error,
        (other) => other,
      );
      signal.throwIfAborted();
      const { said, meant } = proposalIn(own.message);
      fill(refused, said);
      // The error may be that of the page's longer query, which is not what the user has to ask for.
      if (meant && own !== error)
        refused.append(
          '\n',
          button(`Search for ${meant}`, () => change({ q: meant })),
        );
      else void withField(asked, signal, refused);
    }
    throw error;
  }
}

/** A word without a field, with the fields that have it. @param {Question} asked @param {AbortSignal} signal @param {HTMLElement} refused */
async function withField(asked, signal, refused) {
  const typed = get('q');
  const ways = await wordWithField(asked, signal);
  if (ways.length && get('q') === typed && !signal.aborted) refused.append('\n', ...ways);
}

/** @param {Question} asked */
function titleOf(asked) {
  return asked.typed === '*' ? 'Explore' : `${asked.typed.replace(/("?)[\w:]*service\.name\1:=/, '').slice(0, 60)} · Explore`;
}

/** @type {{ key: string, found: import('./course.js').Course } | null} */
let last = null;

/** The numbers of the charts, to read and to take along. */
function chartTools() {
  const showNumbers = async () => {
    const { showTable } = await import('./course_table.js');
    if (last) showTable(question(), last.found);
  };
  const query = async () => ({ query: courseQuery(question()), asked: question() });
  return make('div', { class: 'chart-tools small' }, button('Table', showNumbers, 'quiet second'), copyQuery(query));
}

/**
 * A selection is drawn on what is there; only another filter or time asks the server.
 * @param {Part} charts @param {Question} asked @param {(part: string, what: unknown[], show: () => void) => void} ifChanged @param {unknown[]} base
 * @param {import('./charts.js').Beside} beside
 */
function drawCourse(charts, asked, ifChanged, base, beside) {
  const key = keyOf(base);
  ifChanged('charts', [base, asked.select], () => {
    const known = last?.key === key && charts.body.hasChildNodes() ? last.found : null;
    void charts.show(
      async (stop) => {
        // An answer as any other: it takes the place of one that is still on its way.
        if (known) return known;
        const counted = await counts(asked, stop);
        // The upper chart need not wait for the durations.
        if (!stop.aborted && !charts.body.hasChildNodes()) {
          drawRequests(charts.body, asked, counted);
          charts.element.removeAttribute('aria-busy');
        }
        return course(asked, stop, counted);
      },
      (found, body) => {
        last = { key, found };
        drawCharts(body, question(), found, beside);
      },
    );
  });
}

/** The filter, as chips or as text, and what is counted. @param {HTMLElement} top @param {AbortSignal} signal */
function drawTop(top, signal) {
  const within = () => {
    const asked = question();
    return { query: asked.filter, range: asked.range };
  };
  const chips = filterBar({ within, hint: 'Filter by a word, service, name or any field' }, signal);
  const of = make('button', { type: 'button', class: 'quiet' });
  const asText = make('button', { type: 'button', class: 'quiet act', onclick: () => showText() }, 'Edit as query');
  popup(
    of,
    (close) =>
      Object.entries(KINDS).map(([kind, { name }]) =>
        choice(
          name,
          () => {
            close();
            renew();
            change({ of: kind });
          },
          { on: question().of === kind },
        ),
      ),
    'Span type',
  );
  const erase = erasing(signal);
  const showChips = () => fill(top, chips, of, asText, erase);
  const showText = () => {
    const box = queryBox(within, showChips, signal);
    fill(top, box, of, erase);
    box.querySelector('textarea')?.focus();
  };
  const name = () => fill(of, KINDS[question().of].name, icon('down'));
  name();
  watch(name, signal);
  // Pipes cannot be shown as chips.
  if (question().pipes) showText();
  else showChips();
}

/** @param {HTMLElement} tabs */
function drawTabs(tabs) {
  const now = tabNow();
  fill(
    tabs,
    Object.entries(TABS).map(([id, { name }]) => {
      const to = new URL(location.href);
      to.searchParams.set('tab', id);
      return make('a', { href: to.href, 'aria-current': id === now ? 'page' : null }, name);
    }),
  );
}

function tabNow() {
  const named = get('tab');
  if (named in TABS) return named;
  return question().pipes ? 'groups' : 'traces';
}

/** @param {HTMLElement} view @param {AbortSignal} signal */
function tabShower(view, signal) {
  let open = '';
  let life = new AbortController();
  /** @type {(asked: Question) => void} */
  let show = () => {};
  signal.addEventListener('abort', () => life.abort());
  return async (/** @type {Question} */ asked) => {
    const now = tabNow();
    if (now !== open) {
      open = now;
      life.abort();
      life = new AbortController();
      const own = life.signal;
      show = () => {};
      const module = await TABS[now]?.load().catch((error) => {
        if (!own.aborted) fill(view, notLoaded('This view', error));
        return undefined;
      });
      if (!module || own.aborted) return;
      const root = make('div', {});
      fill(view, root);
      show = module.tab(root, own);
      show(question());
    } else show(asked);
  };
}
