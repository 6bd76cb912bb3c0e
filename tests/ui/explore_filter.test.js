// Filters as chips and as LogsQL.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { joinTerms, parseFilter, parseTerm, formatCondition } from '../../vtselect/ui/filter/parse.js';
import { acrossTrace, withSimilarKeys } from '../../vtselect/ui/filter/alternatives.js';
import { describeTerm } from '../../vtselect/ui/filter/describe.js';
import { keyOf } from '../../vtselect/ui/filter/keys.js';
import { searchParts, searchedValue } from '../../vtselect/ui/filter/searched.js';
import { readTyped } from '../../vtselect/ui/filter/typed.js';
import { anyFieldContains } from '../../vtselect/ui/filter/word.js';

/** @param {string} query */
const conditions = (query) => parseFilter(query).parts.map((term) => term.condition);

test('conditions survive parsing and formatting', () => {
  const queries = [
    '"resource_attr:service.name":=shop',
    'name:="GET /cart"',
    'duration:>500ms',
    'duration:<=1.5s',
    '!status_code:=error',
    'name:~"^a.*\\"b"',
    'status_message:"in"',
    '"span_attr:http.route":*',
    '!"span_attr:http.route":*',
  ];
  for (const query of queries) {
    const [term] = parseFilter(query).parts;
    assert.ok(term?.condition, query);
    assert.equal(formatCondition(term.condition), query);
  }
});

test('all forms of negation parse the same', () => {
  const negated = { field: 'name', comparison: '=', value: 'a', not: true };
  for (const query of ['!name:=a', '-name:=a', 'not name:=a', 'NOT name:=a', 'name:!=a', '! name:=a'])
    assert.deepEqual(conditions(query), [negated], query);
  assert.deepEqual(conditions('name:""'), [{ field: 'name', comparison: 'exists', value: '', not: true }]);
});

test('a filter is split at term boundaries', () => {
  const texts = (/** @type {string} */ query) => parseFilter(query).parts.map((term) => term.text);
  assert.deepEqual(texts('name:="a b" and duration:> 5ms  kind:in(2, 5)'), ['name:="a b"', 'duration:>5ms', 'kind:in(2, 5)']);
  assert.deepEqual(texts('(a:=1 or b:=2) c:=3'), ['(a:=1 or b:=2)', 'c:=3']);
  assert.deepEqual(texts('a:=1 or b:=2'), ['a:=1 or b:=2']);
  assert.deepEqual(texts('*'), []);
});

test('syntax that chips cannot show is kept as text', () => {
  for (const query of ['kind:in(2,5)', '{name="a"}', 'name:a*', 'duration:range(1, 5)', 'word'])
    assert.deepEqual(conditions(query), [null], query);
});

test('comments are stripped, because more is appended to the filter', () => {
  const texts = (/** @type {string} */ query) => parseFilter(query).parts.map((term) => term.text);
  assert.deepEqual(texts('name:="a # b" # hello "\nkind:=2#c'), ['name:="a # b"', 'kind:=2']);
  assert.deepEqual(texts('a:=1 or b:=2 # hello'), ['a:=1 or b:=2']);
  assert.deepEqual(texts('# hello'), []);
  assert.deepEqual(parseFilter('a:=1 # | limit 1\n| stats count() # all'), { parts: [parseTerm('a:=1')], pipes: 'stats count()' });
  assert.equal(parseTerm('a:=1 # typed').text, 'a:=1');
});

test('pipes are kept, also with a | in a string', () => {
  const { parts, pipes } = parseFilter('name:="a|b" | stats count() | limit 5');
  assert.equal(pipes, 'stats count() | limit 5');
  assert.equal(joinTerms(parts, pipes), 'name:="a|b" | stats count() | limit 5');
  assert.equal(joinTerms([], 'limit 5'), '* | limit 5');
  assert.equal(joinTerms([parseTerm('a:=1 or b:=2'), parseTerm('c:=3')]), '(a:=1 or b:=2) c:=3');
});

