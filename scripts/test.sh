#!/usr/bin/env bash
# test.sh SUITE…: runs the suites, and prints the cost of each step. Run it under with-env.sh, as the Makefile does.
#
#   lint          formatting, types, lints and licenses
#   crates        the Rust tests of each crate
#   rust          also the doctests, and the end-to-end and cluster tests
#   ui            the browser tests
#   integrations  charts, real clients and outside servers
#
# TEST_LONG=1 adds longer randomized runs, the slowest tests, the packages, the documentation site and the links in doc comments. CRATE
# restricts `rust` to one crate, named by its folder or package. FILTER selects Rust tests by parts of their names.
#
# test-long.sh divides the suites with these:
#
#   nextest                the suite `rust` without the doctests
#   scripts                the suite of the scripts in tests/e2e that TEST_SCRIPTS names
#   month                  tests/e2e/month.sh, on the release build
#   TEST_FILTERSET         with TEST_LONG, a nextest filterset that restricts `rust` and `nextest`
#   TEST_EXCLUDED_SCRIPTS  the scripts that `integrations` omits
#
# With TEST_PASSED_DIR, the costliest steps are omitted if their inputs have passed before: see `step_unless_passed`.
#
# End-to-end tests and tests/e2e/*.sh find the binaries in VT_BIN_DIR. A test that cannot run on this machine appends a line to the file
# TEST_SKIP_LOG: see scripts/skipped-tests.sh.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
shopt -s nullglob

die() { printf 'test.sh: %s\n' "$*" >&2; exit 1; }

# step NAME COMMAND…: runs the command, and records its duration, its CPU time and whether it failed. Later steps run in either case.
# The CPU time lacks processes that nobody waits for, such as most of a browser's.
step() {
  local name=$1 verdict='' elapsed user system times=$scratch/times.$BASHPID TIMEFORMAT='%0R %0U %0S'
  shift
  printf '\n== %s\n' "$name"
  # In a subshell, so that the times exclude background jobs that end meanwhile.
  (time "$@" 2>&3 3>&-) 3>&2 2>"$times" || { failures=$((failures + 1)) verdict=': FAILED'; }
  read -r elapsed user system < <(tail -n 1 "$times")
  printf '%5d s %5d CPU s  %s%s\n' "$elapsed" $((user + system)) "$name" "$verdict" | tee -a "$scratch/times"
}

# step_unless_passed NAME INPUTS COMMAND…: like `step`, but omitted if TEST_PASSED_DIR records that it has passed with the same tools and
# the same files. INPUTS are Git pathspecs, which are read from the index: in-cached-checkout.sh keeps that equal to the files.
step_unless_passed() {
  local name=$1 pathspecs key copy earlier=$failures
  read -ra pathspecs <<<"$2 scripts tests/allowed-skips.txt"
  shift 2
  if [ -z "${TEST_PASSED_DIR:-}" ]; then
    step "$name" "$@"
    return
  fi
  key=$({ echo "$name $* ${TEST_LONG:-}" && describe_tools && git ls-files --stage -- "${pathspecs[@]}"; } | git hash-object --stdin)
  if [ -e "$TEST_PASSED_DIR/$key" ]; then
    printf '%19s  %s: omitted, because the same inputs have passed on this machine\n' '' "$name" | tee -a "$scratch/times"
    return
  fi
  # The step sees only its inputs, so it fails if it reads another file. This does not check the list of the binaries' sources.
  copy=$scratch/inputs-$key
  git ls-files -z -- "${pathspecs[@]}" | git checkout-index -z --stdin --prefix="$copy/"
  [ ! -d "$copy/tests/ui" ] || cp -P tests/ui/node_modules "$copy/tests/ui/"
  step "$name" env --chdir="$copy" "$@"
  # `finish` records it, unless tests were skipped for lack of a tool.
  [ "$failures" != "$earlier" ] || echo "$key" >>"$scratch/passed"
}

