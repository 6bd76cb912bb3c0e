//! How hard the tests of all crates try.

/// The one for `make test`, the other for `make test-long`: rounds, sizes and the like.
pub fn effort<T>(usual: T, long: T) -> T {
    if std::env::var_os("TEST_LONG").is_some() {
        long
    } else {
        usual
    }
}
