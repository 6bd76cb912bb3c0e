// Copies the query behind a chart or table: as LogsQL, as a curl command, or as an alerting rule.

import { pagePath, pageUrl, apiBase, getParam } from './address.js';
import { tenantHeaders } from './api.js';
import { icon, make } from './dom.js';
import { environmentFilter } from './environment.js';
import { FAILED_FILTER, allOf } from './logsql.js';
import { popupItem, popup } from './popup.js';
import { copyText } from './toast.js';
import { rangeParams } from './time.js';
import { joinTerms, parseFilter, parseTerm } from '../filter/parse.js';

/**
 * @typedef {{ filter: string, typed: string, range: import('./time.js').TimeRange }} QueryScope `typed` is the filter without the span type
 */
/**
 * @typedef {{ path: string, params?: Record<string, string | number> }} ApiRequest The API request, for data that no LogsQL query
 *   returns. `path` is relative to `/select/`
 */

/** @param {() => Promise<{ query: string, scope: QueryScope }>} getQuery @param {ApiRequest} [call] */
export function copyQueryButton(getQuery, call) {
  const button = make(
    'button',
    { type: 'button', class: 'quiet second copy-query', 'aria-label': 'Copy query', title: 'Copy query' },
    icon('copy'),
  );
  /** @param {() => void} close */
  const choices = (close) => {
    /**
     * @param {string} text
     * @param {string} name Name for the confirmation message
     * @param {(query: string, scope: QueryScope) => string} format
     */
    const copyChoice = (text, name, format) =>
      popupItem(text, async () => {
        const { query, scope } = await getQuery();
        close();
        await copyText(format(query, scope), name);
      });
    return [
      call === undefined && copyChoice('LogsQL', 'the query', withEnvironment),
      copyChoice('curl', 'the command', (query, scope) => curlCommand(query, scope, call)),
      copyChoice('Rule for vmalert', 'the rule', (_, scope) => alertRule(scope)),
    ];
  };
  return popup(button, choices, 'Copy query');
}

/** @param {string} query LogsQL */
function withEnvironment(query) {
  if (!getParam('env')) return query;
  const { parts, pipes } = parseFilter(query);
  return joinTerms([...parts, parseTerm(environmentFilter())], pipes);
}

/** @param {string} text */
const shellQuote = (text) => `'${text.replace(/'/g, "'\\''")}'`;

/** @param {string} query @param {QueryScope} scope @param {ApiRequest} [call] */
export function curlCommand(query, scope, { path, params = {} } = { path: 'logsql/query' }) {
  const { start, end } = rangeParams(scope.range);
  const headers = Object.entries(tenantHeaders())
    .map(([name, value]) => ` -H ${shellQuote(`${name}: ${value}`)}`)
    .join('');
  const members = getParam('members');
  const dataArguments = Object.entries({
    ...params,
    query,
    ...(members && { members }),
    ...(getParam('env') && { extra_filters: environmentFilter() }),
  }).map(([name, value]) => ` \\\n  --data-urlencode ${shellQuote(`${name}=${value}`)}`);
  return `curl ${shellQuote(`${location.origin}${apiBase()}${path}`)}${headers} -d start=${start} -d end=${end}${dataArguments.join('')}`;
}

/** Selects spans by their end, so that a rule also sees those that took longer than its window. */
const ENDED_RECENTLY = '_time:7d end_time_unix_nano:>now-5m end_time_unix_nano:<=now';

/** A rule that fires if more than 5 % failed in the last five minutes. Its link opens the Differences tab. @param {QueryScope} scope */
export function alertRule(scope) {
  const link = new URL(pageUrl(pagePath(), { q: scope.typed, tab: 'differs', select: 'failed', range: '30m' }), location.href);
  return `groups:
  - name: traces
    type: vlogs
    interval: 1m
    rules:
      - alert: ManyFailed
        expr: ${JSON.stringify(`${allOf(ENDED_RECENTLY, scope.filter, environmentFilter())} | stats count() total, count() if (${FAILED_FILTER}) failed | math failed / total as share | filter share:>0.05 | stats max(share) share`)}
        for: 2m
        annotations:
          summary: More than 5 % fail
          link: ${JSON.stringify(link.href)}
`;
}
