#!/usr/bin/env bash
# skipped-tests.sh LOG: lists the skipped tests by reason. With CI=true, fails unless tests/allowed-skips.txt allows each.
#
# LOG is the file that TEST_SKIP_LOG named while the tests ran, with a line `TEST<tab>REASON` for each. Tests write it like this:
#
#   Rust      common_testing::skip::skip_test(reason)
#   shell     skip TEST REASON, from tests/e2e/support/skip.sh
#   pytest    its own skips, through tests/e2e/conftest.py
#   browser   those of node:test, through tests/ui/support/skip_reporter.js
set -euo pipefail

allowed=$(dirname "${BASH_SOURCE[0]}")/../tests/allowed-skips.txt
log=${1:?usage: skipped-tests.sh LOG}

# is_allowed TEST REASON
is_allowed() {
  [[ $2 == 'needs root'* && $(id -u) != 0 ]] || grep -qxF -e "$1" -e "${2:-no reason}" "$allowed"
}

forbidden=0
previous=''
[ -s "$log" ] || echo 'None.'
while IFS=$'\t' read -r test reason; do
  [ "$reason" = "$previous" ] || printf '%s\n' "$reason"
  previous=$reason
  if is_allowed "$test" "$reason"; then
    printf '  %s\n' "$test"
  else
    printf '  %s  (not allowed in CI)\n' "$test"
    forbidden=$((forbidden + 1))
  fi
done < <(sort -t $'\t' -k 2 "$log" | uniq)

if [ "$forbidden" != 0 ] && [ "${CI:-}" = true ]; then
  printf 'FAILED: tests/allowed-skips.txt does not allow %s of the skipped tests.\n' "$forbidden"
  exit 1
fi
