// Extracting IDs from pasted text, and translating links of other UIs.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { attributeFields } from '../../vtselect/ui/filter/fields.js';
import { extractIds } from '../../vtselect/ui/frame/ids.js';
import { translateLegacyUrl } from '../../vtselect/ui/frame/old_links.js';

// Times without a zone would otherwise be read as local time.
process.env['TZ'] = 'Europe/Berlin';

const TRACE = '5b8efff798038103d269b633813fc60c';
const SPAN = 'eee19b7ec3c1b174';

test('a trace ID is found in all its formats', () => {
  const forms = [
    TRACE,
    TRACE.toUpperCase(),
    '5b8efff7-9803-8103-d269-b633813fc60c',
    'W47/95gDgQPSabYzgT/GDA==',
    `level=error trace_id=${TRACE} msg="payment failed" at=2026-01-31T14:00:00Z`,
    `{"traceId":"${TRACE}","n":1234567890123456}`,
    `https://jaeger.example/trace/${TRACE}?uiFind=x`,
    `https://grafana.example/explore?left=%7B%22query%22:%22${TRACE}%22%7D`,
  ];
  for (const text of forms) assert.deepEqual(extractIds(text), [{ trace: TRACE, span: '' }], text);
});

test('a span ID is kept with its trace ID', () => {
  const expected = [{ trace: TRACE, span: SPAN }];
  assert.deepEqual(extractIds(`traceparent: 00-${TRACE}-${SPAN}-01`), expected);
  assert.deepEqual(extractIds(`trace=${TRACE} span=${SPAN}`), expected);
});

test('all IDs are found, and a short one may be a span ID or a trace ID', () => {
  const other = 'a'.repeat(32);
  assert.deepEqual(
    extractIds(`${TRACE}\n${other}\n${TRACE}`).map((id) => id.trace),
    [TRACE, other],
  );
  assert.deepEqual(extractIds(SPAN), [{ trace: '', span: SPAN }]);
});

test('other text contains no ID', () => {
  for (const text of ['', 'checkout', 'at 2026-01-31 14:00', '0'.repeat(32), `${TRACE}ab`, 'order 1234567890123456 paid'])
    assert.deepEqual(extractIds(text), [], text);
});

test('Jaeger links keep working', () => {
  const search = translateLegacyUrl(
    'search',
    '?service=shop&operation=GET%20%2F&tags=%7B%22error%22%3A%22true%22%7D&minDuration=5ms&lookback=2h',
    '',
  );
  const params = new URLSearchParams(search ?? '');
  assert.equal(params.get('q'), '"resource_attr:service.name":="shop" name:="GET /" duration:>=5ms "derived:outcome":=failed');
  assert.equal(params.get('range'), '2h');
  const onZone = attributeFields('zone').map((field) => `"${field}":="a"`);
  const tags = encodeURIComponent(JSON.stringify({ 'span.kind': 'server', 'otel.status_code': 'ERROR', zone: 'a' }));
  assert.equal(
    new URLSearchParams(translateLegacyUrl('search', `?tags=${tags}`, '') ?? '').get('q'),
    `kind:="server" status_code:="ERROR" (${onZone.join(' or ')})`,
  );
  assert.equal(translateLegacyUrl(`trace/${TRACE}`, '?uiFind=stock', ''), `trace/${TRACE}?find=stock`);
  assert.equal(translateLegacyUrl(`trace/${TRACE}`, '?span=1', ''), null);
});

test('VictoriaTraces links keep working', () => {
  const params = new URLSearchParams(
    translateLegacyUrl('', '', '#/?query=name%3A%3Dx&g0.range_input=30m&g0.end_input=2026-01-31T14:00:00Z&g0.relative_time=none') ?? '',
  );
  assert.deepEqual([params.get('q'), params.get('from'), params.get('to')], ['name:=x', '2026-01-31T13:30:00Z', '2026-01-31T14:00:00Z']);
});

test('VictoriaTraces links keep their UTC time and their tenant', () => {
  const link = '#/?query=name%3A%3Dx&g0.range_input=30m&g0.end_input=2026-01-31T14:00:00&accountID=3&projectID=4';
  const params = new URLSearchParams(translateLegacyUrl('', '', link) ?? '');
  assert.deepEqual([params.get('to'), params.get('tenant')], ['2026-01-31T14:00:00Z', '3:4']);
  assert.equal(translateLegacyUrl('', '', `#/?trace_id=${TRACE}&accountID=3`), `trace/${TRACE}?tenant=3%3A0`);
});
