// Makes elements. Texts become text nodes and never HTML: spans come from strangers.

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
  const made = document.createElement(tag);
  dress(made, props);
  made.append(...nodes(children));
  return made;
}

/**
 * @template {keyof SVGElementTagNameMap} K
 * @param {K} tag
 * @param {Props} [props]
 * @param {...(Child | Child[])} children
 * @returns {SVGElementTagNameMap[K]}
 */
export function svg(tag, props = {}, ...children) {
  const made = document.createElementNS('http://www.w3.org/2000/svg', tag);
  dress(made, props);
  made.append(...nodes(children));
  return made;
}

/** What can be clicked. */
const CONTROL = 'a, button, [role=option]';

/** Where the mouse is held down, and the link, button or option around it. @type {{ target: Element, control: Element | null } | null} */
let pressed = null;

/**
 * Replaces what an element contains. Where a link or button had the focus, or somebody presses one, the one that takes its place has that then.
 * @param {Element} parent
 * @param {...(Child | Child[])} children
 */
export function fill(parent, ...children) {
  const focused = document.activeElement;
  const toFocus = successor(parent, focused?.matches('a, button') ? focused : null);
  const toPress = successor(parent, pressed?.control);
  parent.replaceChildren(...nodes(children));
  toFocus()?.focus({ preventScroll: true });
  if (pressed) pressed.control = toPress() ?? pressed.control;
}

/** Finds what is in the place of a link or button once its parent has other children. @param {Element} parent @param {Element | null | undefined} one @returns {() => HTMLElement | undefined} */
function successor(parent, one) {
  if (!(one instanceof HTMLElement) || one === parent || !parent.contains(one)) return () => undefined;
  const place = alike(parent, one).indexOf(one);
  return () => alike(parent, one)[place];
}

/** Browsers forget a click if what is below the mouse is replaced before the button is up: it goes to what is there then. @param {MouseEvent} event */
function release(event) {
  const { target, control } = pressed ?? {};
  pressed = null;
  if (!target || target.isConnected || !(control instanceof HTMLElement)) return;
  if (event.button !== 0 || event.ctrlKey || event.metaKey || event.shiftKey || event.altKey) return;
  const isWithin = (/** @type {EventTarget | null} */ place) => place instanceof Node && control.contains(place);
  if (!isWithin(event.target)) return;
  // A browser that does not forget it has its own click come at once.
  const missing = setTimeout(() => control.click());
  document.addEventListener('click', (click) => isWithin(click.target) && clearTimeout(missing), { capture: true, once: true });
}

if (typeof document !== 'undefined') {
  document.addEventListener(
    'mousedown',
    ({ target }) => {
      pressed = target instanceof Element ? { target, control: target.closest(CONTROL) } : null;
    },
    { capture: true },
  );
  document.addEventListener('mouseup', release, { capture: true });
}

/** Links or buttons of the same name as another one. @param {Element} parent @param {HTMLElement} one */
function alike(parent, one) {
  const name = (/** @type {Element} */ of) => of.getAttribute('aria-label') ?? of.textContent;
  const all = /** @type {HTMLElement[]} */ ([...parent.querySelectorAll(one.localName)]);
  return all.filter((other) => name(other) === name(one));
}

/** @param {(Child | Child[])[]} children @returns {(Node | string)[]} */
function nodes(children) {
  /** @type {(Node | string)[]} */
  const found = [];
  for (const child of children.flat()) {
    if (child === null || child === undefined || child === false) continue;
    found.push(child instanceof Node ? child : String(child));
  }
  return found;
}

/** @param {HTMLElement | SVGElement} made @param {Props} props */
function dress(made, props) {
  for (const [name, value] of Object.entries(props)) {
    if (value === null || value === undefined || value === false) continue;
    if (typeof value === 'function') {
      made.addEventListener(name.slice(2), /** @type {EventListener} */ (value));
    } else if (name === 'style') {
      for (const [key, part] of Object.entries(/** @type {Record<string, unknown>} */ (value))) {
        made.style.setProperty(key, String(part));
      }
    } else {
      made.setAttribute(name, value === true ? '' : String(value));
    }
  }
}

/** Names beside each other. One that is written from right to left does not reorder what is around it. @param {string[]} names @returns {Child[]} */
export const beside = (...names) => names.flatMap((name, at) => [at > 0 && ' ', make('bdi', {}, name)]);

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
  menu: 'M2 3H10M2 6H10M2 9H10',
};

/**
 * A sign of 12 px in the colour of the text around it; screen readers pass over it.
 * @param {keyof typeof ICONS} name
 */
export function icon(name) {
  return svg('svg', { class: `i ${name}`, viewBox: '0 0 12 12', 'aria-hidden': 'true' }, svg('path', { d: ICONS[name] }));
}

/**
 * The element that a page knows to be there.
 * @template {Element} T
 * @param {ParentNode} root
 * @param {string} selector
 * @param {new () => T} type
 * @returns {T}
 */
export function find(root, selector, type) {
  const found = root.querySelector(selector);
  if (!(found instanceof type)) throw new Error(`no ${selector} on this page`);
  return found;
}

/** @type {Map<string, Promise<void>>} Style sheets by their address */
const styles = new Map();

/** Loads a style sheet, once. A page without its style sheet is still better than none. @param {string} href */
export function style(href) {
  const known = styles.get(href);
  if (known) return known;
  const loaded = new Promise((/** @type {(done: void) => void} */ done) => {
    document.head.append(make('link', { rel: 'stylesheet', href, onload: () => done(), onerror: () => done() }));
  });
  styles.set(href, loaded);
  return loaded;
}
