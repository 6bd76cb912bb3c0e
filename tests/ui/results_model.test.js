// How results are presented: caveats, downloads and axis labels.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { durationAxis, durationTicks } from '../../vtselect/ui/explore/series.js';
import { readCaveats } from '../../vtselect/ui/shared/caveats.js';
import { toCsv } from '../../vtselect/ui/shared/download.js';

test('a caveat is worded by its reason, and an unknown reason keeps its message', () => {
  const read = (/** @type {string} */ reasons) => readCaveats(new Headers({ 'X-Query-Caveats': reasons, 'X-Query-Warning': 'why' }));
  assert.deepEqual(readCaveats(new Headers()), []);
  assert.deepEqual(read('partial, limit_reached'), [{ title: 'A limit cut this result.', detail: 'why' }]);
  assert.deepEqual(read('newer_reason'), [{ title: 'Warning.', detail: 'why' }]);
  assert.deepEqual(
    read('long_spans').map(({ detail }) => detail),
    [''],
  );
});

test('a warning is decoded, and a percent sign of its own stays', () => {
  const headers = new Headers({ 'X-Query-Warning': 'Z%C3%BCrich has 10% of /a%2520b' });
  assert.equal(readCaveats(headers)[0]?.detail, 'Zürich has 10% of /a%20b');
});

test('CSV has no formula after a cell break or after characters that spreadsheets skip', () => {
  const cell = (/** @type {string} */ a) => toCsv([{ a }]).slice('a\r\n'.length, -'\r\n'.length);
  assert.equal(cell('a;=1+1\t@b\n-2'), `"a;'=1+1\t'@b\n-2"`);
  assert.deepEqual(['＝1', '\u0001=1', '+49', '-1e-3'].map(cell), ["'＝1", "'\u0001=1", "'+49", '-1e-3']);
});

test('CSV has the columns of all rows, quotes separators and contains no formulas', () => {
  assert.equal(toCsv([{ a: 'x,"y"\nz', b: -1 }, { c: '=SUM(A1)' }]), `a,b,c\r\n"x,""y""\nz",-1,\r\n,,'=SUM(A1)\r\n`);
});

test('a duration axis has two to eight labels', () => {
  for (let least = 1e3; least < 1e5; least *= 1.1) {
    for (let most = least; most < 1e14; most *= 1.3) {
      const { length } = durationTicks(durationAxis(least, most));
      assert.ok(length >= 2 && length <= 8, `${length} labels from ${least} to ${most}`);
    }
  }
});
