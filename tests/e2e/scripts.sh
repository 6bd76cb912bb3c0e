#!/usr/bin/env bash
# Checks that a skipped test fails in CI, and runs the demos. The cluster demo runs only with TEST_LONG, because tests/tests/cluster also
# kills a storage node. Needs VT_BIN_DIR.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
: "${VT_BIN_DIR:?set it to the directory of the built binaries}"

output=$(mktemp)
trap 'rm -f "$output"' EXIT

# report CI REASON: prints the report for one test that was skipped for that reason.
report() {
  : >"$output"
  TEST_SKIP_LOG=$output bash -c '. tests/e2e/support/skip.sh; skip example "$1"' example.sh "$2"
  CI=$1 scripts/skipped-tests.sh "$output"
}
report '' 'needs a tool' | grep 'example.sh: example' >/dev/null
report true 'needs otelcol' >/dev/null
if report true 'needs a tool' >/dev/null; then
  echo 'scripts/skipped-tests.sh accepts a skip that is not allowed in CI' >&2
  exit 1
fi

for demo in demo ${TEST_LONG:+demo-cluster}; do
  if ! DEMO_EXIT=1 timeout --foreground --kill-after=30 900 "scripts/$demo.sh" >"$output" 2>&1; then
    cat "$output" >&2
    printf 'scripts/%s.sh failed\n' "$demo" >&2
    exit 1
  fi
  printf 'scripts/%s.sh passed\n' "$demo"
done
