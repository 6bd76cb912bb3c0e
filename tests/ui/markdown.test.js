// Rendering of LLM text and numbers, without a browser.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { parseMarkdown } from '../../vtselect/ui/conversation/markdown.js';
import { formatCost } from '../../vtselect/ui/conversation/usage.js';
import { prettyJson, prettyJsonPrefix } from '../../vtselect/ui/trace/pretty_json.js';

/** @param {import('../../vtselect/ui/conversation/types.js').MarkdownNode} node @returns {string} */
const toHtml = (node) =>
  typeof node === 'string' ? node : `${node.tag}${node.props?.['value'] ?? ''}{${node.children.map(toHtml).join('')}}`;
/** @param {string} text */
const render = (text) => parseMarkdown(text).map(toHtml).join('');

test('Markdown becomes elements', () => {
  for (const [text = '', expected] of [
    ['a **b *c* d** `e*` ~~f~~ _g_\nh\n\ni', 'p{a b{b em{c} d} code{e*} s{f} em{g}\nh}p{i}'],
    ['## Title\n---\n> a\n> - b', 'p{b{Title}}hr{}blockquote{p{a}ul{li{p{b}}}}'],
    ['3. a\n   - b\n\n7. c\n- d\n\nend', 'ol{li3{p{a}ul{li{p{b}}}}li7{p{c}}}ul{li{p{d}}}p{end}'],
    ['```js\n**a**\n\n# b\n```\nc\n```\nnever closed', 'pre{**a**\n\n# b}p{c}pre{never closed}'],
    ['| a | b |\n|:--|--:|\n| `1` | x \\| y |', 'table{tr{th{a}th{b}}tr{td{code{1}}td{x | y}}}'],
  ])
    assert.equal(render(text), expected);
});

test('text that only resembles Markdown is unchanged', () => {
  for (const text of ['2**3 and 4**5', 'a * b * c', 'snake_case_name __init__', '#1', '-5', 'a | b', '<b>x</b>', 'C:\\new', '**open'])
    assert.equal(render(text), `p{${text}}`);
});

test('links must be http(s) and show their host, and images become links', () => {
  assert.equal(render('[a](mailto:b) [c](/d)'), 'p{[a](mailto:b) [c](/d)}');
  assert.equal(render('[shop.example](https://other.example/a)'), 'p{a{shop.example (other.example)}}');
  assert.equal(render('![cat](https://a.example/c.png)'), 'p{a{Image: cat (a.example)}}');
});

test('long runs of delimiters are parsed to the end', () => {
  for (const delimiter of ['> ', '- ', '[', '*', '**a', '_a ', '`', '[a](http://', '|', ' ', '\n', '~'])
    assert.match(render(`${delimiter.repeat(100_000 / delimiter.length)} end`), /end|pre/, delimiter);
});

test('nested and truncated JSON is shown without escapes', () => {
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
