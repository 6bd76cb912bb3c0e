//! Regular expressions in the syntax of RE2 with Perl's classes, as text and compiled.
//!
//! Queries are written for RE2, where classes such as `\d` and boundaries are ASCII and fewer characters are special
//! inside `[...]`; the text is translated before it is compiled.

mod capture;
mod simple;
mod translate;

use std::fmt;

pub use capture::CaptureRegexp;
use regex::{Regex, RegexBuilder};
use regex_syntax::ParserBuilder;
use regex_syntax::hir::Hir;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
pub(super) use simple::SimpleTest;

/// Largest size of a compiled expression, in bytes, wherever one is compiled.
pub const SIZE_LIMIT: usize = 4 << 20;

/// A test of a text, with the expression that it was written as. `.` also matches a newline.
#[derive(Clone)]
pub struct Regexp {
    text: String,
    anchored: bool,
    test: Test,
}

#[derive(Clone)]
enum Test {
    Simple(SimpleTest),
    Regex(Regex),
}

impl Regexp {
    /// Compiles a filter's expression: it may match anywhere in the value.
    pub fn unanchored(text: &str) -> Result<Self, RegexpError> {
        Self::compile(text, false)
    }

    /// Compiles a stream selector's expression: it must match the whole value.
    pub fn anchored(text: &str) -> Result<Self, RegexpError> {
        Self::compile(text, true)
    }

    fn compile(text: &str, anchored: bool) -> Result<Self, RegexpError> {
        let (body, parsed) = parse(text)?;
        let test = match SimpleTest::of(&parsed, anchored) {
            Some(simple) => Test::Simple(simple),
            None if anchored => Test::Regex(build(&format!("^(?:{body})$"), true)?),
            None => Test::Regex(build(&body, true)?),
        };
        let text = text.to_owned();
        Ok(Self { text, anchored, test })
    }

    /// The expression as it was written.
    pub fn text(&self) -> &str {
        &self.text
    }

    /// True when the value matches.
    pub fn is_match(&self, value: &str) -> bool {
        match &self.test {
            Test::Simple(test) => test.matches(value),
            Test::Regex(regex) => regex.is_match(value),
        }
    }

    /// The test that it is, where it needs no expression.
    pub(super) fn simple(&self) -> Option<&SimpleTest> {
        match &self.test {
            Test::Simple(test) => Some(test),
            Test::Regex(_) => None,
        }
    }
}

/// The expression in the syntax of crate `regex`, for conditions that take that one.
///
/// # Errors
/// Names it, and says what is wrong with it.
pub fn to_regex(text: &str) -> Result<String, RegexpError> {
    match parse(text) {
        Ok((body, _)) => Ok(body),
        Err(error) => Err(RegexpError::new(format!(
            "invalid regular expression {text:?}: {error}"
        ))),
    }
}

/// The translation, and its meaning. It can be wrapped: what it opens it closes.
fn parse(text: &str) -> Result<(String, Hir), RegexpError> {
    let body = translate::translate(text)?;
    let mut parser = ParserBuilder::new().dot_matches_new_line(true).build();
    let parsed = parser.parse(&body).map_err(|error| fault(&error))?;
    Ok((body, parsed))
}

fn build(pattern: &str, dot_matches_new_line: bool) -> Result<Regex, RegexpError> {
    RegexBuilder::new(pattern)
        .dot_matches_new_line(dot_matches_new_line)
        .size_limit(SIZE_LIMIT)
        .build()
        .map_err(|error| fault(&error))
}

/// As its text; it is compiled anew where it arrives.
impl Serialize for Regexp {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        (self.anchored, &self.text).serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Regexp {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let (anchored, text) = <(bool, String)>::deserialize(deserializer)?;
        Self::compile(&text, anchored).map_err(de::Error::custom)
    }
}

impl PartialEq for Regexp {
    fn eq(&self, other: &Self) -> bool {
        (&self.text, self.anchored) == (&other.text, other.anchored)
    }
}

impl fmt::Debug for Regexp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Regexp({:?})", self.text)
    }
}

/// Why an expression was refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct RegexpError(String);

impl RegexpError {
    fn new(reason: impl Into<String>) -> Self {
        Self(reason.into())
    }
}

/// Text that matches only itself, with the characters escaped that RE2 takes as special.
pub fn escape(text: &str) -> String {
    let special = |c: char| r"\.+*?()|[]{}^$".contains(c);
    text.chars()
        .flat_map(|c| special(c).then_some('\\').into_iter().chain([c]))
        .collect()
}

/// The parser of expressions draws the place on lines of its own; only what it says at the end is of use in one line.
fn fault(error: &impl fmt::Display) -> RegexpError {
    let message = error.to_string();
    let line = message.lines().last().unwrap_or(&message).trim();
    RegexpError::new(line.strip_prefix("error: ").unwrap_or(line))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn anchors_and_newlines() {
        assert!(Regexp::unanchored("o.b").expect("valid").is_match("foo\nbar"));
        let anchored = Regexp::anchored("fo+|bar").expect("valid");
        assert!(anchored.is_match("bar") && !anchored.is_match("barn") && anchored.text() == "fo+|bar");
        assert!(Regexp::anchored("a)(b").is_err());
    }

    #[test]
    fn errors_are_one_line() {
        let error = Regexp::unanchored("ab(").expect_err("unclosed").to_string();
        assert!(!error.contains('\n') && !error.is_empty(), "{error}");
        assert!(Regexp::unanchored(r"(\pL{1000}){1000}").is_err());
    }

    #[test]
    fn escapes_for_re2() {
        assert_eq!(escape("b.c|d-#"), r"b\.c\|d-#");
    }
}
