// The toolbar above the tree: row filters and view tabs.

import { setParams, getParam } from '../shared/address.js';
import { setChildren, icon, make } from '../shared/dom.js';

/** @typedef {import('./view.js').TraceView} TraceView */
/** @typedef {import('./view.js').RowFilter} RowFilter */

const VIEWS = /** @type {const} */ ([
  ['timeline', 'Timeline'],
  ['conversation', 'Conversation'],
  ['flame', 'Flame graph'],
  ['operations', 'Operations'],
  ['events', 'Events'],
]);

/** The view selected in the URL. */
export const viewName = () => VIEWS.find(([name]) => name === getParam('view'))?.[0] ?? 'timeline';

/** Buttons that filter the spans, and buttons that reset filters and zoom. @param {TraceView} view */
export function filterButtons(view) {
  const filters = make('span', { class: 'only-some', role: 'group', 'aria-label': 'Show only' });
  const resets = make('span', { class: 'only-some' });
  /** @param {RowFilter} filter @param {string} text @param {boolean} isAvailable */
  const toggle = (filter, text, isAvailable) => {
    const isActive = view.only === filter;
    return make(
      'button',
      {
        type: 'button',
        class: 'toggle',
        'aria-pressed': String(isActive),
        disabled: !isAvailable && !isActive,
        onclick: () => view.setRowFilter(isActive ? '' : filter),
      },
      text,
    );
  };
  /** @param {string} text @param {() => void} callback */
  const actionButton = (text, callback) => make('button', { type: 'button', class: 'act', onclick: callback }, text);
  view.watch(['rows', 'matches', 'model', 'zoom'], () => {
    setChildren(
      filters,
      make('span', { class: 'second' }, 'Show only:'),
      toggle('matches', 'matches', view.matches.length > 0),
      toggle('failed', 'failed', view.model.failed > 0),
      toggle('critical', 'critical path', true),
      make('i', { class: 'sample', title: 'The line below a bar marks the critical path' }),
    );
    setChildren(
      resets,
      view.zoomed && actionButton('Whole trace', () => view.zoom(0, view.model.length)),
      !view.isInitialZoom &&
        view.model.initialEnd < view.model.length &&
        actionButton('Zoom to request', () => view.zoom(0, view.model.initialEnd)),
      view.subtree >= 0 && actionButton('Whole tree', () => view.showSubtree(-1)),
      view.model.trace.services.flatMap((service, code) =>
        view.hidden[code] ? [actionButton(`Show ${service}`, () => view.toggleService(code))] : [],
      ),
    );
  });
  return [filters, resets];
}

/**
 * Shows the attribute chosen for the rows, with a reset button.
 * @param {TraceView} view
 * @param {{ attribute: string }} source
 * @param {(name: string) => void} choose
 */
export function shownAttribute(view, source, choose) {
  const element = make('span', { class: 'only-some' });
  const reset = { type: 'button', class: 'act', title: 'Reset to the default view', onclick: () => choose('') };
  view.watch(['model'], () =>
    setChildren(
      element,
      source.attribute && make('button', reset, source.attribute.replace(/^(span|resource|scope)_attr:/, ''), ' ', icon('close')),
    ),
  );
  return element;
}

/** Links to the views. `mark` updates them from the URL. @param {TraceView} view */
export function tabs(view) {
  const links = VIEWS.map(([name, title]) => make('a', { 'data-view': name }, title));
  const element = make('nav', { class: 'tabs', 'aria-label': 'Trace views' }, links);
  const mark = () => {
    for (const tab of links) {
      const name = tab.dataset['view'] ?? '';
      const to = new URL(location.href);
      if (name === 'timeline') to.searchParams.delete('view');
      else to.searchParams.set('view', name);
      tab.href = to.pathname + to.search + to.hash;
      if (name === viewName()) tab.setAttribute('aria-current', 'page');
      else tab.removeAttribute('aria-current');
      tab.hidden = name === 'conversation' && name !== viewName() && !view.transcript?.turns.length;
    }
  };
  // Change only `view`, because the other parameters in the link may be outdated.
  element.addEventListener('click', (event) => {
    const tab = event.target instanceof HTMLElement ? event.target.dataset['view'] : undefined;
    if (!tab || event.ctrlKey || event.metaKey || event.shiftKey) return;
    event.preventDefault();
    setParams({ view: tab === 'timeline' ? null : tab });
  });
  view.watch(['transcript'], mark);
  return { element, mark };
}
