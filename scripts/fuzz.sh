#!/usr/bin/env bash
# fuzz.sh [TARGET…]: builds the fuzz targets once, and runs the named ones or all of them. Run it under with-env.sh, as `make fuzz` does.
#
#   FUZZ_SECONDS    the time for each target. Default: 600. With 0, a target only runs its known inputs
#   FUZZ_JOBS       the number of targets that run at once. Default: one per core
#   FUZZ_OPT_LEVEL  0 builds fastest, and 3 runs fastest. Default: 1. A change compiles everything again
#
# $CARGO_TARGET_DIR/fuzz receives the build, the logs, the failing inputs, and the corpora from which the next run continues.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
shopt -s nullglob

die() { printf 'fuzz.sh: %s\n' "$*" >&2; exit 1; }

seconds=${FUZZ_SECONDS:-600}
max_jobs=${FUZZ_JOBS:-$(nproc)}
out=${CARGO_TARGET_DIR:?run it under scripts/with-env.sh}/fuzz
host=$(rustc --print host-tuple)

# This is the instrumentation of cargo-fuzz without a sanitizer, which safe Rust does not need and a stable compiler does not have.
build() {
  local flags=(-Cpasses=sancov-module -Cllvm-args=-sanitizer-coverage-{level=4,inline-8bit-counters,pc-table,trace-compares})
  # Cargo keeps the dependency versions of the binaries, and adds libFuzzer.
  cp Cargo.lock tests/fuzz
  # With --target, build scripts and macros are not instrumented.
  RUSTFLAGS="${flags[*]}" CARGO_PROFILE_DEV_OPT_LEVEL=${FUZZ_OPT_LEVEL:-1} \
    cargo build --manifest-path=tests/fuzz/Cargo.toml --target="$host" --target-dir="$out" --keep-going "${@/#/--bin=}"
}

# fuzz TARGET: runs it until its time is over or an input fails, and records the result.
fuzz() {
  local target=$1 log=$out/logs/$1.log limit=-max_total_time=$seconds result
  local seeds=(*/fuzz/corpus/"$target" */*/fuzz/corpus/"$target")
  # For libFuzzer, a time of 0 means no limit.
  [ "$seconds" != 0 ] || limit=-runs=0
  mkdir -p "$out/corpus/$target"
  # libFuzzer adds inputs only to the first folder. Its timeout is above that of a query, which may legitimately reach its own.
  if "$out/$host/debug/$target" "$limit" -timeout=60 -artifact_prefix="$out/failures/$target-" \
    "$out/corpus/$target" "${seeds[@]}" >"$log" 2>&1; then
    result="passed: $(sed -n '/^#.*DONE/p' "$log")"
  else
    result="FAILED: see $log"
    grep --text --after-context=2 -E 'panicked at|ERROR: libFuzzer|Test unit written' "$log" | cut -c 1-300 || true
  fi
  printf '%-16s %s\n' "$target" "$result" | tee -a "$results"
}

[[ $seconds =~ ^(0|[1-9][0-9]*)$ ]] || die 'FUZZ_SECONDS must be a number'
[[ $max_jobs =~ ^[1-9][0-9]*$ ]] || die 'FUZZ_JOBS must be a positive number'
mapfile -t known < <(basename --suffix=.rs tests/fuzz/src/bin/*.rs)
[ $# -gt 0 ] || set -- "${known[@]}"
for target in "$@"; do
  [ -f "tests/fuzz/src/bin/$target.rs" ] || die "unknown target $target: choose from ${known[*]}"
done

build "$@"
mkdir -p "$out/logs" "$out/failures"
results=$(mktemp)
trap 'rm -f "$results"' EXIT
for target in "$@"; do
  while [ "$(jobs -pr | wc -l)" -ge "$max_jobs" ]; do wait -n || true; done
  fuzz "$target" &
done
wait
passed=$(grep -c ' passed: ' "$results") || true
[ "$passed" = $# ] || die "$(($# - passed)) of $# targets failed. The failing inputs are in $out/failures"
