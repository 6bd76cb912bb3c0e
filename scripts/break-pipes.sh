#!/usr/bin/env bash
# Shows that the tests know what each pipe of LogsQL means: breaks one pipe after the other, and expects an example of that pipe in
# tests/languages/logsql.txt to fail. A broken pipe hands its rows on as they are. Runs under with-env.sh.
#
# It compiles once, with three lines by which the variable BROKEN_PIPE names the pipe. They stand in the checkout only while the tests
# are compiled: in a copy, all crates would be compiled anew.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

table=vtselect/src/logsql/exec/pipes/mod.rs
mend() { sed -i '/\/\/ break-pipes.sh$/d' "$table"; }
mend # after a run that was killed
trap mend EXIT
sed -i '/^pub(super) fn build(/a\
    struct Broken; // break-pipes.sh\
    impl BlockTransform for Broken { fn apply(&mut self, _: &mut RowBlock) {} } // break-pipes.sh\
    if std::env::var("BROKEN_PIPE").is_ok_and(|name| name == node.name()) { return Ok(block(Broken)); } // break-pipes.sh' "$table"
grep -q BROKEN_PIPE "$table" || { echo "$table has no function build() any more" >&2; exit 1; }
tests=$(cargo test --workspace --locked --test answers --no-run --message-format=json-render-diagnostics |
  sed -n 's/.*"executable":"\([^"]*\/answers-[^"]*\)".*/\1/p')
mend

examples() { "$tests" --exact languages::examples_hold_in_memory 2>&1; }
examples | grep '1 passed' >/dev/null || { echo "the examples fail although no pipe is broken" >&2; exit 1; }

broken=0 unnoticed=0
while read -r pipe; do
  broken=$((broken + 1))
  if grep -qE "^logsql.txt:[0-9]+: @ (\w+ )*$pipe( \w+)*:" <<<"$(BROKEN_PIPE=$pipe examples </dev/null)"; then
    echo "noticed      $pipe"
  else
    echo "NOT NOTICED  $pipe"
    unnoticed=$((unnoticed + 1))
  fi
done < <(sed -nE 's/^    \w+\(\w+\) +"(\w+)".*/\1/p' vtselect/src/logsql/parse/pipes/mod.rs)
echo "$broken pipes were broken, $unnoticed of them unnoticed"
[ "$broken" -gt 0 ] && [ "$unnoticed" -eq 0 ]
