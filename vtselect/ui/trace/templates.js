// Links to other systems, made from templates: `https://logs.example/?q={trace_id}&from={start-5s}`.

import { parseDuration } from '../shared/format.js';
import { toIso } from '../shared/time.js';

/** @typedef {import('../shared/types.js').LinkTemplate} LinkTemplate */
/** @typedef {{ trace_id: string, span_id?: string, start: bigint, end: bigint, attributes?: ReadonlyMap<string, string> }} TemplateValues */

/**
 * Expands a template. Returns null if a value is missing or the result is not an http(s) URL.
 * @param {string} url
 * @param {TemplateValues} values
 */
export function expandTemplate(url, values) {
  let complete = true;
  const expanded = url.replace(/\{([^{}]+)\}/g, (_, /** @type {string} */ name) => {
    const value =
      expandTime(name, values) ??
      (name === 'trace_id' ? values.trace_id : name === 'span_id' ? values.span_id : values.attributes?.get(name));
    if (!value) complete = false;
    return encodeURIComponent(value ?? '');
  });
  return complete && /^https?:\/\//i.test(expanded) ? expanded : null;
}

/** `start`, `end+5s`, `start-1m.ms`, `end.ms`. @param {string} name @param {TemplateValues} values */
function expandTime(name, values) {
  const parts = /^(start|end)(?:([+-])([\w.µ]+?))?(\.ms)?$/.exec(name);
  if (!parts) return undefined;
  const [, which, sign, offset = '', ms] = parts;
  const shift = offset ? parseDuration(offset) : 0;
  if (Number.isNaN(shift)) return undefined;
  const time = (which === 'start' ? values.start : values.end) + BigInt(Math.round(shift)) * (sign === '-' ? -1n : 1n);
  return ms ? String(time / 1_000_000n) : toIso(time);
}

/** @param {LinkTemplate[]} templates @param {string} on `trace`, `span` or an attribute's key @param {TemplateValues} values @returns {{ name: string, href: string }[]} */
export function externalLinksFor(templates, on, values) {
  return templates
    .filter((template) => template.on === on)
    .flatMap((template) => {
      const href = expandTemplate(template.url, values);
      return href ? [{ name: template.name, href }] : [];
    });
}
