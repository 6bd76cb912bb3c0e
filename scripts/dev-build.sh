#!/usr/bin/env bash
# dev-build.sh BINARY…: builds unoptimized binaries from the same compiled crates that the tests use. Run it under with-env.sh, in the
# root of a checkout.
#
# Cargo compiles a crate again for each set of features, and the set depends on the selected packages and on whether any test is built.
# So this selects the whole workspace and its smallest test.
set -euo pipefail
exec cargo build --locked --workspace --test=flags "${@/#/--bin=}"