const KNOWN = ['resource_attr:env', 'span_attr:customer.id', 'span_attr:db', 'span_attr:query', 'event:event_attr:user'];

/** @param {string} typed @param {string[]} [known] */
const read = (typed, known = KNOWN) => joinTerms(readTyped(typed, known));

/** The filter on a key at every level. @param {string} key @param {string} filter @param {string[]} others */
function atEveryLevel(key, filter, ...others) {
  const levels = ['span_attr', 'resource_attr', 'scope_attr', 'event:event_attr', 'link:link_attr'];
  return `(${[...levels.map((level) => `"${level}:${key}":${filter}`), ...others].join(' or ')})`;
}

test('typed comparisons become the intended LogsQL', () => {
  for (const [typed = '', query] of [
    ['service = shop', '"resource_attr:service.name":=shop'],
    ['service.name=shop', '"resource_attr:service.name":=shop'],
    ['deployment.environment.name=test', '"resource_attr:deployment.environment.name":=test'],
    ['deployment.environment != test', '!"resource_attr:deployment.environment":=test'],
    ['env = test', atEveryLevel('env', '=test')],
    ['env=test', atEveryLevel('env', '=test')],
    ['user!=a', `!${atEveryLevel('user', '=a')}`],
    ['user = ""', `!${atEveryLevel('user', '*')}`],
    ['user:=a', atEveryLevel('user', '=a')],
    ['span_attr:user = a', '"span_attr:user":=a'],
    ['duration > 500', 'duration:>500ms'],
    ['> 1.5 s', 'duration:>1.5s'],
    ['took <= 2s', 'duration:<=2s'],
    ['status = failed', '"derived:outcome":=failed'],
    ['status = error', 'status_code:=error'],
    ['!status:=error', '!status_code:=error'],
    ['status >= 500', '("span_attr:http.response.status_code":>=500 or "span_attr:http.status_code":>=500)'],
    ['status = 2', 'status_code:="2"'],
    ['name = GET /a.b*', 'name:~"^GET /a\\\\.b.*$"'],
    ['name != "GET*"', '!name:="GET*"'],
    ['error=false', '!"derived:outcome":=failed'],
    ['event="retry <N>"', '"event:event_name":pattern_match_full("retry <N>")'],
    ['error=true span.kind=client and took > 5ms', '"derived:outcome":=failed kind:=client duration:>5ms'],
    ['query = SELECT a WHERE b=1', atEveryLevel('query', '="SELECT a WHERE b=1"')],
    ['query = a=1 b=2', atEveryLevel('query', '="a=1 b=2"')],
    ['query=/a?b=1&c=2', atEveryLevel('query', '="/a?b=1&c=2"')],
  ])
    assert.equal(read(typed), query, typed);
});

test('a comparison may be written as people paste it', () => {
  const values = ['=c-7', ' == c-7', "='c-7'", '="c-7"', '=“c-7”', ' = ‘c-7’', '=c-7 ', '=c-7\n', ': c-7', ': "c-7",', ' === `c-7`'];
  for (const rest of values) {
    const typed = `customer.id${rest}`;
    assert.equal(read(typed), atEveryLevel('customer.id', '="c-7"'), rest);
    assert.deepEqual(parseFilter(read(typed)).parts.map(describeTerm), ['customer.id = c-7']);
  }
});

test('a key means the same at whatever level it was seen', () => {
  for (const field of ['span_attr:user', 'resource_attr:user', 'link:link_attr:user'])
    assert.equal(read('user = a', [field]), atEveryLevel('user', '=a'), field);
});