# Prints the versions of the tools that no file of the repository pins.
describe_tools() {
  local tool
  for tool in rustc python3 node "${CHROMIUM:-chromium-headless-shell}" chromium; do "$tool" --version 2>/dev/null || true; done
  helm4 version 2>/dev/null || true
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
  elif [ -s "$scratch/passed" ] && CI=true scripts/skipped-tests.sh "$TEST_SKIP_LOG" >/dev/null; then
    mkdir -p "$TEST_PASSED_DIR"
    (cd "$TEST_PASSED_DIR" && xargs touch <"$scratch/passed")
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

# Selects the packages whose tests are built. Alone, a crate would enable fewer features of its dependencies, and compile them again.
select_packages() {
  local folder=${CRATE:-}
  packages=(--workspace)
  [ -n "$folder" ] || return 0
  folder=${folder#./}
  folder=${folder%/}
  [[ $folder == */* ]] || folder=${folder/-//}
  if ! grep -qxF "  \"$folder\"," Cargo.toml; then
    die "CRATE=$CRATE is not a crate. These are: $(sed -n '/^members/,/^]/s/^  "\(.*\)",$/\1/p' Cargo.toml | xargs)"
  fi
  packages=(--package="${folder/\//-}" --package=tests-features)
}

# With the list of binaries, `nextest` does not wait for the lock of a concurrent cargo.
compile_tests() {
  case ${packages[0]} in
    --workspace) cargo build --workspace --bins --tests --locked ;;
    # Only the tests of this package run the binaries.
    --package=tests) scripts/dev-build.sh vtsingle vtstorage vtinsert vtselect vtctl vtgen ;;
  esac &&
    cargo nextest list "${packages[@]}" --tests --locked --list-type=binaries-only --message-format=json >"$scratch/binaries.json"
}

nextest() { TMPDIR=$scratch cargo nextest "$@" --binaries-metadata="$scratch/binaries.json" --tool-config-file="vt:$scratch/nextest.toml"; }

# run_tests PROFILE [FLAG…]: runs the tests of a profile in .config/nextest.toml, and lists the costliest.
run_tests() {
  local status=0 names runner report=$CARGO_TARGET_DIR/nextest/$1/cpu.txt
  read -ra names <<<"${FILTER:-}"
  printf 'store.dir = "%s/nextest"\n' "$CARGO_TARGET_DIR" >"$scratch/nextest.toml"
  nextest list --profile "$@" --run-ignored=only --message-format=oneline "${names[@]}" |
    awk '{ print $2 "\thas #[ignore]" }' >>"$TEST_SKIP_LOG" || return
  runner=CARGO_TARGET_$(rustc --print host-tuple | tr 'a-z-' 'A-Z_')_RUNNER
  local -x "$runner=scripts/record-cpu.sh" TEST_CPU_LOG=$scratch/cpu
  : >"$TEST_CPU_LOG"
  # More threads than cores, because many tests wait for timers.
  nextest run --profile "$@" --test-threads=$((2 * $(nproc) + 2)) "${names[@]}" || status=$?
  mkdir -p "${report%/*}"
  awk 'NF == 4 { printf "%6.1f  %s %s\n", $1 + $2, $3, $4 }' "$TEST_CPU_LOG" | sort -rn >"$report"
  printf '\nThe costliest tests, in CPU seconds. %s has all, and junit.xml beside it their durations.\n' "$report"
  head -n 5 "$report"
  return "$status"
}

# Checks the links in doc comments. Those of flags are help texts, in which URLs and <placeholders> are plain text.
doc_links() {
  RUSTDOCFLAGS='-D warnings -A rustdoc::bare_urls -A rustdoc::invalid_html_tags' \
    cargo doc --workspace --no-deps --document-private-items --locked --keep-going --quiet
}

suite_lint() {
  step 'Rust formatting' cargo fmt --all --check
  step 'JavaScript formatting' npm --prefix tests/ui run --silent format -- --check ../../scripts/docs/assets
  step 'web UI types' tests/ui/node_modules/.bin/tsc -p tests/ui/tsconfig.page.json
  step 'web UI test types' tests/ui/node_modules/.bin/tsc -p tests/ui/tsconfig.json
  step 'Python lints' ruff check --no-cache --quiet .
  step 'Python formatting' ruff format --no-cache --quiet --check .
  step 'Python types' mypy --cache-dir=/dev/null
  step 'shell lints' shellcheck -x .ci/run scripts/*.sh scripts/release/*.sh deploy/slo/*.sh tests/e2e/*.sh tests/e2e/support/*.sh
  step 'chart script lints' shellcheck --shell=bash deploy/helm/*/files/*.sh
  step 'Dockerfile lints' hadolint deploy/docker/Dockerfile
  step 'index of the manual' scripts/docs/navigation.py
  step 'dependency licenses' cargo deny --locked --log-level error check licenses bans sources
  step 'Rust lints' cargo clippy --workspace --all-targets --locked --keep-going -- -D warnings
  # This analyzes every crate again.
  [ -z "${TEST_LONG:-}" ] || step 'Rust doc links' doc_links
}

suite_crates() {
  build compile_tests
  step 'crate tests' run_tests default --filterset='not package(tests) or kind(lib) or binary(tidy)'
}

rust_tests() {
  if [ -n "${TEST_LONG:-}" ]; then
    VT_SIM_SEEDS=${VT_SIM_SEEDS:-24} VT_CRASH_ROUNDS=${VT_CRASH_ROUNDS:-60} DIFFERENTIAL_ROUNDS=${DIFFERENTIAL_ROUNDS:-8} \
      VT_HISTORY_SEEDS=${VT_HISTORY_SEEDS:-200} step 'Rust tests' run_tests long --filterset="${TEST_FILTERSET:-all()}"
  else
    step 'Rust tests' run_tests default
  fi
}

suite_rust() {
  build compile_tests
  [ -n "${FILTER:-}${CRATE:-}" ] || step 'doctests' cargo test --workspace --doc --locked
  rust_tests
}

suite_nextest() {
  build compile_tests
  rust_tests
}

suite_ui() {
  local inputs='Cargo.* .cargo common vtinsert vtstorage vtselect vtsingle */Cargo.toml'
  inputs+=' tests/ui README.md docs/images docs/start/tutorial.md docs/query/traceql.md'
  build scripts/dev-build.sh vtsingle
  VT_UI_CORPUS=${VT_UI_CORPUS:-75000} step_unless_passed 'browser tests' "$inputs" node tests/ui/support/run.js
}

is_excluded() { [[ " ${TEST_EXCLUDED_SCRIPTS:-} " == *" ${1##*/} "* ]]; }

# run_script PATH: runs a script of tests/e2e as a step, unless it is excluded.
run_script() {
  is_excluded "$1" || TMPDIR=$scratch step "$1" bash "$1"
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

test_charts() {
  local inputs='CHANGELOG.md deploy docs pyproject.toml tests/requirements.txt tests/e2e'
  local -x TMPDIR=$scratch
  step 'charts with real processes' bash tests/e2e/charts.sh -m binaries
  VT_BIN_DIR=/nonexistent step_unless_passed 'charts' "$inputs" bash tests/e2e/charts.sh -m 'not binaries'
}

suite_integrations() {
  local script charts_job
  build compile_tests
  FILTER='' step 'Rust tests with outside servers' run_tests integrations
  # Each script uses about one core, and the charts take longest. Their output is held back, so that it does not mix with the others'.
  (
    is_excluded tests/e2e/charts.sh || test_charts
    [ "$failures" = 0 ]
  ) >"$scratch/charts.log" 2>&1 &
  charts_job=$!
  for script in tests/e2e/*.sh; do
    [ "$script" = tests/e2e/charts.sh ] || run_script "$script"
  done
  wait "$charts_job" || failures=$((failures + 1))
  cat "$scratch/charts.log"
}

for suite in "${@:-}"; do
  declare -F "suite_$suite" >/dev/null || die 'usage: test.sh lint|crates|rust|ui|integrations…'
done
export VT_BIN_DIR=$CARGO_TARGET_DIR/debug
failures=0
select_packages
make_scratch
trap finish EXIT
for suite in "$@"; do "suite_$suite"; done
[ "$failures" = 0 ]
