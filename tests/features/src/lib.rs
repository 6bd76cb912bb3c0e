//! Lets the tests of one crate reuse the build of the whole workspace. This crate has no code.
//!
//! Cargo enables only the features that the selected packages need, and compiles a dependency again for each set of
//! features. Selecting this package too, as in `cargo test -p vtselect-traceql -p tests-features`, enables them all.
//! It has no tests, so its dependencies are not compiled on its behalf. No crate depends on it, so the features of the
//! shipped binaries are unaffected.
