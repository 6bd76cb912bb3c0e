// One service: versions side by side, operations, errors, and who calls whom.

import { link } from '../shared/address.js';
import { rows } from '../shared/api.js';
import { place } from '../shared/colour.js';
import { fill, make } from '../shared/dom.js';
import { count } from '../shared/format.js';
import { latestUnlessHere } from '../shared/latest.js';
import { SERVICE, is, lacks } from '../shared/logsql.js';
import { notice } from '../shared/notice.js';
import { Part } from '../shared/part.js';
import { iso, moment, range, when } from '../shared/time.js';
import { copyQuery } from '../shared/copy_query.js';
import { table } from '../shared/table.js';
import { callOf, callsOf } from '../map/calls.js';
import { callTable } from '../map/table.js';
import { measure, measureQuery } from './measures.js';
import { measuredTable } from './table.js';

/** @typedef {import('./measures.js').Measured} Measured */

const VERSION = 'resource_attr:service.version';
const REQUESTS = 'kind:in(2,5)';

/** @param {HTMLElement} root @param {string} service @param {AbortSignal} signal */
export function oneService(root, service, signal) {
  const only = is(SERVICE, service);
  const requests = `${only} ${REQUESTS}`;
  /** @param {string} title @param {(part: Part) => void} show @param {string} query @param {import('../shared/copy_query.js').Call} [call] */
  const section = (title, show, query, call) => {
    const part = new Part(make('div', {}), signal);
    show(part);
    return make(
      'section',
      {},
      make(
        'div',
        { class: 'title' },
        make('h2', {}, title),
        copyQuery(async () => ({ query, asked: { filter: requests, typed: only, range: range() } }), call),
      ),
      part.element,
    );
  };
  /** @param {Part} part @param {string} field @param {string} title @param {(value: string) => string} filter */
  const measured = (part, field, title, filter) =>
    void part.show(
      (stop) => measure(requests, [field], range(), stop),
      (found, body) => {
        if (found.measured.length === 0) return fill(body, make('p', { class: 'none' }, 'It served no requests in this time.'));
        return fill(
          body,
          measuredTable(title, found.measured, ({ values: [value = ''] }) =>
            make('a', { class: 'whole', href: link('', { q: filter(value) }) }, make('b', {}, value || 'none')),
          ),
        );
      },
    );
  const absent = new Part(make('div', {}), signal);
  void absent.show(
    (stop) => latestUnlessHere(only, range(), stop),
    (instead, body) => fill(body, instead.length > 0 && notice('It sent no spans in this time', instead)),
  );
  fill(
    root,
    make(
      'div',
      { class: 'line head' },
      make('h1', {}, make('span', { class: `mark s${place(service)}` }), service),
      make('a', { class: 'act', href: link('', { q: only }) }, 'Explore'),
      make('a', { class: 'act', href: link('map', { service }) }, 'Map'),
      make('a', { class: 'act', href: link('live', { q: only }) }, 'Live'),
      make('a', { class: 'second', href: link('services') }, 'All services'),
    ),
    absent.element,
    section(
      'Versions',
      (part) => measured(part, VERSION, 'Version', (version) => `${only} ${version ? is(VERSION, version) : lacks(VERSION)}`),
      measureQuery(requests, [VERSION]),
    ),
    section(
      'Operations',
      (part) => measured(part, 'name', 'Operation', (name) => `${only} ${is('name', name)}`),
      measureQuery(requests, ['name']),
    ),
    section('Errors', (part) => errors(part, only), errorQuery(only)),
    section('Callers and callees', (part) => neighbours(part, service), '*', callOf({ service, depth: 1 })),
  );
}

/** @param {string} only */
const errorQuery = (only) =>
  `${only} status_code:=2 | collapse_nums at status_message | stats by (name, status_message) count() hits, max(_time) last, row_max(_time, trace_id, span_id) example | sort by (hits desc) limit 10`;

/** @param {Part} part @param {string} only */
function errors(part, only) {
  const now = range();
  void part.show(
    (stop) => rows(errorQuery(only), { start: iso(now.from), end: iso(now.to) }, { signal: stop }),
    ({ rows: found }, body) => {
      if (found.length === 0) return fill(body, make('p', { class: 'none' }, 'Nothing failed.'));
      return fill(
        body,
        make(
          'div',
          { class: 'scroll' },
          table(
            'errors',
            [['Failed', 'n first'], 'Operation', 'Message', 'Last'],
            found.map((row) => {
              const example = JSON.parse(row.example ?? '{}');
              return make(
                'tr',
                {},
                make('td', { class: 'n first' }, make('b', {}, count(row.hits ?? 0))),
                make(
                  'td',
                  { class: 'what cut' },
                  make(
                    'a',
                    { class: 'whole', href: link(`trace/${example.trace_id}`, { span: example.span_id, from: null }) },
                    make('b', {}, row.name),
                  ),
                ),
                make('td', { class: 'message cut' }, row.status_message || 'no message'),
                make('td', { class: 'second' }, when(moment(row.last ?? '') ?? 0n)),
              );
            }),
          ),
        ),
      );
    },
  );
}

/** @param {Part} part @param {string} service */
function neighbours(part, service) {
  void part.show(
    (stop) => callsOf({ query: '*', range: range(), service, depth: 1 }, stop),
    ({ calls }, body) => {
      const own = calls.filter((call) => call.caller === service || call.callee === service);
      fill(body, own.length ? callTable(own) : make('p', { class: 'none' }, 'It calls nobody, and nobody calls it.'));
    },
  );
}
