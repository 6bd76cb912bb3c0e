#!/usr/bin/env bash
# The checks and tests, with what each step took. Runs under with-env.sh.
#
#   test.sh check   format, types, lints, and the crates' own tests
#   test.sh test    all that must hold before a change is published: also whole programs, clusters, charts, packages and the browser
#   test.sh long    that with longer random runs, and the tests that .config/nextest.toml leaves to it
#
# Tests of whole programs, and the scripts tests/e2e/*.sh, find the programs in VT_BIN_DIR. A test that cannot run on this machine
# appends a line to the file TEST_SKIP_LOG: see scripts/skipped-tests.py.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
shopt -s nullglob

die() { printf 'test.sh: %s\n' "$*" >&2; exit 1; }

# step NAME COMMAND…: runs it, and notes what it took.
step() {
  local name=$1 begun=$SECONDS status=0 failed=''
  shift
  printf '\n== %s\n' "$name"
  "$@" || { status=$? failed=': FAILED'; }
  printf '%5d s  %s%s\n' $((SECONDS - begun)) "$name" "$failed" | tee -a "$scratch/times"
  return "$status"
}

# beside FUNCTION: starts it in a process group of its own, which can be ended as one. What it prints comes with `join`.
declare -A running=()
beside() {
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
  printf '\n== What the steps took; some ran at the same time\n'
  cat "$scratch/times"
  # Without the list, the build has failed and no test has run.
  if [ -s "$scratch/test-cases.json" ]; then
    printf '\n== Skipped tests\n'
    scripts/skipped-tests.py "$TEST_SKIP_LOG" "$scratch/test-cases.json" || status=1
  fi
  [ "$status" = 0 ] || verdict=FAILED
  printf '\n%5d s  in all: %s\n' "$SECONDS" "$verdict"
  rm -rf "$scratch"
  exit "$status"
}

# What tests store is gone with them, and databases wait for a disk again and again: memory takes it, where there is plenty (8 GiB).
make_scratch() {
  local free
  free=$(df --output=avail /dev/shm 2>/dev/null | tail -n 1) || free=0
  if [ "$free" -gt $((8 << 20)) ] && ! grep -q '^[^ ]* /dev/shm [^ ]* [^ ]*noexec' /proc/mounts; then
    scratch=$(mktemp -d /dev/shm/vt.XXXXXX)
  else
    scratch=$(mktemp -d)
  fi
  chmod 1777 "$scratch" # as that of the system: PostgreSQL runs under an account of its own
  export TEST_SKIP_LOG=$scratch/skipped
  touch "$scratch/times" "$TEST_SKIP_LOG"
}

# What needs no compiler.
quick_checks() {
  step 'format of Rust' cargo fmt --all --check
  step 'format of JavaScript' npm --prefix tests/ui run --silent format -- --check
  step 'types of the page' tests/ui/node_modules/.bin/tsc -p tests/ui/tsconfig.page.json
  step "types of the page's tests" tests/ui/node_modules/.bin/tsc -p tests/ui/tsconfig.json
  step 'lints of Python' ruff check --no-cache --quiet .
  step 'format of Python' ruff format --no-cache --quiet --check .
  step 'types of Python' mypy --cache-dir=/dev/null
  step 'lints of scripts' shellcheck -x scripts/*.sh scripts/release/*.sh tests/e2e/*.sh tests/e2e/support/*.sh
  step 'licences of dependencies' cargo deny --locked --log-level error check licenses bans sources
}

# linted COMMAND…: where it compiles one of our crates, it lints it, too.
linted() { RUSTC_WORKSPACE_WRAPPER=$PWD/scripts/lint-and-compile.sh "$@"; }

# Builds everything, and lists the tests for `run_tests`, which then does not wait for a cargo that runs beside it. Always the whole
# workspace: a part of it would have other features of other crates, and everything would be compiled twice. Also what `check` does not
# run: to build it takes less than to lint it apart, for which each library would be analysed once more.
build() {
  linted cargo build --workspace --bins --tests --examples --bench='*' --locked &&
    linted cargo nextest list --workspace --tests --locked --list-type=binaries-only --message-format=json >"$scratch/tests.json"
}

# run_tests [FLAG…]. More threads than cores, as many tests wait for timers.
run_tests() {
  cargo nextest list --binaries-metadata="$scratch/tests.json" --message-format=json "$@" >"$scratch/test-cases.json" || return
  TMPDIR=$scratch cargo nextest run --binaries-metadata="$scratch/tests.json" --test-threads=$((2 * $(nproc) + 2)) "$@"
}

check() {
  quick_checks # first, so that nobody waits for a build to hear of a wrong format
  step 'lints of Rust, and build of programs and tests' build
  step 'tests of the crates' run_tests --filterset='not package(tests) or kind(lib) or binary(tidy)'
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

# everything COMMAND…: with the command that runs the tests in Rust.
everything() {
  local failed=0
  beside quick_checks
  step 'lints of Rust, and build of programs and tests' build
  join quick_checks
  export VT_BIN_DIR=$CARGO_TARGET_DIR/debug
  beside scripts
  step 'examples in comments' linted cargo test --workspace --doc --locked || failed=1
  step 'tests in Rust' "$@" || failed=1
  # They take all cores, which clusters would not stand.
  VT_UI_CORPUS=${VT_UI_CORPUS:-75000} step 'tests in a browser' node tests/ui/support/run.js || failed=1
  join scripts || failed=1
  return "$failed"
}

[[ ${1:-} =~ ^(check|test|long)$ ]] || die 'say check, test or long'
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
