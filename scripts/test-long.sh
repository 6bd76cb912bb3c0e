#!/usr/bin/env bash
# test-long.sh [PART]: runs one part of the long tests, or all parts in order. `test-long.sh --list` prints their names.
#
# The parts divide `TEST_LONG=1 test.sh lint rust ui integrations`. Each should take at most 30 minutes on two cores, without the build.
# `rust-other` and `integrations` run their suites except for what the other parts select, so every new test is in a part.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

# NAME FILTERSET, in the syntax of nextest. A test belongs to the first line that matches it.
rust_parts=(
  'crates                not package(tests)'
  'histories             test(/^histories::/)'
  'answers               binary(answers)'
  'upgrade               test(/^rolling_upgrade::/)'
  'cluster-long          binary(cluster) and test(/::long::/)'
  'cluster               binary(cluster)'
  'simulation-network    test(=no_fault_breaks_a_promise)'
  'simulation-lifecycle  test(=lifecycle::every_trace_is_where_the_oracle_expects_it)'
  'simulation-copies     test(=copies::copies_never_affect_their_original)'
  'simulation-other      binary(simulation)'
)

# These become the parts NAME-1, NAME-2 and so on, which divide the seeds: see tests/tests/simulation/seeds.rs.
declare -A shard_counts=([simulation-lifecycle]=2 [simulation-copies]=2)

# NAME SCRIPT…, of the scripts in tests/e2e.
script_parts=(
  'observability  observability.sh alertmanager.sh'
  'sso-and-llm    keycloak.sh llm_senders.sh'
  'collector      collector.sh'
  'packages       packages.sh release.sh'
  'docs           docs_site.sh'
  'victoriatraces victoriatraces.sh'
)

# for_each_part ACTION: calls `ACTION NAME SUITE [VARIABLE=VALUE…]` for each part, with its suite and variables for test.sh.
for_each_part() {
  local action=$1 line name filterset selection shard count scripts earlier_tests='none()' earlier_scripts=''
  "$action" lint lint
  for line in "${rust_parts[@]}"; do
    read -r name filterset <<<"$line"
    selection="TEST_FILTERSET=($filterset) and not ($earlier_tests)"
    earlier_tests+=" or ($filterset)"
    count=${shard_counts[$name]:-1}
    if [ "$count" = 1 ]; then
      "$action" "$name" nextest "$selection"
    else
      for shard in $(seq "$count"); do
        "$action" "$name-$shard" nextest "$selection" "VT_SIM_SHARD=$shard/$count"
      done
    fi
  done
  "$action" rust-other rust "TEST_FILTERSET=not ($earlier_tests)"
  "$action" ui ui
  for line in "${script_parts[@]}"; do
    read -r name scripts <<<"$line"
    earlier_scripts+=" $scripts"
    "$action" "$name" scripts "TEST_SCRIPTS=$scripts"
  done
  earlier_scripts+=' month.sh'
  "$action" month month
  "$action" integrations integrations "TEST_EXCLUDED_SCRIPTS=$earlier_scripts"
}

print_name() { printf '%s\n' "$1"; }

# Later parts run even if this one fails.
run_if_requested() {
  local name=$1 suite=$2 start=$SECONDS verdict=passed
  shift 2
  [ -z "$requested" ] || [ "$requested" = "$name" ] || return 0
  printf '\n==== Part %s\n' "$name"
  if ! env TEST_LONG=1 "$@" scripts/with-env.sh scripts/test.sh "$suite"; then
    verdict=FAILED
    status=1
  fi
  summary+=("$(printf '%5d s  %s: %s' $((SECONDS - start)) "$name" "$verdict")")
}

requested=${1:-}
names=$(for_each_part print_name)
if [ "$requested" = --list ]; then
  printf '%s\n' "$names"
  exit
fi
if [ -n "$requested" ] && ! grep -qxF -e "$requested" <<<"$names"; then
  printf 'test-long.sh: unknown part "%s". The parts are:\n%s\n' "$requested" "$names" >&2
  exit 2
fi

scripts/setup.sh test lint ui integrations
# Packages need the compiled RocksDB, and the tests of crashes and stored data should also see the one that ships. If all parts run,
# compiling it first keeps the earlier ones from being built twice.
case $requested in
  '' | packages) scripts/setup.sh packages ;;
  crates | cluster) scripts/setup.sh build ;;
esac
# A part without tests normally fails, because its filterset is outdated. But FILTER leaves most parts empty.
if [ -z "$requested" ] && [ -n "${FILTER:-}" ]; then
  export NEXTEST_NO_TESTS=warn
fi
# Otherwise, Ctrl+C would end only the current part.
trap 'exit 130' INT
status=0
summary=()
for_each_part run_if_requested
printf '\n==== Part times\n'
printf '%s\n' "${summary[@]}"
[ "$status" = 0 ]
