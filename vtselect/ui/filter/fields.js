// What fields and their values are called: `resource_attr:service.name` is "service", a duration has a unit.

import { duration } from '../shared/format.js';

const LABELS = /** @type {Record<string, string>} */ ({
  'resource_attr:service.name': 'service',
  status_code: 'status',
  status_message: 'message',
  scope_name: 'scope',
  scope_version: 'scope version',
  parent_span_id: 'parent',
  trace_id: 'trace',
  span_id: 'span',
});

/** The field that has a label of its own; tables call the duration "took". @param {string} name */
export const labelled = (name) => (name === 'took' ? 'duration' : Object.keys(LABELS).find((field) => LABELS[field] === name));

/** Fields that say nothing to people, or that have a better one beside them. */
const HIDDEN = new Set(['_msg', '_stream', '_stream_id', '_time', 'start_time_unix_nano', 'end_time_unix_nano', 'flags']);

/** @param {string} field */
export const isShown = (field) => !HIDDEN.has(field) && !/^(event:event_time|.*dropped_.*_count)/.test(field);

/** @param {string} field */
export function label(field) {
  const known = LABELS[field];
  if (known) return known;
  const attribute = /^(?:resource|scope|span)_attr:(.+)$/.exec(field);
  if (attribute) return attribute[1] ?? field;
  const event = /^(event|link):(?:(?:event|link)_)?(?:attr:)?(.+?)(?::\d+)?$/.exec(field);
  return event ? `${event[1]} ${event[2]}` : field;
}

/** Where an attribute stands, for two of the same name. @param {string} field */
export function level(field) {
  return /^(resource|scope|span)_attr:/.exec(field)?.[1] ?? '';
}

const KINDS = ['unspecified', 'internal', 'server', 'client', 'producer', 'consumer'];
const STATUS = ['unset', 'ok', 'error'];

/** Whether people know its values by other names than those that are stored. @param {string} field */
export const isCoded = (field) => field === 'kind' || field === 'status_code';

/** @param {string} field @param {string} value As LogsQL has it */
export function shownValue(field, value) {
  if (value === '') return 'none';
  if (field === 'kind') return KINDS[Number(value)] || value;
  if (field === 'status_code') return STATUS[Number(value)] || value;
  if (field === 'duration' && /^\d+$/.test(value)) return duration(value);
  return value;
}
