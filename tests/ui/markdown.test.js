// What is made of the texts and numbers of models, without a browser.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { parseMarkdown } from '../../vtselect/ui/conversation/markdown.js';
import { formatCost } from '../../vtselect/ui/conversation/usage.js';
import { prettyJson, prettyJsonPrefix } from '../../vtselect/ui/trace/pretty_json.js';

/** @param {import('../../vtselect/ui/conversation/types.js').MarkdownNode} prose @returns {string} */
const written = (prose) =>
  typeof prose === 'string' ? prose : `${prose.tag}${prose.props?.['value'] ?? ''}{${prose.children.map(written).join('')}}`;
/** @param {string} text */
const read = (text) => parseMarkdown(text).map(written).join('');

test('Markdown becomes elements', () => {
  for (const [text = '', expected] of [
    ['a **b *c* d** `e*` ~~f~~ _g_\nh\n\ni', 'p{a b{b em{c} d} code{e*} s{f} em{g}\nh}p{i}'],
    ['## Title\n---\n> a\n> - b', 'p{b{Title}}hr{}blockquote{p{a}ul{li{p{b}}}}'],
    ['3. a\n   - b\n\n7. c\n- d\n\nend', 'ol{li3{p{a}ul{li{p{b}}}}li7{p{c}}}ul{li{p{d}}}p{end}'],
    ['```js\n**a**\n\n# b\n```\nc\n```\nnever closed', 'pre{**a**\n\n# b}p{c}pre{never closed}'],
    ['| a | b |\n|:--|--:|\n| `1` | x \\| y |', 'table{tr{th{a}th{b}}tr{td{code{1}}td{x | y}}}'],
  ])
    assert.equal(read(text), expected);
});

test('what only looks like Markdown stays as it is', () => {
  for (const text of ['2**3 and 4**5', 'a * b * c', 'snake_case_name __init__', '#1', '-5', 'a | b', '<b>x</b>', 'C:\\new', '**open'])
    assert.equal(read(text), `p{${text}}`);
});

test('links lead to the web only and say where, and pictures are links', () => {
  assert.equal(read('[a](mailto:b) [c](/d)'), 'p{[a](mailto:b) [c](/d)}');
  assert.equal(read('[shop.example](https://other.example/a)'), 'p{a{shop.example (other.example)}}');
  assert.equal(read('![cat](https://a.example/c.png)'), 'p{a{Image: cat (a.example)}}');
});

test('long runs of signs are read to their end', () => {
  for (const sign of ['> ', '- ', '[', '*', '**a', '_a ', '`', '[a](http://', '|', ' ', '\n', '~'])
    assert.match(read(`${sign.repeat(100_000 / sign.length)} end`), /end|pre/, sign);
});

test('JSON within JSON, and JSON that is cut anywhere, are shown without escapes', () => {
  const text = JSON.stringify({ a: JSON.stringify({ b: 'c\n"d"' }), e: ['f\ng', '\u0001'] });
  assert.doesNotMatch(prettyJson(text), /\\/);
  const flat = JSON.stringify({ a: 'c\n"d"', e: ['f\ng', '\u0001'] });
  for (let end = 2; end < flat.length; end++) assert.doesNotMatch(prettyJsonPrefix(flat.slice(0, end)), /\\/, String(end));
});

test('small amounts keep their digits', () => {
  assert.deepEqual(
    [
      formatCost(0.0022375, 'USD', 5),
      formatCost(0.0022375, 'EUR', 2),
      formatCost(0.5, 'USD', 5),
      formatCost(1234.567, 'CHF', 5),
      formatCost(0, 'USD', 2),
    ],
    ['$0.0022375', '€0.0022', '$0.50', '1,234.57 CHF', '$0.00'],
  );
});