test('a key that no span has yet, and a sentence that begins with a key, match as a condition or as text', () => {
  for (const [typed = '', key = '', filter = ''] of [
    ['order.id=7', 'order.id', '="7"'],
    ['user=ann has no cart', 'user', '="ann has no cart"'],
    ['db:5432 unreachable', 'db', '"5432 unreachable"'],
    ['status=200, got 503', 'status', '="200, got 503"'],
    ['query = dial cache:6379', 'query', '="dial cache:6379"'],
  ]) {
    assert.equal(read(typed), atEveryLevel(key, filter, anyFieldContains(typed)), typed);
    assert.deepEqual(parseFilter(read(typed)).parts.map(describeTerm), [`field or text matches ${typed}`]);
  }
});

test('a message that also reads as several comparisons is one chip', () => {
  const typed = 'ticket=7 retry=true';
  assert.equal(read(typed), `((${atEveryLevel('ticket', '="7"')} ${atEveryLevel('retry', '=true')}) or ${anyFieldContains(typed)})`);
  for (const text of [typed, 'Error: code E7: refused', 'db: down user: ann']) {
    const labels = parseFilter(`${read(text)} !${read(text)}`).parts.map(describeTerm);
    assert.deepEqual(labels, [`field or text matches ${text}`, `field or text does not match ${text}`]);
  }
  const tags = readTyped('customer.id=7 ticket=8', KNOWN).map(describeTerm);
  assert.deepEqual(tags, ['field or text matches customer.id=7', 'field or text matches ticket=8']);
  const written = `((name:=a kind:=2) or ${anyFieldContains('b')})`;
  assert.equal(describeTerm(parseTerm(written)), written);
});

test('quoted text is text, and so is anything whose left side is no field', () => {
  assert.equal(anyFieldContains('a.b "c"'), String.raw`*:~"(?i)a\\.b\\s+[\"“”„]c[\"“”„]"`);
  for (const text of [
    'expected status=200, got 503',
    'List<String> cannot be cast',
    'cache:6379 unreachable',
    'https://example.com/a?b=1#c',
    'SELECT * FROM t WHERE a <> 1',
    'x != y',
    'a~b(',
    'YWJj==',
    '{"a": {"b": 1}}',
    '{name=ann, id=7}',
    '{tenant} is missing',
    'kind:Pod not found',
    '(none)',
    'a or b',
    'c:\\temp (1) | x',
    '库存 #1',
    'constructor',
  ]) {
    assert.equal(read(text), anyFieldContains(text), text);
    const labels = parseFilter(`${read(text)} !${read(text)}`).parts.map(describeTerm);
    assert.deepEqual(labels, [`text contains ${text}`, `text does not contain ${text}`]);
  }
  for (const quoted of ['"user=a"', "'user=a'", '“user=a”']) assert.equal(read(quoted), anyFieldContains('user=a'), quoted);
});

test('straight and typographic quotes are the same search', () => {
  assert.equal(read("card’s “code” ['x']"), read(`card's "code" [‘x’]`));
  assert.deepEqual(parseFilter(read('card’s “code” [‘x’]')).parts.map(describeTerm), [`text contains card's "code" ['x']`]);
});

test('the parts of a text are tried from the most distinctive, and are few', async () => {
  /** @type {[string, string[]][]} */
  const cases = [
    ['#99044172', ['99044172']],
    ['<ann@example.com>', ['ann@example.com']],
    ['CUST-48213,', ['CUST-48213']],
    ['mailto:joann@example.com', ['joann@example.com']],
    ['203.0.113.7:51234', ['203.0.113.7', '51234']],
    ['customer CUST-48213', ['CUST-48213']],
    ['2027-01-10T07:31:16.123456Z ERROR [exec-1] no stock for order 99044172', ['99044172', 'exec-1']],
    ['(card was declined)', ['card was declined', 'declined', 'card']],
    ['a1111 b22222 c333333 d4444444 e55555555', ['e55555555', 'd4444444', 'c333333', 'b22222']],
    ['nowhere', []],
    ['#1', []],
  ];
  for (const [typed, expected] of cases) {
    /** @type {string[]} */
    const tried = [];
    await searchParts(searchedValue(parseTerm(read(typed))), async (part) => (tried.push(part), null));
    assert.deepEqual(tried, expected, typed);
  }
  assert.deepEqual(await searchParts('(card was declined)', async (part) => part), ['card was declined']);
});

