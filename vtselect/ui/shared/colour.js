// Colours of services. They are dealt once to all services of the tenant, so that everybody sees a service in the same colour on every
// page, and so that up to twelve services all differ.

const PLACES = 12;

/** @type {Map<string, number>} */
const dealt = new Map();
/** The places that were dealt since all were last. */
const taken = new Set();

/** Where a service would like to be: so it mostly keeps its colour when others come and go. @param {string} service */
function wish(service) {
  let hash = 0x811c9dc5;
  for (let at = 0; at < service.length; at++) hash = Math.imul(hash ^ service.charCodeAt(at), 0x01000193);
  return (hash >>> 0) % PLACES;
}

/** Gives a service that has none yet the next free place. @param {string} service */
function deal(service) {
  if (taken.size === PLACES) taken.clear();
  let at = wish(service);
  while (taken.has(at)) at = (at + 1) % PLACES;
  taken.add(at);
  dealt.set(service, at);
  return at;
}

/** Deals anew. Not while a page is shown, whose colours would then differ from those drawn later. @param {string[]} services All there are */
export function dealColours(services) {
  dealt.clear();
  taken.clear();
  places(services);
}

/** The class `s0` to `s11` sets the colour `--c`. @param {string} service */
export const place = (service) => dealt.get(service) ?? deal(service);

/** @param {Iterable<string>} services @returns {Map<string, number>} */
export const places = (services) => new Map([...new Set(services)].sort().map((service) => [service, place(service)]));

/**
 * What a colour of the style sheet is now, for drawing on a canvas.
 * @param {string} colour Such as `var(--failed)`
 * @param {Element} [near] Where the theme is read
 */
export function resolved(colour, near = document.body) {
  const probe = document.createElement('i');
  probe.style.color = colour;
  near.append(probe);
  const found = getComputedStyle(probe).color;
  probe.remove();
  return found;
}
