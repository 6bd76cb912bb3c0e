// The line above the tree: what is shown at all, and the views.

import { change, get } from '../shared/address.js';
import { fill, icon, make } from '../shared/dom.js';

/** @typedef {import('./view.js').View} View */
/** @typedef {import('./view.js').Only} Only */

const VIEWS = /** @type {const} */ ([
  ['timeline', 'Timeline'],
  ['conversation', 'Conversation'],
  ['flame', 'Flame graph'],
  ['operations', 'Operations'],
  ['events', 'Events'],
]);

/** The view that the address names. */
export const viewName = () => VIEWS.find(([name]) => name === get('view'))?.[0] ?? 'timeline';

/** Buttons that leave out spans, and those that bring them back. @param {View} view */
export function onlyButtons(view) {
  const only = make('span', { class: 'only-some', role: 'group', 'aria-label': 'Show only' });
  const back = make('span', { class: 'only-some' });
  /** @param {Only} which @param {string} text @param {boolean} possible */
  const toggle = (which, text, possible) => {
    const on = view.only === which;
    return make(
      'button',
      {
        type: 'button',
        class: 'toggle',
        'aria-pressed': String(on),
        disabled: !possible && !on,
        onclick: () => view.show(on ? '' : which),
      },
      text,
    );
  };
  /** @param {string} text @param {() => void} act */
  const show = (text, act) => make('button', { type: 'button', class: 'act', onclick: act }, text);
  view.watch(['rows', 'matches', 'model', 'zoom'], () => {
    fill(
      only,
      make('span', { class: 'second' }, 'Show only:'),
      toggle('matches', 'matches', view.matches.length > 0),
      toggle('failed', 'failed', view.model.failed > 0),
      toggle('critical', 'critical path', true),
      make('i', { class: 'sample', title: 'The line below a bar marks the critical path' }),
    );
    fill(
      back,
      view.zoomed && show('Whole trace', () => view.zoom(0, view.model.length)),
      !view.atHome && view.model.home < view.model.length && show('Zoom to request', () => view.zoom(0, view.model.home)),
      view.subtree >= 0 && show('Whole tree', () => view.alone(-1)),
      view.model.trace.services.flatMap((service, code) => (view.hidden[code] ? [show(`Show ${service}`, () => view.hide(code))] : [])),
    );
  });
  return [only, back];
}

/** The attribute that was chosen for the rows, and a way back. @param {View} view @param {{ attribute: string }} source @param {(name: string) => void} choose */
export function shownAttribute(view, source, choose) {
  const element = make('span', { class: 'only-some' });
  const reset = { type: 'button', class: 'act', title: 'Reset to the default view', onclick: () => choose('') };
  view.watch(['model'], () =>
    fill(
      element,
      source.attribute && make('button', reset, source.attribute.replace(/^(span|resource|scope)_attr:/, ''), ' ', icon('close')),
    ),
  );
  return element;
}

/** Links to the views. `mark` follows the address. @param {View} view */
export function tabs(view) {
  const links = VIEWS.map(([name, title]) => make('a', { 'data-view': name }, title));
  const element = make('nav', { class: 'tabs', 'aria-label': 'Trace views' }, links);
  const mark = () => {
    for (const tab of links) {
      const name = tab.dataset['view'] ?? '';
      const to = new URL(location.href);
      if (name === 'timeline') to.searchParams.delete('view');
      else to.searchParams.set('view', name);
      tab.href = to.pathname + to.search;
      if (name === viewName()) tab.setAttribute('aria-current', 'page');
      else tab.removeAttribute('aria-current');
      tab.hidden = name === 'conversation' && name !== viewName() && !view.transcript?.turns.length;
    }
  };
  // Its other parameters may be newer than the link.
  element.addEventListener('click', (event) => {
    const tab = event.target instanceof HTMLElement ? event.target.dataset['view'] : undefined;
    if (!tab || event.ctrlKey || event.metaKey || event.shiftKey) return;
    event.preventDefault();
    change({ view: tab === 'timeline' ? null : tab });
  });
  view.watch(['transcript'], mark);
  return { element, mark };
}
