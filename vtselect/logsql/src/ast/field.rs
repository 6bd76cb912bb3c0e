//! Field patterns, which select one field by name or several by prefix.

use std::fmt;

use crate::quote::MaybeQuoted;

/// A single field (`name`), all fields with a prefix (`prefix*`), or all fields (`*`).
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct FieldPattern(String);

impl FieldPattern {
    /// Creates a pattern. A trailing `*` makes it a prefix pattern.
    pub fn new(text: impl Into<String>) -> Self {
        Self(text.into())
    }

    /// Returns the pattern that matches all fields.
    pub fn all() -> Self {
        Self::new("*")
    }

    /// Returns the pattern's text, including any trailing `*`.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Returns the prefix if this is a prefix pattern.
    pub fn prefix(&self) -> Option<&str> {
        self.0.strip_suffix('*')
    }

    /// True for `*`.
    pub fn is_all(&self) -> bool {
        self.0 == "*"
    }

    /// True if the pattern matches `field`.
    pub fn matches(&self, field: &str) -> bool {
        match self.prefix() {
            Some(prefix) => field.starts_with(prefix),
            None => self.0 == field,
        }
    }

    /// Returns the new name of `field` when the fields that match this pattern are renamed or copied to `target`. A
    /// field that does not match keeps its name.
    pub fn rename(&self, target: &Self, field: &str) -> String {
        match (
            self.prefix().and_then(|prefix| field.strip_prefix(prefix)),
            target.prefix(),
        ) {
            (Some(rest), Some(prefix)) => format!("{prefix}{rest}"),
            _ if self.matches(field) => target.0.clone(),
            _ => field.to_owned(),
        }
    }
}

impl fmt::Display for FieldPattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.prefix() {
            None => MaybeQuoted(&self.0).fmt(f),
            Some("") => f.write_str("*"),
            Some(prefix) => write!(f, "{}*", MaybeQuoted(prefix)),
        }
    }
}

/// Displays items separated by `, `.
pub(crate) struct CommaSeparated<'a, T>(pub(crate) &'a [T]);

impl<T: fmt::Display> fmt::Display for CommaSeparated<'_, T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write_separated(f, self.0, ", ")
    }
}

/// Writes `items` with `separator` between them.
pub(crate) fn write_separated<T: fmt::Display>(
    f: &mut fmt::Formatter<'_>,
    items: impl IntoIterator<Item = T>,
    separator: &str,
) -> fmt::Result {
    for (i, item) in items.into_iter().enumerate() {
        if i > 0 {
            f.write_str(separator)?;
        }
        write!(f, "{item}")?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_match_and_rename() {
        let name = FieldPattern::new("foo");
        let prefix = FieldPattern::new("foo*");
        assert!(
            name.matches("foo")
                && !name.matches("foobar")
                && prefix.matches("foobar")
                && FieldPattern::all().matches("")
        );
        assert_eq!(prefix.rename(&FieldPattern::new("x*"), "foobar"), "xbar");
        assert_eq!(prefix.rename(&FieldPattern::new("x"), "foobar"), "x");
        assert_eq!(name.rename(&FieldPattern::new("x"), "foobar"), "foobar");
    }

    #[test]
    fn patterns_print_in_quotes_when_needed() {
        for (text, expected) in [
            ("foo*", "foo*"),
            ("*", "*"),
            ("a b*", "\"a b\"*"),
            ("in*", "\"in\"*"),
            ("in", "\"in\""),
            ("x:y", "\"x:y\""),
        ] {
            assert_eq!(FieldPattern::new(text).to_string(), expected);
        }
    }
}
