#!/usr/bin/env bash
# test.sh SUITE…: runs the suites, and prints the time of each step. Run it under with-env.sh, as the Makefile does.
#
#   lint          formatting, types, lints, licenses and the links in doc comments
#   crates        the Rust tests of each crate
#   rust          also the doctests, and the end-to-end and cluster tests
#   ui            the browser tests
#   integrations  charts, packages, real clients and outside servers
#
# TEST_LONG=1 adds longer randomized runs and the slowest tests. FILTER selects Rust tests by parts of their names.
#
# test-long.sh divides the suites with these:
#
#   nextest                the suite `rust` without the doctests
#   scripts                the suite of the scripts in tests/e2e that TEST_SCRIPTS names
#   month                  tests/e2e/month.sh, on the release build
#   TEST_FILTERSET         with TEST_LONG, a nextest filterset that restricts `rust` and `nextest`
#   TEST_EXCLUDED_SCRIPTS  the scripts that `integrations` omits
#
# End-to-end tests and tests/e2e/*.sh find the binaries in VT_BIN_DIR. A test that cannot run on this machine appends a line to the file
# TEST_SKIP_LOG: see scripts/skipped-tests.sh.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
shopt -s nullglob

die() { printf 'test.sh: %s\n' "$*" >&2; exit 1; }

# step NAME COMMAND…: runs the command, and records its time and whether it failed. Later steps run in either case.
step() {
  local name=$1 start=$SECONDS verdict=''
  shift
  printf '\n== %s\n' "$name"
  "$@" || { failures=$((failures + 1)) verdict=': FAILED'; }
  printf '%5d s  %s%s\n' $((SECONDS - start)) "$name" "$verdict" | tee -a "$scratch/times"
}

# Test clusters have the default disk limits, and other files on the disk count toward them.
warn_if_disk_is_full() {
  local percent
  # Unlike df's percentage, the servers count reserved blocks as used.
  percent=$(df -P "$scratch" | awk 'NR == 2 && $2 > 0 { print int(100 - 100 * $4 / $2) }') || return 0
  [ "${percent:-0}" -lt 80 ] ||
    printf 'The disk with the test data is %s %% full, which can stop rebalancing in tests. Free some space, or set TMPDIR.\n' "$percent"
}

finish() {
  local status=$? verdict=passed
  printf '\n== Skipped tests\n'
  scripts/skipped-tests.sh "$TEST_SKIP_LOG" || status=1
  printf '\n== Step times\n'
  cat "$scratch/times"
  if [ "$status" != 0 ]; then
    verdict=FAILED
    warn_if_disk_is_full
  fi
  printf '%5d s  total: %s\n' "$SECONDS" "$verdict"
  rm -rf "$scratch"
  exit "$status"
}

# Test data is temporary and databases sync often, so use memory for it if 8 GiB are free.
make_scratch() {
  local free
  free=$(df --output=avail /dev/shm 2>/dev/null | tail -n 1) || free=0
  if [ "$free" -gt $((8 << 20)) ] && ! grep -q '^[^ ]* /dev/shm [^ ]* [^ ]*noexec' /proc/mounts; then
    scratch=$(mktemp -d /dev/shm/vt.XXXXXX)
  else
    scratch=$(mktemp -d)
  fi
  chmod 1777 "$scratch" # like /tmp, because PostgreSQL runs as another user
  export TEST_SKIP_LOG=$scratch/skipped
  touch "$scratch/times" "$TEST_SKIP_LOG"
}

# build COMMAND…: a step without which no test can run.
build() {
  local earlier=$failures
  step 'Rust build' "$@"
  [ "$failures" = "$earlier" ] || exit 1
}

# Always builds the whole workspace: a subset would enable other features of dependencies, and everything would be compiled twice. With
# the list of binaries, `nextest` does not wait for the lock of a concurrent cargo.
compile_tests() {
  cargo build --workspace --bins --tests --locked &&
    cargo nextest list --workspace --tests --locked --list-type=binaries-only --message-format=json >"$scratch/binaries.json"
}

nextest() { TMPDIR=$scratch cargo nextest "$@" --binaries-metadata="$scratch/binaries.json" --tool-config-file="vt:$scratch/nextest.toml"; }

