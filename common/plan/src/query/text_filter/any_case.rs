//! Case-insensitive matching: both sides are converted to lowercase.

use std::borrow::Cow;

/// Wraps a matcher that was built from a lowercased pattern.
#[derive(Debug, Clone)]
pub(super) struct CaseInsensitive<T>(T);

impl<T> CaseInsensitive<T> {
    pub(super) fn new(text: &str, build: impl Fn(&str) -> T) -> Self {
        Self(build(&lowercase_chars(text)))
    }

    pub(super) fn matches(&self, value: &str, matches: impl Fn(&T, &str) -> bool) -> bool {
        matches(&self.0, &lowercase_chars(value))
    }
}

/// Lowercases each character independently, so that the length of a match does not depend on its context.
fn lowercase_chars(s: &str) -> Cow<'_, str> {
    if s.is_ascii() {
        if s.bytes().any(|b| b.is_ascii_uppercase()) {
            return Cow::Owned(s.to_ascii_lowercase());
        }
        return Cow::Borrowed(s);
    }
    Cow::Owned(s.chars().filter_map(|c| c.to_lowercase().next()).collect())
}
