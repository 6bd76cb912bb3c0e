// What a part of a page shows instead of an answer, or above one: each state says what to do.

import { ApiError, allowPartial, onEstimates, partialReason } from './api.js';
import { change, get } from './address.js';
import { make } from './dom.js';
import { iso, range } from './time.js';

/** @typedef {import('./dom.js').Child} Child */

/**
 * @param {string} title
 * @param {(Child | Child[])[]} more Text and buttons below it
 */
export function notice(title, ...more) {
  return make('div', { class: 'notice' }, make('p', { class: 'title' }, title), ...more);
}

/** @param {string} text @param {() => void} act @param {string} [kind] */
export function button(text, act, kind = 'button') {
  return make('button', { type: 'button', class: kind, onclick: act }, text);
}

/**
 * In place of what a file of the interface would show. Browsers may remember that it did not come: only a reload asks again.
 * @param {string} what @param {unknown} error
 */
export function notLoaded(what, error) {
  return notice(
    `${what} could not be loaded`,
    make('p', {}, String(error)),
    button('Reload', () => location.reload()),
  );
}

/** What users lack, by the server's word for it. */
const RIGHTS = /** @type {Record<string, string>} */ ({
  select: 'You cannot read spans: this requires the “select” permission.',
  administer: 'This page requires the “admin” permission.',
});

/** A text of the server as a sentence. Names and addresses at its begin stay as they are. @param {string} text */
export function sentence(text) {
  const lacked = RIGHTS[/^the user has no (?:permission|right) to (\w+)$/.exec(text.trim())?.[1] ?? ''];
  return (
    lacked ??
    text
      .trim()
      .replace(/^[a-z]+[ ,]/, (word) => word.charAt(0).toUpperCase() + word.slice(1))
      .replace(/[\p{L}\d)]$/u, '$&.')
  );
}

/** A line above the page for as long as it shows numbers of thinned days. */
export function estimatesNote() {
  const note = make('p', { class: 'note estimates', role: 'status' });
  note.hidden = true;
  onEstimates((isAny) => {
    note.hidden = !isAny;
    note.textContent = isAny
      ? 'Numbers are estimated: this time range includes downsampled data. Lists show only the retained traces.'
      : '';
  });
  return note;
}

/** A line above numbers that may be too low. */
export function partialNote() {
  return make(
    'p',
    { class: 'note warning', role: 'status' },
    `${sentence(`${partialReason()}.`)} Results may be missing spans, and numbers may be too low.`,
  );
}

/** Replaces "nothing found" when the result is partial: the data that could not be read may have matches. */
export function unreadable() {
  return notice(
    'Part of the data could not be read',
    make('p', {}, 'The available data has no match. There may be matches in the missing part.'),
  );
}

/**
 * @param {unknown} error
 * @param {() => void} again Asks once more
 */
export function failure(error, again) {
  if (!(error instanceof ApiError)) return notice('This part of the page failed', make('p', {}, String(error)), button('Try again', again));
  const text = make('p', { class: 'reason' }, sentence(error.message));
  switch (error.status) {
    case 0:
      return notice('No connection to the server', make('p', {}, 'The data already shown remains usable.'), button('Try again', again));
    case 400:
      return notice('Invalid query', make('p', { class: 'server' }, error.message));
    case 401:
      return notice('Sign in to see this', text, make('a', { class: 'button', href: location.href }, 'Sign in'));
    case 403:
      return notice('Access denied', text);
    case 404:
      return notice('Not found', text, button('Try again', again));
    case 422:
    case 503:
      return notice(error.status === 422 ? 'The query exceeded its memory limit' : 'The query timed out', text, smaller(again));
    case 502:
      return notice(
        'Part of the storage is unavailable',
        text,
        make(
          'p',
          { class: 'row' },
          button('Show partial results', () => {
            allowPartial(true);
            again();
          }),
          button('Try again', again),
        ),
      );
    default:
      return notice(`The server returned an error (${error.status})`, text, button('Try again', again));
  }
}

/** Ways to ask for less, and once more: others may have kept the server busy. @param {() => void} again */
function smaller(again) {
  return make(
    'p',
    { class: 'row' },
    button('Halve the time range', () => {
      const now = range();
      change({ range: null, from: iso(now.from + (now.to - now.from) / 2n), to: iso(now.to) });
    }),
    get('of') && get('of') !== 'requests' && button('Only requests', () => change({ of: 'requests' })),
    button('Try again', again),
  );
}