# run_tests PROFILE [FLAG…]: runs the tests of a profile in .config/nextest.toml, and lists the slowest.
run_tests() {
  local status=0 names report=$CARGO_TARGET_DIR/nextest/$1/junit.xml
  read -ra names <<<"${FILTER:-}"
  printf 'store.dir = "%s/nextest"\n' "$CARGO_TARGET_DIR" >"$scratch/nextest.toml"
  nextest list --profile "$@" --run-ignored=only --message-format=oneline "${names[@]}" |
    awk '{ print $2 "\thas #[ignore]" }' >>"$TEST_SKIP_LOG" || return
  # More threads than cores, because many tests wait for timers.
  nextest run --profile "$@" --test-threads=$((2 * $(nproc) + 2)) "${names[@]}" || status=$?
  printf '\nThe slowest tests, in seconds. %s has the time of each test.\n' "$report"
  sed -n 's/.*<testcase name="\([^"]*\)".* time="\([0-9]*\).*/\2\t\1/p' "$report" | sort -rn | sed -n 1,5p
  return "$status"
}

# Checks the links in doc comments. Those of flags are help texts, in which URLs and <placeholders> are plain text.
doc_links() {
  RUSTDOCFLAGS='-D warnings -A rustdoc::bare_urls -A rustdoc::invalid_html_tags' \
    cargo doc --workspace --no-deps --document-private-items --locked --keep-going --quiet
}

suite_lint() {
  step 'Rust formatting' cargo fmt --all --check
  step 'JavaScript formatting' npm --prefix tests/ui run --silent format -- --check
  step 'web UI types' tests/ui/node_modules/.bin/tsc -p tests/ui/tsconfig.page.json
  step 'web UI test types' tests/ui/node_modules/.bin/tsc -p tests/ui/tsconfig.json
  step 'Python lints' ruff check --no-cache --quiet .
  step 'Python formatting' ruff format --no-cache --quiet --check .
  step 'Python types' mypy --cache-dir=/dev/null
  step 'shell lints' shellcheck -x .ci/run scripts/*.sh scripts/release/*.sh deploy/slo/*.sh tests/e2e/*.sh tests/e2e/support/*.sh
  step 'dependency licenses' cargo deny --locked --log-level error check licenses bans sources
  step 'Rust lints' cargo clippy --workspace --all-targets --locked --keep-going -- -D warnings
  step 'Rust doc links' doc_links
}

suite_crates() {
  build compile_tests
  step 'crate tests' run_tests default --filterset='not package(tests) or kind(lib) or binary(tidy)'
}

rust_tests() {
  if [ -n "${TEST_LONG:-}" ]; then
    VT_SIM_SEEDS=${VT_SIM_SEEDS:-24} VT_CRASH_ROUNDS=${VT_CRASH_ROUNDS:-60} DIFFERENTIAL_ROUNDS=${DIFFERENTIAL_ROUNDS:-8} \
      step 'Rust tests' run_tests long --filterset="${TEST_FILTERSET:-all()}"
  else
    step 'Rust tests' run_tests default
  fi
}

suite_rust() {
  build compile_tests
  [ -n "${FILTER:-}" ] || step 'doctests' cargo test --workspace --doc --locked
  rust_tests
}

suite_nextest() {
  build compile_tests
  rust_tests
}

suite_ui() {
  build scripts/dev-build.sh vtsingle
  VT_UI_CORPUS=${VT_UI_CORPUS:-75000} step 'browser tests' node tests/ui/support/run.js
}

# run_script PATH: runs a script of tests/e2e as a step, unless it is excluded.
run_script() {
  [[ " ${TEST_EXCLUDED_SCRIPTS:-} " == *" ${1##*/} "* ]] || TMPDIR=$scratch step "$1" bash "$1"
}

suite_scripts() {
  local name
  build compile_tests
  for name in ${TEST_SCRIPTS:?}; do
    run_script "tests/e2e/$name"
  done
}

# The test checks the memory of the shipped binaries. On debug binaries, its five seeds also take longer than this build.
suite_month() {
  build make --no-print-directory build
  VT_BIN_DIR=$CARGO_TARGET_DIR/release run_script tests/e2e/month.sh
}

suite_integrations() {
  local script charts=tests/e2e/charts.sh charts_job
  build compile_tests
  FILTER='' step 'Rust tests with outside servers' run_tests integrations
  # Each script uses about one core, and this one takes longest. Its output is held back, so that it does not mix with the others'.
  (
    run_script "$charts"
    [ "$failures" = 0 ]
  ) >"$scratch/charts.log" 2>&1 &
  charts_job=$!
  for script in tests/e2e/*.sh; do
    [ "$script" = "$charts" ] || run_script "$script"
  done
  wait "$charts_job" || failures=$((failures + 1))
  cat "$scratch/charts.log"
}

for suite in "${@:-}"; do
  declare -F "suite_$suite" >/dev/null || die 'usage: test.sh lint|crates|rust|ui|integrations…'
done
export VT_BIN_DIR=$CARGO_TARGET_DIR/debug
failures=0
make_scratch
trap finish EXIT
for suite in "$@"; do "suite_$suite"; done
[ "$failures" = 0 ]
