#!/bin/sh
# The rustc wrapper for workspace crates in `make check` and `make test`. Clippy also compiles, so each crate is analyzed once for both
# lints and tests. Release builds do not use it, because it optimizes less.
exec clippy-driver "$@" -D warnings
