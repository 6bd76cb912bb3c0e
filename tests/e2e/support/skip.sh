# shellcheck shell=bash
# skip TEST REASON: reports a test of the calling script that cannot run on this machine. See scripts/skipped-tests.sh.
skip() {
  if [ -n "${TEST_SKIP_LOG:-}" ]; then
    printf '%s: %s\t%s\n' "$0" "$1" "$2" >>"$TEST_SKIP_LOG"
  else
    printf 'SKIPPED: %s: %s\n' "$1" "$2" >&2
  fi
}
