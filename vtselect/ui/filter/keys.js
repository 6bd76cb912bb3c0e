// The fields that the left side of a typed comparison stands for. An attribute key stands for that key at every level. Pure.

import { OUTCOME, SERVICE, escapeRegExp } from '../shared/logsql.js';
import { FIELD_PREFIX } from './comparison.js';
import { EVENT_NAME, attributeFields, attributeKey, fieldForLabel, fieldLabel, isEnumField, isEnumValue } from './fields.js';

/** @typedef {import('./parse.js').Condition} Condition */
/** @typedef {import('./comparison.js').TypedComparison} TypedComparison */

/** The names that LogsQL gives to the parts of a span. */
const SPAN_FIELD = new RegExp(
  `^(${FIELD_PREFIX}.+|name|kind|duration|flags|status_(code|message)|(trace|span|parent_span)_id|trace_state|scope_(name|version)|` +
    '(start|end)_time_unix_nano|dropped_\\w+_count|_time|_stream|_stream_id)$',
  's',
);

/** The tags under which Jaeger shows span fields. */
const JAEGER_TAGS = new Map([
  ['span.kind', 'kind'],
  ['otel.status_code', 'status_code'],
  ['otel.status_description', 'status_message'],
  ['otel.scope.name', 'scope_name'],
  ['otel.scope.version', 'scope_version'],
  ['otel.library.name', 'scope_name'],
  ['otel.library.version', 'scope_version'],
  ['event', EVENT_NAME],
  ['event name', EVENT_NAME],
]);

/** These keys mean the resource only, because the pickers write them, and summaries answer a filter on them without reading spans. */
const RESOURCE_KEYS = new Map([
  ['service', SERVICE],
  ...['service.name', 'deployment.environment.name', 'deployment.environment'].map(
    (key) => /** @type {const} */ ([key, `resource_attr:${key}`]),
  ),
]);

/** The HTTP status in current and older conventions. */
const HTTP_STATUS_FIELDS = ['span_attr:http.response.status_code', 'span_attr:http.status_code'];

/** A number, possibly with units: `5`, `1.5 s`, `1m30s`, `2KiB`. */
const QUANTITY = /^-?([\d.]+ ?[a-zµ]{1,3} ?)*[\d.]*$/i;
const DURATION = /^[\d.]+$|^([\d.]+ ?(ns|us|µs|ms|s|m|h|d) ?)+$/;

/** True if LogsQL knows the field by this name. @param {string} name */
export const isSpanField = (name) => SPAN_FIELD.test(name);

/** @param {string} key */
export const isResourceKey = (key) => RESOURCE_KEYS.has(key);

/** The span field that the UI or Jaeger shows under this name, if any. @param {string} key */
export const namedField = (key) => (isSpanField(key) ? key : (RESOURCE_KEYS.get(key) ?? fieldForLabel(key) ?? JAEGER_TAGS.get(key)));

/** The left side that stands for the field. @param {string} field */
export function keyOf(field) {
  if (field === EVENT_NAME || fieldForLabel(fieldLabel(field)) === field) return fieldLabel(field);
  const key = attributeKey(field);
  if (!key) return field;
  if (isResourceKey(key) && RESOURCE_KEYS.get(key) !== field) return field;
  const name = isSpanField(key) ? field : key;
  return /^-|[=~<>!:]/.test(name) ? JSON.stringify(name) : name;
}

/**
 * The alternative conditions that a comparison stands for, and whether its left side is known. Without conditions, it can only be text.
 * @param {TypedComparison} typed
 * @param {string[]} knownFields
 * @param {string} [alias] The field that other tools know by this key
 * @returns {{ conditions: Condition[], isKnown: boolean }}
 */
export function resolveComparison(typed, knownFields, alias) {
  const { key, comparison, value } = typed;
  if (/^[<>]/.test(comparison) && !QUANTITY.test(value)) return { conditions: [], isKnown: false };
  const isAttribute = knownFields.some((field) => attributeKey(field) === key);
  const onAttributes = attributeFields(key).map((field) => conditionOn(field, typed));
  if (key === 'error' && comparison === '=' && /^(true|false)$/i.test(value)) {
    const not = typed.not !== (value.toLowerCase() === 'false');
    const flags = isAttribute ? onAttributes.map((condition) => ({ ...condition, value: 'true', not })) : [];
    return { conditions: [{ field: OUTCOME, comparison, value: 'failed', not }, ...flags], isKnown: true };
  }
  const field = namedField(key) ?? alias;
  const onField = field ? spanFieldConditions(field, typed) : [];
  if (onField.length === 0) return { conditions: onAttributes, isKnown: isAttribute };
  // A name such as `message` may also be an attribute key.
  const isAmbiguous = isAttribute && !isSpanField(key) && !isResourceKey(key);
  return { conditions: isAmbiguous ? [...onField, ...onAttributes] : onField, isKnown: true };
}

/** Empty if the field cannot have the value, as in `status: pending`. @param {string} field @param {TypedComparison} typed */
function spanFieldConditions(field, typed) {
  const { value } = typed;
  if (field === 'duration') {
    // The default unit is milliseconds.
    const time = /^[\d.]+$/.test(value) ? `${value}ms` : value.replaceAll(' ', '');
    return value === '' || DURATION.test(value) ? [conditionOn(field, { ...typed, value: time })] : [];
  }
  // A number such as 404 means the HTTP status, not the span status.
  if (field === 'status_code' && /^[1-5]\d\d$/.test(value)) return HTTP_STATUS_FIELDS.map((http) => conditionOn(http, typed));
  // No status is called "failed", but the outcome is.
  if (field === 'status_code' && value === 'failed') return [conditionOn(OUTCOME, typed)];
  return isEnumField(field) && value !== '' && !isEnumValue(field, value) ? [] : [conditionOn(field, typed)];
}

/**
 * Outside quotes, `*` stands for any characters.
 * @param {string} field
 * @param {Pick<TypedComparison, 'comparison' | 'value' | 'not' | 'isQuoted'>} typed
 * @returns {Condition}
 */
export function conditionOn(field, { comparison, value, not, isQuoted }) {
  if (isQuoted && comparison === '=' && value === '') return { field, comparison: 'exists', value, not: !not };
  if (isQuoted || !'=:'.includes(comparison) || !value.includes('*')) return { field, comparison, value, not };
  if (value === '*') return { field, comparison: 'exists', value: '', not };
  const pattern = value.split('*').map(escapeRegExp).join('.*');
  return { field, comparison: '~', value: comparison === '=' ? `^${pattern}$` : pattern, not };
}
