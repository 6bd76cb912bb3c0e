// Service colors. They are assigned once to all services of the tenant, so that a service has the same color for every user and on every
// page, and up to twelve services all differ.

const PALETTE_SIZE = 12;

/** @type {Map<string, number>} */
const assigned = new Map();
/** The color indexes used since the palette was last exhausted. */
const used = new Set();

/** The preferred color, by hash, so that a service usually keeps its color when others come and go. @param {string} service */
function preferredColor(service) {
  let hash = 0x811c9dc5;
  for (let index = 0; index < service.length; index++) hash = Math.imul(hash ^ service.charCodeAt(index), 0x01000193);
  return (hash >>> 0) % PALETTE_SIZE;
}

/** Assigns the next free color to a service that has none. @param {string} service */
function assignColor(service) {
  if (used.size === PALETTE_SIZE) used.clear();
  let index = preferredColor(service);
  while (used.has(index)) index = (index + 1) % PALETTE_SIZE;
  used.add(index);
  assigned.set(service, index);
  return index;
}

/**
 * Reassigns all colors. Do not call it while a page is shown: parts drawn later would not match.
 * @param {string[]} services All services
 */
export function assignColors(services) {
  assigned.clear();
  used.clear();
  colorIndexes(services);
}

/** The color index of a service. The classes `s0` to `s11` set the CSS variable `--c`. @param {string} service */
export const colorIndex = (service) => assigned.get(service) ?? assignColor(service);

/** @param {Iterable<string>} services @returns {Map<string, number>} */
export const colorIndexes = (services) => new Map([...new Set(services)].sort().map((service) => [service, colorIndex(service)]));

/**
 * Resolves a CSS color to its current value, for drawing on a canvas.
 * @param {string} color Such as `var(--failed)`
 * @param {Element} [parent] The element whose styles apply
 */
export function resolveColor(color, parent = document.body) {
  const probe = document.createElement('i');
  probe.style.color = color;
  parent.append(probe);
  const found = getComputedStyle(probe).color;
  probe.remove();
  return found;
}
