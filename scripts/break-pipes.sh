#!/usr/bin/env bash
# A mutation test for LogsQL pipes: turns one pipe at a time into a no-op, and expects one of its examples in tests/languages/logsql.txt to
# fail. Run it under with-env.sh.
#
# It compiles once, with an added line that reads the pipe's name from BROKEN_PIPE. It is in the checkout only during the build; a
# copy of the checkout would recompile all crates.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

table=vtselect/logsql/src/exec/pipes/mod.rs
restore() { sed -i '/\/\/ break-pipes.sh$/d' "$table"; }
restore # in case an earlier run was killed
trap restore EXIT
sed -i '/^pub(super) fn build(/a\
    if std::env::var("BROKEN_PIPE").is_ok_and(|name| name == node.name()) { return Ok(block(&(), |_, _| {})); } // break-pipes.sh' "$table"
grep -q BROKEN_PIPE "$table" || { echo "$table has no function build() any more" >&2; exit 1; }
tests=$(cargo test --workspace --locked --test answers --no-run --message-format=json-render-diagnostics |
  sed -n 's/.*"executable":"\([^"]*\/answers-[^"]*\)".*/\1/p')
restore

examples() { "$tests" --exact languages::examples_hold_in_memory 2>&1; }
examples | grep '1 passed' >/dev/null || { echo "the examples fail although no pipe is broken" >&2; exit 1; }

broken=0 undetected=0
while read -r pipe; do
  broken=$((broken + 1))
  if grep -qE "^logsql.txt:[0-9]+: @ (\w+ )*$pipe( \w+)*:" <<<"$(BROKEN_PIPE=$pipe examples </dev/null)"; then
    echo "detected     $pipe"
  else
    echo "NOT DETECTED $pipe"
    undetected=$((undetected + 1))
  fi
done < <(sed -nE 's/^    \w+\(\w+\) +"(\w+)".*/\1/p' vtselect/logsql/src/parse/pipes/mod.rs)
echo "$broken pipes were broken, $undetected of them undetected"
[ "$broken" -gt 0 ] && [ "$undetected" -eq 0 ]
