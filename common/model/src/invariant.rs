//! Debug assertions for lookups that cannot fail.

/// Unwraps a value whose presence is guaranteed by an invariant.
pub trait DebugUnwrap<T> {
    /// Like [`Option::unwrap_or_default`], but `None` is a bug. Tests and fuzzers detect it, and a release build keeps
    /// running.
    ///
    /// Do not use this if a request or corrupt stored data can cause `None`: no input may cause a panic in any build.
    ///
    /// # Panics
    /// Panics on `None` if debug assertions are enabled.
    fn debug_unwrap_or_default(self) -> T;
}

impl<T: Default> DebugUnwrap<T> for Option<T> {
    #[inline]
    #[track_caller]
    fn debug_unwrap_or_default(self) -> T {
        debug_assert!(self.is_some(), "broken invariant: a required value is missing");
        self.unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn present_value_is_returned() {
        assert_eq!(Some(7).debug_unwrap_or_default(), 7);
    }

    #[test]
    #[cfg_attr(debug_assertions, should_panic(expected = "broken invariant"))]
    fn missing_value_panics_only_in_debug_builds() {
        assert_eq!(None::<u32>.debug_unwrap_or_default(), 0);
    }
}
