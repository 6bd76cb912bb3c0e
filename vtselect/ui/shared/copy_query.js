// What a chart or table asked, to take along: as LogsQL, for a shell, or as a rule that alerts.

import { calls } from './address.js';
import { tenant } from './api.js';
import { icon, make } from './dom.js';
import { all } from './logsql.js';
import { choice, popup } from './popup.js';
import { copy } from './say.js';
import { times } from './time.js';

/** @typedef {{ filter: string, typed: string, range: import('./time.js').Range }} Asked `typed` is the filter without what is counted */
/** @typedef {{ path: string, params?: Record<string, string | number> }} Call What is asked where no LogsQL gives the same: `path` is below `/select/` */

/** @param {() => Promise<{ query: string, asked: Asked }>} what @param {Call} [call] */
export function copyQuery(what, call) {
  const button = make(
    'button',
    { type: 'button', class: 'quiet second copy-query', 'aria-label': 'Copy query', title: 'Copy query' },
    icon('copy'),
  );
  /** @param {() => void} close */
  const choices = (close) => {
    /** @param {string} text @param {string} name What the message calls it @param {(query: string, asked: Asked) => string} write */
    const copying = (text, name, write) =>
      choice(text, async () => {
        const { query, asked } = await what();
        close();
        await copy(write(query, asked), name);
      });
    return [
      call === undefined && copying('LogsQL', 'the query', (query) => query),
      copying('curl', 'the command', (query, asked) => curl(query, asked, call)),
      copying('Rule for vmalert', 'the rule', (_, asked) => rule(asked)),
    ];
  };
  return popup(button, choices, 'Copy query');
}

/** @param {string} text */
const quoted = (text) => `'${text.replace(/'/g, "'\\''")}'`;

/** @param {string} query @param {Asked} asked @param {Call} [call] */
export function curl(query, asked, { path, params = {} } = { path: 'logsql/query' }) {
  const { start, end } = times(asked.range);
  const headers = Object.entries(tenant())
    .map(([name, value]) => ` -H ${quoted(`${name}: ${value}`)}`)
    .join('');
  const more = Object.entries({ ...params, query }).map(([name, value]) => ` \\\n  --data-urlencode ${quoted(`${name}=${value}`)}`);
  return `curl ${quoted(`${location.origin}${calls()}${path}`)}${headers} -d start=${start} -d end=${end}${more.join('')}`;
}

/** Fires when more than 5 % of the last five minutes failed; its link opens this page with what differs. @param {Asked} asked */
export function rule(asked) {
  const link = new URL(location.href);
  link.search = new URLSearchParams({ q: asked.typed, tab: 'differs', select: 'failed', range: '30m' }).toString();
  return `groups:
  - name: traces
    type: vlogs
    interval: 1m
    rules:
      - alert: ManyFailed
        expr: ${JSON.stringify(`${all('_time:5m', asked.filter)} | stats count() total, count() if (status_code:=2) failed | math failed / total as share | filter share:>0.05 | stats max(share) share`)}
        for: 2m
        annotations:
          summary: More than 5 % fail
          link: ${JSON.stringify(link.href)}
`;
}
