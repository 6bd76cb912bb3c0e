// User preferences for all pages. They are stored in the browser, never in URLs or on the server.

/** @typedef {{ theme: 'system' | 'light' | 'dark', utc: 'yes' | 'no', letters: 'on' | 'off', tree: string, attribute: string }} Settings */

/** @type {Settings} */
const DEFAULTS = { theme: 'system', utc: 'no', letters: 'on', tree: '', attribute: '' };

/** @type {Partial<Settings>} In-memory values, for browsers without storage */
const inMemory = {};

/** Dispatches `change` with the name of the changed setting. */
export const settingsEvents = new EventTarget();

/** Calls `callback` when the time zone setting changes. @param {() => void} callback @param {AbortSignal} signal */
export function onTimeZoneChange(callback, signal) {
  settingsEvents.addEventListener('change', (event) => event instanceof CustomEvent && event.detail === 'utc' && callback(), { signal });
}

/** @template {keyof Settings} K @param {K} name @returns {Settings[K]} */
export function getSetting(name) {
  const value = inMemory[name];
  if (value !== undefined) return /** @type {Settings[K]} */ (value);
  try {
    return /** @type {Settings[K]} */ (localStorage.getItem(`vt.${name}`) ?? DEFAULTS[name]);
  } catch {
    return DEFAULTS[name];
  }
}

/** @template {keyof Settings} K @param {K} name @param {Settings[K]} value */
export function setSetting(name, value) {
  inMemory[name] = value;
  try {
    localStorage.setItem(`vt.${name}`, value);
  } catch {
    // Without storage, the value lasts until the page is closed.
  }
  if (name === 'theme') {
    if (value === 'system') delete document.documentElement.dataset.theme;
    else document.documentElement.dataset.theme = value;
  }
  settingsEvents.dispatchEvent(new CustomEvent('change', { detail: name }));
}
