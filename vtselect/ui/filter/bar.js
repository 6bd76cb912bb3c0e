// The filter of a page as chips, and a field that suggests more of them. It lives in the address: `q`, and `off` for what is switched off.

import { change, get, path, watch } from '../shared/address.js';
import { fill, icon, make } from '../shared/dom.js';
import { bind } from '../shared/keys.js';
import { choice, popup } from '../shared/popup.js';
import { renew } from '../shared/time.js';
import { label } from './fields.js';
import { FilterField } from './field.js';
import { join, parse, part, write } from './parse.js';
import { spoken, wordsOf } from './spoken.js';
import { wordSearch } from './word.js';

/** @typedef {import('./parse.js').Part} Part */
/** @typedef {import('./parse.js').Condition} Condition */
/** @typedef {import('./suggest.js').Within} Within */

/** The parts that hold, those that are switched off, and the pipes. */
export function filter() {
  const { parts, pipes } = parse(get('q'));
  return { parts, off: parse(get('off')).parts, pipes };
}

/** @param {Part[]} parts @param {Part[]} [off] @param {import('../shared/address.js').Changes} [more] What changes with it */
export function setFilter(parts, off = filter().off, more = {}) {
  renew();
  change({ q: join(parts, filter().pipes), off: join(off), ...more });
}

/** Adds a condition to the address' filter, unless it is there. @param {Condition} condition */
export function addCondition(condition) {
  const { parts } = filter();
  const text = write(condition);
  if (!parts.some((one) => one.text === text)) setFilter([...parts, part(text)]);
}

/**
 * @param {{ within: () => Within, hint: string }} about `within`: what suggestions are for
 * @param {AbortSignal} signal
 */
export function filterBar(about, signal) {
  const chips = make('div', { class: 'chips' });
  const field = new FilterField(
    { ...about, typed: () => join(filter().parts) || '*' },
    (added, before, isBeyondRequests) => {
      const { parts, off } = filter();
      const at = parts.findIndex((one) => one.text === before?.text);
      // Explore counts requests, and would not show what was found.
      const more = isBeyondRequests && path() === '' ? { of: 'spans' } : {};
      setFilter(at < 0 ? [...parts, added] : parts.with(at, added), off, more);
    },
    () => {
      const { parts } = filter();
      if (parts.length) setFilter(parts.slice(0, -1));
    },
  );
  const draw = () => {
    const { parts, off } = filter();
    fill(
      chips,
      parts.map((one, at) =>
        chip(one, {
          replace: (other) => setFilter(other ? parts.with(at, other) : parts.toSpliced(at, 1)),
          turnOff: () => setFilter(parts.toSpliced(at, 1), [...off, one]),
          edit: () => field.edit(one),
        }),
      ),
      off.map((one, at) =>
        offChip(
          one,
          () => setFilter([...parts, one], off.toSpliced(at, 1)),
          () => setFilter(parts, off.toSpliced(at, 1)),
        ),
      ),
    );
  };
  draw();
  watch(draw, signal);
  bind('Filter', [{ keys: '/', does: 'Add a filter', run: () => field.input.focus() }], signal);
  return make('div', { class: 'filter' }, chips, field.element);
}

/** @param {Part} one */
function said(one) {
  const words = wordsOf(one);
  if (!words) return [make('span', { class: 'mono cut' }, one.text)];
  return [make('span', { class: 'second' }, words.name), words.sign, words.value && make('b', { class: 'cut' }, words.value)];
}

/**
 * @param {Part} one
 * @param {{ replace: (other: Part | null) => void, turnOff: () => void, edit: () => void }} acts
 */
function chip(one, acts) {
  const { condition } = one;
  const search = wordSearch(one.text);
  const turned = condition ? write({ ...condition, not: !condition.not }) : search && (search.not ? one.text.slice(1) : `!${one.text}`);
  const text = make('button', { type: 'button', title: one.text }, said(one));
  popup(
    text,
    (close) => [
      search && make('p', { class: 'popup-title searched' }, `In ${search.fields.map(label).join(', ')}`),
      turned &&
        choice((condition ?? search)?.not ? 'Include matches' : 'Exclude matches', () => {
          close();
          acts.replace(part(turned));
        }),
      choice('Edit', () => {
        close();
        acts.edit();
      }),
      choice('Disable', () => {
        close();
        acts.turnOff();
      }),
    ],
    'Edit this filter',
  );
  return make(
    'span',
    { class: 'chip' },
    text,
    make(
      'button',
      { type: 'button', class: 'second', 'aria-label': `Remove ${spoken(one)}`, onclick: () => acts.replace(null) },
      icon('close'),
    ),
  );
}

/** @param {Part} one @param {() => void} turnOn @param {() => void} remove */
function offChip(one, turnOn, remove) {
  return make(
    'span',
    { class: 'chip off' },
    make('button', { type: 'button', title: 'Enable', onclick: turnOn }, said(one), make('span', { class: 'unseen' }, 'is disabled')),
    make('button', { type: 'button', class: 'second', 'aria-label': `Remove ${spoken(one)}`, onclick: remove }, icon('close')),
  );
}
