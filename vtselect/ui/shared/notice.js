// Notices shown instead of a result or above it. Each one tells the user what to do.

import { serverInfo } from './about.js';
import { ApiError, allowPartial, partialReason } from './api.js';
import { encodeList, selectedMembers, setParams, getParam } from './address.js';
import { make, setChildren } from './dom.js';
import { toIso, currentRange } from './time.js';

/** @typedef {import('./dom.js').Child} Child */

/**
 * @param {string} title
 * @param {(Child | Child[])[]} content Text and buttons below it
 */
export function notice(title, ...content) {
  return make('div', { class: 'notice' }, make('p', { class: 'title' }, title), ...content);
}

/**
 * The notice for an empty result, which the selected environment may have caused.
 * @param {string} title
 * @param {(Child | Child[])[]} content
 */
export function emptyNotice(title, ...content) {
  const name = getParam('env');
  const showAll = button('Show all environments', () => setParams({ env: null }));
  return notice(title, name && make('p', { class: 'row reason' }, `Only the environment “${name}” is selected.`, showAll), ...content);
}

/** @param {string} text @param {() => void} callback @param {string} [className] */
export function button(text, callback, className = 'button') {
  return make('button', { type: 'button', class: className, onclick: callback }, text);
}

/**
 * Shown if a UI module fails to load. Browsers may cache the failure, so only a reload retries.
 * @param {string} subject
 * @param {unknown} error
 */
export function loadFailedNotice(subject, error) {
  return notice(
    `${subject} could not be loaded`,
    make('p', {}, String(error)),
    button('Reload', () => location.reload()),
  );
}

/** Messages for missing permissions, by the server's name for the permission. */
const PERMISSION_MESSAGES = /** @type {Record<string, string>} */ ({
  select: 'You cannot read spans: this requires the “select” permission.',
  administer: 'This page requires the “admin” permission.',
});

/** Formats a server message as a sentence. A leading name or address is not capitalized. @param {string} text */
export function toSentence(text) {
  const permissionMessage = PERMISSION_MESSAGES[/^the user has no (?:permission|right) to (\w+)$/.exec(text.trim())?.[1] ?? ''];
  return (
    permissionMessage ??
    text
      .trim()
      .replace(/^[a-z]+[ ,]/, (word) => word.charAt(0).toUpperCase() + word.slice(1))
      .replace(/[\p{L}\d)]$/u, '$&.')
  );
}

/** A banner with the caveats of the results on screen. */
export function caveatsNote() {
  const note = make('div', { class: 'note caveats', role: 'status', hidden: true });
  // Loaded later, because the first paint does not need it.
  void import('./caveats.js').then(({ ESTIMATED, onCaveats }) => {
    /** @param {import('./caveats.js').Caveat} caveat */
    const line = ({ title, detail }) =>
      make('p', {}, make('span', { class: title === ESTIMATED ? null : 'warning' }, title), ' ', toSentence(detail));
    onCaveats((caveats) => {
      const missing = caveats.flatMap(({ member }) => member ?? []);
      note.hidden = caveats.length === 0;
      setChildren(note, caveats.map(line), missing.length > 0 && otherMembersButton(missing));
    });
  });
  return note;
}

/** Removes members from the selection. Hidden if none would remain. @param {string[]} missing */
function otherMembersButton(missing) {
  const element = make('p', {});
  void serverInfo().then(({ members }) => {
    const others = (getParam('members') ? selectedMembers() : members).filter((name) => !missing.includes(name));
    if (others.length > 0) element.append(button('Query the other members', () => setParams({ members: encodeList(others) })));
  });
  return element;
}

/** A warning above partial results. */
export function partialNote() {
  return make(
    'p',
    { class: 'note warning', role: 'status' },
    `${toSentence(`${partialReason()}.`)} Results may be missing spans, and numbers may be too low.`,
  );
}

/** Replaces "nothing found" when the result is partial: the data that could not be read may have matches. */
export function unreadableNotice() {
  return notice(
    'Part of the data could not be read',
    make('p', {}, 'The available data has no match. There may be matches in the missing part.'),
  );
}

/**
 * @param {unknown} error
 * @param {() => void} retry Retries the request
 */
export function errorNotice(error, retry) {
  if (!(error instanceof ApiError)) return notice('This part of the page failed', make('p', {}, String(error)), button('Try again', retry));
  const text = make('p', { class: 'reason' }, toSentence(error.message));
  switch (error.status) {
    case 0:
      return offlineNotice(retry);
    case 400:
      return notice('Invalid query', make('p', { class: 'server' }, error.message));
    case 401:
      return notice('Sign in to see this', text, make('a', { class: 'button', href: location.href }, 'Sign in'));
    case 403:
      return notice('Access denied', text);
    case 404:
      return notice('Not found', text, button('Try again', retry));
    case 422:
    case 503:
      return notice(error.status === 422 ? 'The query exceeded its memory limit' : 'The query timed out', text, narrowingActions(retry));
    case 502:
      return notice(
        'Part of the storage is unavailable',
        text,
        make(
          'p',
          { class: 'row' },
          button('Show partial results', () => {
            allowPartial(true);
            retry();
          }),
          button('Try again', retry),
        ),
      );
    default:
      return notice(`The server returned an error (${error.status})`, text, button('Try again', retry));
  }
}

/** All parts of a page lose their connection together. The page shows only the first notice, so its button retries them all. @param {() => void} retry */
function offlineNotice(retry) {
  const retryAll = () => document.querySelectorAll('.notice.offline').forEach((other) => other.dispatchEvent(new Event('retry')));
  const element = notice(
    'No connection to the server',
    make('p', {}, 'Any data still shown may be out of date.'),
    button('Try again', retryAll),
  );
  element.classList.add('offline');
  element.addEventListener('retry', () => retry());
  return element;
}

/** Buttons to narrow the query, or to retry it, since other queries may have kept the server busy. @param {() => void} retry */
function narrowingActions(retry) {
  return make(
    'p',
    { class: 'row' },
    button('Halve the time range', () => {
      const timeRange = currentRange();
      setParams({ range: null, from: toIso(timeRange.from + (timeRange.to - timeRange.from) / 2n), to: toIso(timeRange.to) });
    }),
    getParam('of') && getParam('of') !== 'requests' && button('Only requests', () => setParams({ of: 'requests' })),
    button('Try again', retry),
  );
}
