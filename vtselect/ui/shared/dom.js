// DOM helpers. Strings always become text nodes, never HTML, because span data is untrusted.

/**
 * @typedef {Node | string | number | bigint | null | undefined | false} Child
 * @typedef {Record<string, unknown>} Props `class`, `style` (an object: inline styles as text are forbidden), `on…` (listeners), attributes
 */

/**
 * @template {keyof HTMLElementTagNameMap} K
 * @param {K} tag
 * @param {Props} [props] True sets an attribute without a value; null and false leave it out
 * @param {...(Child | Child[])} children
 * @returns {HTMLElementTagNameMap[K]}
 */
export function make(tag, props = {}, ...children) {
  const element = document.createElement(tag);
  applyProps(element, props);
  element.append(...toNodes(children));
  return element;
}

/**
 * @template {keyof SVGElementTagNameMap} K
 * @param {K} tag
 * @param {Props} [props]
 * @param {...(Child | Child[])} children
 * @returns {SVGElementTagNameMap[K]}
 */
export function svg(tag, props = {}, ...children) {
  const element = document.createElementNS('http://www.w3.org/2000/svg', tag);
  applyProps(element, props);
  element.append(...toNodes(children));
  return element;
}

/** Selector for clickable elements. */
const CONTROL_SELECTOR = 'a, button, [role=option]';

/**
 * The target of the current mouse press, and the link, button or option that contains it.
 * @type {{ target: Element, control: Element | null } | null}
 */
let pressed = null;

/**
 * Replaces the children of an element. If a link or button is focused or pressed, its replacement takes over that state.
 * @param {Element} parent
 * @param {...(Child | Child[])} children
 */
export function setChildren(parent, ...children) {
  const focused = document.activeElement;
  const toFocus = trackReplacement(parent, focused?.matches('a, button') ? focused : null);
  const toPress = trackReplacement(parent, pressed?.control);
  parent.replaceChildren(...toNodes(children));
  toFocus()?.focus({ preventScroll: true });
  if (pressed) pressed.control = toPress() ?? pressed.control;
}

/**
 * Returns a function that finds the replacement of a link or button after the parent's children have changed.
 * @param {Element} parent
 * @param {Element | null | undefined} control
 * @returns {() => HTMLElement | undefined}
 */
function trackReplacement(parent, control) {
  if (!(control instanceof HTMLElement) || control === parent || !parent.contains(control)) return () => undefined;
  const index = sameLabelControls(parent, control).indexOf(control);
  return () => sameLabelControls(parent, control)[index];
}

/** Browsers drop a click if its target is replaced before mouseup. This sends the click to the replacement. @param {MouseEvent} event */
function onMouseUp(event) {
  const { target, control } = pressed ?? {};
  pressed = null;
  if (!target || target.isConnected || !(control instanceof HTMLElement)) return;
  if (event.button !== 0 || event.ctrlKey || event.metaKey || event.shiftKey || event.altKey) return;
  const isWithin = (/** @type {EventTarget | null} */ node) => node instanceof Node && control.contains(node);
  if (!isWithin(event.target)) return;
  // If the browser does fire its own click, it does so immediately, which cancels ours.
  const fallbackClick = setTimeout(() => control.click());
  document.addEventListener('click', (click) => isWithin(click.target) && clearTimeout(fallbackClick), { capture: true, once: true });
}

if (typeof document !== 'undefined') {
  document.addEventListener(
    'mousedown',
    ({ target }) => {
      pressed = target instanceof Element ? { target, control: target.closest(CONTROL_SELECTOR) } : null;
    },
    { capture: true },
  );
  document.addEventListener('mouseup', onMouseUp, { capture: true });
}

/** Links or buttons with the same label as `control`. @param {Element} parent @param {HTMLElement} control */
function sameLabelControls(parent, control) {
  const name = (/** @type {Element} */ element) => element.getAttribute('aria-label') ?? element.textContent;
  const all = /** @type {HTMLElement[]} */ ([...parent.querySelectorAll(control.localName)]);
  return all.filter((other) => name(other) === name(control));
}

/** @param {(Child | Child[])[]} children @returns {(Node | string)[]} */
function toNodes(children) {
  /** @type {(Node | string)[]} */
  const found = [];
  for (const child of children.flat()) {
    if (child === null || child === undefined || child === false) continue;
    found.push(child instanceof Node ? child : String(child));
  }
  return found;
}

/** @param {HTMLElement | SVGElement} element @param {Props} props */
function applyProps(element, props) {
  for (const [name, value] of Object.entries(props)) {
    if (value === null || value === undefined || value === false) continue;
    if (typeof value === 'function') {
      element.addEventListener(name.slice(2), /** @type {EventListener} */ (value));
    } else if (name === 'style') {
      for (const [key, styleValue] of Object.entries(/** @type {Record<string, unknown>} */ (value))) {
        element.style.setProperty(key, String(styleValue));
      }
    } else {
      element.setAttribute(name, value === true ? '' : String(value));
    }
  }
}

/**
 * Joins names with spaces, each in a `<bdi>`, so that right-to-left text does not reorder its surroundings.
 * @param {string[]} names
 * @returns {Child[]}
 */
export const isolatedNames = (...names) => names.flatMap((name, index) => [index > 0 && ' ', make('bdi', {}, name)]);

const ICONS = {
  close: 'M3 3 9 9M9 3 3 9',
  down: 'M3 4.5 6 7.5 9 4.5',
  up: 'M3 7.5 6 4.5 9 7.5',
  right: 'M4.5 3 7.5 6 4.5 9',
  plus: 'M6 2.5V9.5M2.5 6H9.5',
  check: 'M2.5 6.5 5 9 9.5 3.5',
  search: 'M7.5 7.5 10.5 10.5M8.5 5A3.5 3.5 0 1 1 1.5 5 3.5 3.5 0 1 1 8.5 5',
  fail: 'M6 2V7M6 9V10.2',
  copy: 'M4.25 4.25H10.75V10.75H4.25ZM1.5 8V1.5H8',
  refresh: 'M10.3 7.3A4.5 4.5 0 1 1 9.9 3.8M10.5 1V4.2H7.3',
  menu: 'M2 3H10M2 6H10M2 9H10',
};

/**
 * A 12 px icon in the current text color, hidden from screen readers.
 * @param {keyof typeof ICONS} name
 */
export function icon(name) {
  return svg('svg', { class: `i ${name}`, viewBox: '0 0 12 12', 'aria-hidden': 'true' }, svg('path', { d: ICONS[name] }));
}

/**
 * Returns an element that must exist, or throws.
 * @template {Element} T
 * @param {ParentNode} root
 * @param {string} selector
 * @param {new () => T} type
 * @returns {T}
 */
export function requireElement(root, selector, type) {
  const found = root.querySelector(selector);
  if (!(found instanceof type)) throw new Error(`no ${selector} on this page`);
  return found;
}

/** @type {Map<string, Promise<void>>} Style sheets by URL */
const styles = new Map();

/** Loads a style sheet once. Resolves on errors too, because an unstyled page is better than none. @param {string} href */
export function loadStyle(href) {
  const cached = styles.get(href);
  if (cached) return cached;
  const loaded = new Promise((/** @type {(done: void) => void} */ done) => {
    document.head.append(make('link', { rel: 'stylesheet', href, onload: () => done(), onerror: () => done() }));
  });
  styles.set(href, loaded);
  return loaded;
}
