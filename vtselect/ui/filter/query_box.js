// The same filter as LogsQL, with completion, for what chips cannot say.

import { change, get, watch } from '../shared/address.js';
import { make } from '../shared/dom.js';
import { count } from '../shared/format.js';
import { quote } from '../shared/logsql.js';
import { Options } from '../shared/options.js';
import { renew } from '../shared/time.js';
import { label, shownValue } from './fields.js';
import { fields, values } from './suggest.js';

const PIPES = [
  'stats by (name) count() spans',
  'fields',
  'sort by (duration desc)',
  'limit 100',
  'filter',
  'uniq by',
  'top 10 by',
  'collapse_nums at name',
  'math',
  'format',
];

/** Milliseconds without a key until the server is asked. */
const PAUSE = 120;

/** @typedef {{ text: string, from: number }} Completion */

/** @param {() => import('./suggest.js').Within} within @param {() => void} done Shows chips in its place @param {AbortSignal} signal */
export function queryBox(within, done, signal) {
  const life = new AbortController();
  const area = make('textarea', {
    rows: 2,
    class: 'mono',
    'aria-label': 'Query in LogsQL',
    placeholder: 'LogsQL: "resource_attr:service.name":=shop duration:>500ms',
  });
  let shown = (area.value = get('q'));
  const run = () => {
    renew();
    change({ q: (shown = area.value.trim()) });
  };
  // What somebody is typing stays until the query is another one, as by Back.
  const follow = () => {
    if (get('q') !== shown) shown = area.value = get('q');
  };
  watch(follow, AbortSignal.any([signal, life.signal]));
  const leave = () => {
    life.abort();
    done();
  };
  const options = /** @type {Options<Completion>} */ (
    new Options(
      area,
      ({ text, from }) => {
        const end = area.selectionStart;
        area.setRangeText(text, from, end, 'end');
        void suggest();
      },
      'Completions',
    )
  );
  options.list.classList.add('below');
  let turn = 0;
  const suggest = async () => {
    const own = ++turn;
    await new Promise((done) => setTimeout(done, PAUSE));
    if (own !== turn) return;
    const found = await complete(area.value.slice(0, area.selectionStart), within()).catch(() => []);
    if (own === turn && document.activeElement === area) options.show(found);
  };
  area.addEventListener('input', () => void suggest());
  area.addEventListener('blur', () => options.close());
  area.addEventListener('keydown', (event) => {
    if (event.defaultPrevented || event.key !== 'Enter' || event.shiftKey) return;
    event.preventDefault();
    options.close();
    run();
  });
  return make(
    'div',
    { class: 'query-box' },
    make('div', { class: 'field' }, area, options.list),
    make('button', { type: 'button', class: 'button', onclick: run }, 'Run'),
    make('button', { type: 'button', class: 'quiet act', onclick: leave }, 'Edit as filters'),
  );
}

/**
 * @param {string} before The text up to the caret
 * @param {import('./suggest.js').Within} within
 * @returns {Promise<import('../shared/options.js').Option<Completion>[]>}
 */
async function complete(before, within) {
  const pipe = /\|\s*(\w*)$/.exec(before);
  if (pipe) {
    const from = before.length - (pipe[1] ?? '').length;
    return PIPES.filter((name) => name.startsWith(pipe[1] ?? '')).map((text) => ({ value: { text, from }, text }));
  }
  const value = /(?:"([^"]+)"|([\w.]+)):=("?)([^"\s]*)$/.exec(before);
  if (value) {
    const field = value[1] ?? value[2] ?? '';
    const typed = value[4] ?? '';
    const from = before.length - typed.length - (value[3] ?? '').length;
    return (await values(within, field, typed))
      .slice(0, 12)
      .map((hit) => ({ value: { text: `${quote(hit.value)} `, from }, text: shownValue(field, hit.value), hint: count(hit.hits) }));
  }
  const word = /(?:^|[\s(!,])("?)([\w.:/-]*)$/.exec(before);
  const typed = word?.[2] ?? '';
  if (!word || typed.length < 2) return [];
  const from = before.length - typed.length - (word[1] ?? '').length;
  return (await fields(within))
    .filter(({ value: name }) => name.toLowerCase().includes(typed.toLowerCase()))
    .slice(0, 12)
    .map((hit) => ({
      value: { text: `${quote(hit.value)}:`, from },
      text: [label(hit.value), make('span', { class: 'second mono' }, ` ${hit.value}`)],
      hint: count(hit.hits),
    }));
}
