// Parsing spans from OTLP/JSON, Jaeger files and LogsQL rows, and building links to other systems.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { jaegerOutline, jaegerSpan } from '../../vtselect/ui/trace/jaeger.js';
import { prettyJson } from '../../vtselect/ui/trace/pretty_json.js';
import { readOtlp } from '../../vtselect/ui/trace/otlp.js';
import { readOutline, serviceOf } from '../../vtselect/ui/trace/outline.js';
import { expandTemplate, externalLinksFor } from '../../vtselect/ui/trace/templates.js';

test('OTLP values are preserved', () => {
  const attributes = [
    { key: 'text', value: { stringValue: 'a' } },
    { key: 'large', value: { intValue: '9007199254740993' } },
    { key: 'flag', value: { boolValue: false } },
    { key: 'list', value: { arrayValue: { values: [{ intValue: '1' }, { stringValue: 'b' }] } } },
    { key: 'none', value: {} },
  ];
  const [span] = readOtlp({
    resourceSpans: [
      {
        resource: { attributes: [{ key: 'service.name', value: { stringValue: 'shop' } }] },
        scopeSpans: [
          {
            scope: { name: 'lib', version: '1' },
            spans: [
              {
                spanId: 'aa',
                startTimeUnixNano: '1763000000000000000',
                attributes,
                status: { code: 2, message: 'no' },
                droppedEventsCount: 3,
                events: [{ name: 'late', timeUnixNano: '1763000000000000250' }],
                links: [{ traceId: 'bb', spanId: 'cc' }],
              },
            ],
          },
        ],
      },
    ],
  });
  assert.ok(span);
  assert.deepEqual(
    span.attributes.map(({ key, value }) => `${key}=${value}`),
    ['flag=false', 'large=9007199254740993', 'list=[1,"b"]', 'none=', 'text=a'],
  );
  assert.deepEqual([span.message, span.events[0]?.at, span.links[0]?.traceId, span.dropped], ['no', 250, 'bb', ['3 events']]);
  assert.deepEqual(
    span.scope.map(({ value }) => value),
    ['lib', '1'],
  );
});

test('a Jaeger trace is parsed with parents, failures and links', () => {
  const trace = {
    traceID: 'aa',
    processes: { p1: { serviceName: 'shop', tags: [{ key: 'host', type: 'string', value: 'h1' }] } },
    spans: [
      {
        traceID: 'aa',
        spanID: '2',
        operationName: 'get',
        processID: 'p1',
        startTime: 2000,
        duration: 500,
        tags: [
          { key: 'error', type: 'bool', value: true },
          { key: 'span.kind', type: 'string', value: 'client' },
        ],
        references: [
          { refType: 'FOLLOWS_FROM', traceID: 'ff', spanID: '9' },
          { refType: 'CHILD_OF', traceID: 'aa', spanID: '1' },
        ],
        logs: [{ timestamp: 2100, fields: [{ key: 'event', type: 'string', value: 'retry' }] }],
      },
      { traceID: 'aa', spanID: '1', operationName: 'root', processID: 'p1', startTime: 1000, duration: 3000, tags: [], references: [] },
      {
        traceID: 'aa',
        spanID: '3',
        operationName: 'lost',
        processID: 'p1',
        startTime: 3000,
        duration: 1,
        references: [{ refType: 'CHILD_OF', traceID: 'aa', spanID: '7' }],
      },
    ],
  };
  const parsed = readOutline(jaegerOutline(trace));
  assert.deepEqual([[...parsed.parent], [...parsed.start], [...parsed.status], parsed.kind[1]], [[-1, 0, -2], [0, 1e6, 2e6], [0, 2, 0], 3]);
  assert.equal(serviceOf(parsed, 1), 'shop');
  const details = jaegerSpan(trace, trace.spans[0]);
  assert.deepEqual(
    [details.events[0], details.links[0]?.traceId, details.resource.length],
    [{ name: 'retry', at: 100_000, attributes: [] }, 'ff', 2],
  );
});

test('the parents in a Jaeger trace follow the rules for stored traces', () => {
  /** @param {[string, string, string][]} rows The ID, the parent's ID and the kind of each span */
  const parents = (rows) => {
    const spans = rows.map(([spanID, parentSpanID, kind], startTime) => ({
      spanID,
      parentSpanID,
      startTime,
      tags: [{ key: 'span.kind', value: kind }],
    }));
    return jaegerOutline({ spans }).spans.parent;
  };
  const repeatedId = parents([
    ['2', '1', 'internal'],
    ['1', '', 'internal'],
    ['1', '', 'internal'],
  ]);
  assert.deepEqual(repeatedId, [1, -1, -1]);
  for (const serverParent of ['1', '']) {
    const sharedId = parents([
      ['1', '', 'server'],
      ['2', '1', 'client'],
      ['2', serverParent, 'server'],
      ['3', '2', 'internal'],
    ]);
    assert.deepEqual(sharedId, [-1, 0, 1, 2]);
  }
  const unrelatedServer = parents([
    ['1', '', 'server'],
    ['2', '1', 'client'],
    ['3', '1', 'client'],
    ['2', '3', 'server'],
  ]);
  assert.deepEqual(unrelatedServer, [-1, 0, 0, 2]);
});

test('JSON is pretty-printed with its numbers unchanged, and other text is left alone', () => {
  const text = String.raw`{"id":9007199254740993,"none":{},"list":[1.0,"]"],"of":[{"say":"a\nb \u00e4\\n"}]}`;
  const lines = ['{', '  "id": 9007199254740993,', '  "none": {},', '  "list": [1.0, "]"],', '  "of": [', '    {', '      "say": "a'];
  assert.equal(prettyJson(text), [...lines, '        b ä\\n"', '    }', '  ]', '}'].join('\n'));
  for (const other of ['{cut: off', '[INFO] started', '"text"']) assert.equal(prettyJson(other), other);
});

test('links to other systems are escaped, and omitted if a value is missing', () => {
  const values = {
    trace_id: 'ab',
    start: 1_763_000_000_000_000_000n,
    end: 1_763_000_001_000_000_000n,
    attributes: new Map([['service.name', 'a&b']]),
  };
  assert.equal(
    expandTemplate('https://logs.example/?q={trace_id}&s={service.name}&from={start-5s}&to={end.ms}', values),
    'https://logs.example/?q=ab&s=a%26b&from=2025-11-13T02%3A13%3A15Z&to=1763000001000',
  );
  assert.equal(expandTemplate('https://logs.example/{span_id}', values), null);
  assert.equal(expandTemplate('javascript:alert({trace_id})', values), null);
  const templates = [
    { name: 'Logs', on: 'trace', url: 'https://x/{trace_id}' },
    { name: 'Host', on: 'host', url: 'https://y/' },
  ];
  assert.deepEqual(externalLinksFor(templates, 'trace', values), [{ name: 'Logs', href: 'https://x/ab' }]);
});
