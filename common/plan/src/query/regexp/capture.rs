//! Regular expressions with capture groups.

use super::{RegexpError, build, translate};
use regex::Regex;

/// A regular expression for extraction and replacement, with its source pattern. `.` also matches a newline. Equality
/// compares the patterns.
#[derive(Clone, Debug)]
pub struct CaptureRegexp {
    text: String,
    compiled: Regex,
}

impl CaptureRegexp {
    pub fn new(text: &str) -> Result<Self, RegexpError> {
        let compiled = build(&translate::translate(text)?)?;
        let text = text.to_owned();
        Ok(Self { text, compiled })
    }

    /// Returns the source pattern.
    pub fn text(&self) -> &str {
        &self.text
    }

    /// The compiled expression.
    pub fn regex(&self) -> &Regex {
        &self.compiled
    }

    /// Returns the names of the named groups, in order.
    pub fn group_names(&self) -> impl Iterator<Item = &str> {
        self.compiled.capture_names().flatten()
    }
}

impl PartialEq for CaptureRegexp {
    fn eq(&self, other: &Self) -> bool {
        self.text == other.text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn named_groups_are_listed_and_dot_matches_newline() {
        let regexp = CaptureRegexp::new("(?P<ip>[0-9.]+)(x)(?<y>.)").expect("valid");
        assert_eq!(regexp.group_names().collect::<Vec<_>>(), ["ip", "y"]);
        assert!(regexp.regex().is_match("1xy") && regexp.regex().is_match("1x\n"));
    }
}