test('whitespace in a text matches any whitespace', () => {
  assert.equal(read('FROM  t\n\tWHERE'), String.raw`*:~"(?i)FROM\\s+t\\s+WHERE"`);
  assert.deepEqual(parseFilter(read('FROM  t\n\tWHERE')).parts.map(describeTerm), ['text contains FROM t WHERE']);
  assert.deepEqual(parseFilter(read(String.raw`a\s+b c`)).parts.map(describeTerm), [String.raw`text contains a\s+b c`]);
});

test('`Type: message` also matches the two fields of an exception', () => {
  const exception = (/** @type {string} */ type) => `("event:event_attr:exception.type":~"(?i)${type}$" *:~"(?i)pending")`;
  const asStatus = atEveryLevel('status', '=pending', anyFieldContains('status: pending'));
  for (const [typed = '', query, label, negatedLabel] of [
    ['status: pending', `(${asStatus} or ${exception('status')})`, 'field or text matches', 'field or text does not match'],
    [
      'Net::Busy: pending',
      `(${anyFieldContains('Net::Busy: pending')} or ${exception('Net::Busy')})`,
      'text contains',
      'text does not contain',
    ],
  ]) {
    assert.equal(read(typed), query);
    assert.deepEqual(parseFilter(`${query} !${query}`).parts.map(describeTerm), [`${label} ${typed}`, `${negatedLabel} ${typed}`]);
  }
});

test('LogsQL is kept as it is', () => {
  for (const query of [
    'kind:in(2, 5)',
    '"span_attr:a":=1 or name:b',
    '!(name:a)',
    '{name="a"}',
    '*:word',
    '"span_attr:*":x',
    '* | limit 1',
  ])
    assert.equal(read(query), query);
});

test('a chip shows what was typed', () => {
  const known = [...KNOWN, 'span_attr:error', 'event:event_attr:message'];
  for (const typed of ['user = a', 'user ≠ a', 'customer.id > 5', 'error = true', 'message = a', 'event name = retry <N>'])
    assert.deepEqual(parseFilter(read(typed, known)).parts.map(describeTerm), [typed]);
});

test('the suggested name of a field reads as that field', () => {
  for (const field of [
    'span_attr:name',
    'span_attr:service.name',
    'span_attr:service',
    'resource_attr:deployment.environment',
    'span_attr:a:b',
    'span_attr:a b',
    'status_message',
    'link:link_trace_id',
    'genai:model',
  ])
    assert.ok(read(`${keyOf(field)} = x`, [field]).includes(formatCondition({ field, comparison: '=', value: 'x', not: false })), field);
});

test('a misspelled key has similar ones', () => {
  const similar = (/** @type {string} */ typed) =>
    readTyped(typed, KNOWN).flatMap((term) => withSimilarKeys(term, KNOWN).map(describeTerm));
  for (const key of ['customer', 'customerId', 'custmoer.id', 'app.customer_id'])
    assert.deepEqual(similar(`${key}=7`), ['customer.id = 7']);
  for (const key of ['customer.id', 'order']) assert.deepEqual(similar(`${key}=7`), []);
});

test('across a trace, the first condition and the negated ones stay on the span', () => {
  const terms = acrossTrace(parseFilter(`name:=a !kind:=3 ${anyFieldContains('b | c')}`).parts) ?? [];
  const labels = parseFilter(joinTerms(terms)).parts.map(describeTerm);
  assert.deepEqual(labels, ['name = a', 'kind ≠ client', 'in the trace: text contains b | c']);
  assert.equal(acrossTrace(terms), null);
});
