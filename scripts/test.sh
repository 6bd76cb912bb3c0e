#!/usr/bin/env bash
# Runs the checks and tests, and prints the time of each step. Run it under with-env.sh.
#
#   test.sh check   formatting, types, lints, and the tests of each crate
#   test.sh test    everything required before publishing a change: also end-to-end, cluster, chart, package and browser tests
#   test.sh long    also longer randomized runs, and the tests that .config/nextest.toml reserves for this mode
#
# End-to-end tests and tests/e2e/*.sh find the binaries in VT_BIN_DIR. A test that cannot run on this machine appends a line to the file
# TEST_SKIP_LOG: see scripts/skipped-tests.py.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
shopt -s nullglob

die() { printf 'test.sh: %s\n' "$*" >&2; exit 1; }

# step NAME COMMAND…: runs the command and records its time.
step() {
  local name=$1 start=$SECONDS status=0 failed=''
  shift
  printf '\n== %s\n' "$name"
  "$@" || { status=$? failed=': FAILED'; }
  printf '%5d s  %s%s\n' $((SECONDS - start)) "$name" "$failed" | tee -a "$scratch/times"
  return "$status"
}

# spawn FUNCTION: starts it in the background, in its own process group so that it can be killed as a whole. `join` prints its output.
declare -A running=()
spawn() {
  set -m
  "$1" >"$scratch/$1.printed" 2>&1 </dev/null &
  running[$1]=$!
  set +m
}

join() {
  local status=0
  wait "${running[$1]}" || status=$?
  unset "running[$1]"
  cat "$scratch/$1.printed"
  return "$status"
}

finish() {
  local status=$? group verdict=passed
  for group in "${running[@]}"; do kill -- "-$group" 2>/dev/null || true; done
  printf '\n== Step times (some steps ran concurrently)\n'
  cat "$scratch/times"
  # Without the list, the build has failed and no test has run.
  if [ -s "$scratch/test-cases.json" ]; then
    printf '\n== Skipped tests\n'
    scripts/skipped-tests.py "$TEST_SKIP_LOG" "$scratch/test-cases.json" || status=1
  fi
  [ "$status" = 0 ] || verdict=FAILED
  printf '\n%5d s  total: %s\n' "$SECONDS" "$verdict"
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

# Checks that need no compiler.
quick_checks() {
  step 'Rust formatting' cargo fmt --all --check
  step 'JavaScript formatting' npm --prefix tests/ui run --silent format -- --check
  step 'web UI types' tests/ui/node_modules/.bin/tsc -p tests/ui/tsconfig.page.json
  step 'web UI test types' tests/ui/node_modules/.bin/tsc -p tests/ui/tsconfig.json
  step 'Python lints' ruff check --no-cache --quiet .
  step 'Python formatting' ruff format --no-cache --quiet --check .
  step 'Python types' mypy --cache-dir=/dev/null
  step 'shell lints' shellcheck -x scripts/*.sh scripts/release/*.sh deploy/slo/*.sh tests/e2e/*.sh tests/e2e/support/*.sh
  step 'dependency licenses' cargo deny --locked --log-level error check licenses bans sources
}

# linted COMMAND…: also lints each workspace crate that the command compiles.
linted() { RUSTC_WORKSPACE_WRAPPER=$PWD/scripts/lint-and-compile.sh "$@"; }

# Builds everything and lists the tests, so that `run_tests` does not wait for the lock of a concurrent cargo. It always builds the whole
# workspace: a subset would enable other features of dependencies, and everything would be compiled twice. It also builds targets that
# `check` does not run, because linting them separately would analyze each library again.
build() {
  linted cargo build --workspace --bins --tests --examples --bench='*' --locked &&
    linted cargo nextest list --workspace --tests --locked --list-type=binaries-only --message-format=json >"$scratch/tests.json"
}

# Checks the links in doc comments. Those of flags are help texts, in which URLs and <placeholders> are plain text.
doc_links() {
  RUSTDOCFLAGS='-D warnings -A rustdoc::bare_urls -A rustdoc::invalid_html_tags' \
    cargo doc --workspace --no-deps --document-private-items --locked --keep-going --quiet
}

# run_tests [FLAG…]: uses more threads than cores, because many tests wait for timers.
run_tests() {
  cargo nextest list --binaries-metadata="$scratch/tests.json" --message-format=json "$@" >"$scratch/test-cases.json" || return
  TMPDIR=$scratch cargo nextest run --binaries-metadata="$scratch/tests.json" --test-threads=$((2 * $(nproc) + 2)) "$@"
}

check() {
  quick_checks # first, so that formatting errors are reported before the build
  step 'Rust build and lints' build
  step 'crate tests' run_tests --filterset='not package(tests) or kind(lib) or binary(tidy)'
}

scripts() {
  local script failed=0
  for script in tests/e2e/*.sh; do
    TMPDIR=$scratch step "$script" bash "$script" || failed=1
  done
  return "$failed"
}

run_long_tests() {
  VT_SIM_SEEDS=${VT_SIM_SEEDS:-24} VT_CRASH_ROUNDS=${VT_CRASH_ROUNDS:-60} DIFFERENTIAL_ROUNDS=${DIFFERENTIAL_ROUNDS:-8} run_tests --profile=long
}

# everything COMMAND…: runs all steps, with COMMAND for the Rust tests.
everything() {
  local failed=0
  spawn quick_checks
  step 'Rust build and lints' build
  join quick_checks
  export VT_BIN_DIR=$CARGO_TARGET_DIR/debug
  spawn scripts
  step 'doctests' linted cargo test --workspace --doc --locked || failed=1
  step 'Rust doc links' doc_links || failed=1
  step 'Rust tests' "$@" || failed=1
  # They use all cores, which would cause timeouts in the cluster tests.
  VT_UI_CORPUS=${VT_UI_CORPUS:-75000} step 'browser tests' node tests/ui/support/run.js || failed=1
  join scripts || failed=1
  return "$failed"
}

[[ ${1:-} =~ ^(check|test|long)$ ]] || die 'usage: test.sh check|test|long'
for tool in cargo-nextest cargo-deny ruff mypy shellcheck; do
  command -v "$tool" >/dev/null || die "no $tool: scripts/setup.sh test installs it"
done
make_scratch
trap finish EXIT
case $1 in
  check) check ;;
  test) everything run_tests ;;
  long) TEST_LONG=1 everything run_long_tests ;;
esac
