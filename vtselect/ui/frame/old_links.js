// Redirects bookmarked links from other UIs: Jaeger's pages under `/ui`, and the VictoriaTraces UI.

import { basePath, navigate, pagePath } from '../shared/address.js';
import { toIso, parseTime } from '../shared/time.js';

/** Replaces a legacy URL with its equivalent in this UI. */
export function redirectLegacyUrl() {
  const to = translateLegacyUrl(pagePath(), location.search, location.hash);
  if (to !== null) navigate(basePath() + to, { replace: true });
}

/**
 * @param {string} page Path relative to the base
 * @param {string} search
 * @param {string} hash
 * @returns {string | null} Path and parameters relative to the base, or null if the URL is not a legacy one
 */
export function translateLegacyUrl(page, search, hash) {
  const params = new URLSearchParams(search);
  if (hash.startsWith('#/')) return translateFragment(hash.slice(2));
  if (page === 'search') return translateJaegerSearch(params);
  if (page.startsWith('trace/') && params.has('uiFind')) {
    params.set('find', params.get('uiFind') ?? '');
    params.delete('uiFind');
    return `${page}?${params}`;
  }
  return null;
}

/** `#/?query=…&g0.range_input=1h&g0.end_input=…&accountID=…&projectID=…`. @param {string} hash */
function translateFragment(hash) {
  const old = new URLSearchParams(hash.replace(/^[^?]*\??/, ''));
  const params = new URLSearchParams();
  const [query = '', id = ''] = [
    old.get('query') ?? old.get('g0.expr') ?? '',
    /[0-9a-f]{32}/i.exec(old.get('trace_id') ?? hash.split('?')[0] ?? '')?.[0],
  ];
  const [account, project] = [old.get('accountID'), old.get('projectID')];
  if (account || project) params.set('tenant', `${account || 0}:${project || 0}`);
  if (id) return `trace/${id.toLowerCase()}${params.size ? `?${params}` : ''}`;
  if (query && query !== '*') params.set('q', query);
  const last = old.get('g0.range_input');
  const end =
    old.get('g0.relative_time') && old.get('g0.relative_time') !== 'none' ? null : parseTime(inUtc(old.get('g0.end_input') ?? ''));
  if (last && end !== null) {
    const from = parseTime(`now-${last}`, Number(end / 1_000_000n));
    if (from !== null) params.set('from', toIso(from));
    params.set('to', toIso(end));
  } else if (last) params.set('range', last);
  if (query) params.set('of', 'spans');
  return params.size ? `?${params}` : '';
}

/** The VictoriaTraces UI omits the time zone, which is UTC. @param {string} text */
const inUtc = (text) => text.replace(/^[\d-]+[T ][\d:.]+$/, '$&Z');

/** Jaeger tags that correspond to span fields. */
const TAG_FIELDS = new Map([
  ['span.kind', 'kind'],
  ['otel.status_code', 'status_code'],
  ['otel.status_description', 'status_message'],
  ['otel.scope.name', 'scope_name'],
  ['otel.scope.version', 'scope_version'],
]);

/** As in `attributeFields`, which is not imported because every page loads this module. */
const LEVELS = ['span_attr', 'resource_attr', 'scope_attr', 'event:event_attr', 'link:link_attr'];

/** `/search?service=…&operation=…&tags={…}&minDuration=…&start=…&end=…` in microseconds. @param {URLSearchParams} old */
function translateJaegerSearch(old) {
  /** @param {string} text */
  const quoted = (text) => JSON.stringify(text);
  const parts = [];
  const service = old.get('service');
  const operation = old.get('operation');
  if (service) parts.push(`"resource_attr:service.name":=${quoted(service)}`);
  if (operation && operation !== 'all') parts.push(`name:=${quoted(operation)}`);
  if (old.get('minDuration')) parts.push(`duration:>=${old.get('minDuration')}`);
  if (old.get('maxDuration')) parts.push(`duration:<=${old.get('maxDuration')}`);
  for (const [key, value] of Object.entries(parseTags(old.get('tags') ?? ''))) {
    const field = TAG_FIELDS.get(key);
    if (key === 'error') parts.push(`${value === 'true' ? '' : '!'}"derived:outcome":=failed`);
    else if (field) parts.push(`${field}:=${quoted(value)}`);
    else parts.push(`(${LEVELS.map((level) => `${quoted(`${level}:${key}`)}:=${quoted(value)}`).join(' or ')})`);
  }
  const params = new URLSearchParams({ q: parts.join(' '), of: 'spans' });
  const [start, end] = [parseTime(old.get('start') ?? ''), parseTime(old.get('end') ?? '')];
  const custom = !old.get('lookback') || old.get('lookback') === 'custom';
  if (custom && start !== null && end !== null) {
    params.set('from', toIso(start));
    params.set('to', toIso(end));
  } else if (old.get('lookback')) params.set('range', old.get('lookback') ?? '');
  return `?${params}`;
}

/** JSON, or `key=value key="a value"`. @param {string} text @returns {Record<string, string>} */
function parseTags(text) {
  try {
    return Object.fromEntries(Object.entries(JSON.parse(text)).map(([key, value]) => [key, String(value)]));
  } catch {
    return Object.fromEntries(
      [...text.matchAll(/([^\s=]+)=(?:"([^"]*)"|(\S*))/g)].map((found) => [found[1] ?? '', found[2] ?? found[3] ?? '']),
    );
  }
}
