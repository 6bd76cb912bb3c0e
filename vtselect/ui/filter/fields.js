// Display names of fields and values: `resource_attr:service.name` is "service", and a duration has a unit.

import { duration } from '../shared/format.js';

/** In a filter, this stands for all fields of a span. */
export const ANY_FIELD = '*';

const LABELS = /** @type {Record<string, string>} */ ({
  'resource_attr:service.name': 'service',
  status_code: 'status',
  status_message: 'message',
  scope_name: 'scope',
  scope_version: 'scope version',
  parent_span_id: 'parent',
  trace_id: 'trace',
  span_id: 'span',
  'derived:operation': 'derived operation',
  'derived:peer': 'derived peer',
  'derived:error': 'derived error',
  'derived:outcome': 'derived outcome',
});

/** Fields that the server computes from others. */
export const DERIVED_FIELDS = ['derived:operation', 'derived:peer', 'derived:error', 'derived:outcome'];

/** The field with this label. "took" is an alias for the duration. @param {string} name */
export const fieldForLabel = (name) => (name === 'took' ? 'duration' : Object.keys(LABELS).find((field) => LABELS[field] === name));

/** Internal fields, and fields that have a more useful equivalent. */
const HIDDEN_FIELDS = new Set(['_msg', '_stream', '_stream_id', '_time', 'start_time_unix_nano', 'end_time_unix_nano', 'flags']);

/** @param {string} field */
export const isVisibleField = (field) => !HIDDEN_FIELDS.has(field) && !/^(event:event_time|.*dropped_.*_count)/.test(field);

export const EVENT_NAME = 'event:event_name';

/** Without its index, an event or link field matches any event or link. @param {string} field */
export const withoutIndex = (field) => field.replace(/^((?:event|link):.+):\d+$/, '$1');

/** The key of an attribute at any level; '' for other fields. @param {string} field */
export const attributeKey = (field) => /^(?:resource|scope|span|event:event|link:link)_attr:(.+)$/.exec(field)?.[1] ?? '';

/** The fields that an attribute key stands for: one at each level. @param {string} key */
export const attributeFields = (key) =>
  ['span_attr', 'resource_attr', 'scope_attr', 'event:event_attr', 'link:link_attr'].map((level) => `${level}:${key}`);

/** @param {string} field */
export function fieldLabel(field) {
  if (field === ANY_FIELD) return 'text';
  if (Object.hasOwn(LABELS, field)) return LABELS[field] ?? field;
  const attribute = /^(?:resource|scope|span)_attr:(.+)$/.exec(field);
  if (attribute) return attribute[1] ?? field;
  const event = /^(event|link):(?:(?:event|link)_)?(?:attr:)?(.+?)(?::\d+)?$/.exec(field);
  return event ? `${event[1]} ${event[2]}` : field;
}

const KINDS = ['unspecified', 'internal', 'server', 'client', 'producer', 'consumer'];
const STATUS = ['unset', 'ok', 'error'];

/** True if the field stores enum codes that are displayed as names. @param {string} field */
export const isEnumField = (field) => field === 'kind' || field === 'status_code';

/** True if the value is a name or a code of the enum field. @param {string} field @param {string} value */
export const isEnumValue = (field, value) =>
  (field === 'kind' ? KINDS : STATUS).some((name, code) => name === value.toLowerCase() || String(code) === value);

/** @param {string} field @param {string} value As stored in LogsQL */
export function formatValue(field, value) {
  if (value === '') return 'none';
  if (field === 'kind') return KINDS[Number(value)] || value;
  if (field === 'status_code') return STATUS[Number(value)] || value;
  if (field === 'duration' && /^\d+$/.test(value)) return duration(value);
  return value;
}
