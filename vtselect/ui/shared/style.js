// Style sheets that are loaded with what needs them, each once.

import { make } from './dom.js';

/** @type {Map<string, Promise<void>>} By their address */
const styles = new Map();

/** A page without its style sheet is still better than none. @param {string} href */
export function style(href) {
  const known = styles.get(href);
  if (known) return known;
  const loaded = new Promise((/** @type {(done: void) => void} */ done) => {
    document.head.append(make('link', { rel: 'stylesheet', href, onload: () => done(), onerror: () => done() }));
  });
  styles.set(href, loaded);
  return loaded;
}
