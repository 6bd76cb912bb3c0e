// A reporter of `node --test` for the tests that are skipped. See scripts/skipped-tests.sh.

import { appendFileSync } from 'node:fs';

/** @param {AsyncIterable<import('node:test/reporters').TestEvent>} events */
export default async function* reportSkipped(events) {
  const log = process.env['TEST_SKIP_LOG'];
  for await (const event of events) {
    if (log && event.type === 'test:pass' && event.data.skip) {
      const reason = event.data.skip === true ? 'no reason is given' : event.data.skip;
      appendFileSync(log, `tests/ui: ${event.data.name}\t${reason}\n`);
    }
  }
}
