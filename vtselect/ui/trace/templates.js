// Links to other systems, made from templates: `https://logs.example/?q={trace_id}&from={start-5s}`.

import { readDuration } from '../shared/format.js';
import { iso } from '../shared/time.js';

/** @typedef {import('../shared/types.js').LinkTemplate} LinkTemplate */
/** @typedef {{ trace_id: string, span_id?: string, start: bigint, end: bigint, attributes?: ReadonlyMap<string, string> }} Known */

/**
 * The address of a link; nothing where a value is missing, or for what is no web address.
 * @param {string} url @param {Known} known
 */
export function address(url, known) {
  let complete = true;
  const made = url.replace(/\{([^{}]+)\}/g, (_, /** @type {string} */ name) => {
    const value =
      time(name, known) ?? (name === 'trace_id' ? known.trace_id : name === 'span_id' ? known.span_id : known.attributes?.get(name));
    if (!value) complete = false;
    return encodeURIComponent(value ?? '');
  });
  return complete && /^https?:\/\//i.test(made) ? made : null;
}

/** `start`, `end+5s`, `start-1m.ms`, `end.ms`. @param {string} name @param {Known} known */
function time(name, known) {
  const parts = /^(start|end)(?:([+-])([\w.µ]+?))?(\.ms)?$/.exec(name);
  if (!parts) return undefined;
  const [, which, sign, by = '', ms] = parts;
  const shift = by ? readDuration(by) : 0;
  if (Number.isNaN(shift)) return undefined;
  const at = (which === 'start' ? known.start : known.end) + BigInt(Math.round(shift)) * (sign === '-' ? -1n : 1n);
  return ms ? String(at / 1_000_000n) : iso(at);
}

/** @param {LinkTemplate[]} templates @param {string} on `trace`, `span` or an attribute's key @param {Known} known @returns {{ name: string, href: string }[]} */
export function linksOn(templates, on, known) {
  return templates
    .filter((template) => template.on === on)
    .flatMap((template) => {
      const href = address(template.url, known);
      return href ? [{ name: template.name, href }] : [];
    });
}
