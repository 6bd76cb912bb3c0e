//! Scales the tests of all crates between the normal and the long test run.

/// Returns `normal` under `make test` and `long` under `make test-long`. Used for iteration counts, sizes and similar
/// parameters.
pub fn short_or_long<T>(normal: T, long: T) -> T {
    if std::env::var_os("TEST_LONG").is_some() {
        long
    } else {
        normal
    }
}
