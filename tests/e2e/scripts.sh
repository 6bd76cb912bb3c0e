#!/usr/bin/env bash
# The demonstrations run; that of a cluster only with TEST_LONG, as tests/tests/cluster kills a storage node, too. Needs VT_BIN_DIR.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
: "${VT_BIN_DIR:?the folder of the built programs}"

output=$(mktemp)
trap 'rm -f "$output"' EXIT
for demo in demo ${TEST_LONG:+demo-cluster}; do
  if ! DEMO_EXIT=1 timeout --foreground --kill-after=30 900 "scripts/$demo.sh" >"$output" 2>&1; then
    cat "$output" >&2
    printf 'scripts/%s.sh failed\n' "$demo" >&2
    exit 1
  fi
  printf 'scripts/%s.sh is well\n' "$demo"
done
