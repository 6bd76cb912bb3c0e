#!/bin/sh
# What cargo calls in place of rustc for our crates in `make check` and `make test`. Clippy is a compiler, too: so a crate is analysed
# once for its lints and its tests. Not for releases, as it optimises less.
exec clippy-driver "$@" -D warnings
