// The files that the browser needs for the first render: few, and all requested in parallel.

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { dirname, join, relative } from 'node:path';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { gzipSync } from 'node:zlib';

const root = fileURLToPath(new URL('../../vtselect/ui', import.meta.url));
const html = readFileSync(join(root, 'index.html'), 'utf8');

/** The transitive static imports of `file`. @param {string} file @param {Set<string>} [found] */
function staticImports(file, found = new Set()) {
  if (found.has(file)) return found;
  found.add(file);
  const text = readFileSync(join(root, file), 'utf8');
  for (const [, from = ''] of text.matchAll(/^(?:import|export) .*?from '(\.[^']+)';$/gms))
    staticImports(relative(root, join(root, dirname(file), from)), found);
  return found;
}

test('index.html preloads all modules of the app frame', () => {
  const preloaded = [...html.matchAll(/rel="modulepreload" href="([^"]+)"/g)].map((found) => found[1]);
  assert.deepEqual(preloaded.sort(), [...staticImports('main.js')].filter((file) => file !== 'main.js').sort());
});

test('the app frame is small', () => {
  const files = [...staticImports('main.js'), 'index.html', 'style.css', 'theme.js'];
  const bytes = files.reduce((sum, file) => sum + gzipSync(readFileSync(join(root, file))).length, 0);
  assert.ok(bytes < 60_000, `${bytes} bytes compressed`);
  assert.ok(files.length <= 20, `${files.length} files: ${files}`);
});
