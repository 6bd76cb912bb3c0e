//! Regular expressions in RE2 syntax with Perl character classes.
//!
//! Queries are written for RE2, in which classes such as `\d` and word boundaries are ASCII-only and fewer characters
//! are special inside `[...]`. Patterns are therefore translated before they are compiled.

mod alphabet;
mod capture;
mod simple;
mod translate;

use std::fmt;

pub use capture::CaptureRegexp;
use regex::{Regex, RegexBuilder};
use regex_syntax::ParserBuilder;
use regex_syntax::hir::Hir;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
pub(super) use simple::LiteralMatcher;

/// Maximum size of any compiled regular expression, in bytes.
pub const MAX_COMPILED_SIZE: usize = 4 << 20;

/// A compiled regular expression for filtering, with its source pattern. `.` also matches a newline.
#[derive(Clone)]
pub struct FilterRegexp {
    text: String,
    anchored: bool,
    /// True if a match depends on what surrounds it, as with `^` and `\b`.
    has_assertions: bool,
    matcher: RegexpMatcher,
}

#[derive(Clone)]
enum RegexpMatcher {
    Simple(LiteralMatcher),
    Regex(Regex),
}

impl FilterRegexp {
    /// Compiles a pattern that may match anywhere in the value, as used in filters.
    pub fn unanchored(text: &str) -> Result<Self, RegexpError> {
        Self::compile(text, false)
    }

    /// Compiles a pattern that must match the entire value, as used in stream selectors.
    pub fn anchored(text: &str) -> Result<Self, RegexpError> {
        Self::compile(text, true)
    }

    fn compile(text: &str, anchored: bool) -> Result<Self, RegexpError> {
        let (body, parsed) = parse(text)?;
        let matcher = match LiteralMatcher::from_hir(&parsed, anchored) {
            Some(simple) => RegexpMatcher::Simple(simple),
            None if anchored => RegexpMatcher::Regex(build(&format!("^(?:{body})$"))?),
            None => RegexpMatcher::Regex(build(&body)?),
        };
        let text = text.to_owned();
        Ok(Self {
            text,
            anchored,
            has_assertions: anchored || !parsed.properties().look_set().is_empty(),
            matcher,
        })
    }

    /// Returns the source pattern.
    pub fn text(&self) -> &str {
        &self.text
    }

    /// True when the value matches.
    pub fn is_match(&self, value: &str) -> bool {
        match &self.matcher {
            RegexpMatcher::Simple(simple) => simple.matches(value),
            RegexpMatcher::Regex(regex) => regex.is_match(value),
        }
    }

    /// See [`super::text_filter::TextFilter::may_match_text_of`].
    pub(super) fn may_match_text_of(&self, characters: &str) -> bool {
        let parsed = parse(&self.text).ok();
        parsed.is_none_or(|(_, pattern)| alphabet::may_match_text_of(&pattern, characters))
    }

    /// See [`super::text_filter::TextFilter::min_length`].
    pub(super) fn min_length(&self) -> usize {
        let parsed = parse(&self.text).ok();
        let length = parsed.and_then(|(_, pattern)| pattern.properties().minimum_len());
        length.unwrap_or_default()
    }

    /// See [`super::text_filter::CompiledTextFilter::may_match_part_of`].
    pub(super) fn may_match_part_of(&self, text: &[u8]) -> bool {
        self.has_assertions || str::from_utf8(text).ok().is_none_or(|text| self.is_match(text))
    }

    /// Returns the equivalent plain string match, if the pattern needs no regex engine.
    pub(super) fn as_simple(&self) -> Option<&LiteralMatcher> {
        match &self.matcher {
            RegexpMatcher::Simple(simple) => Some(simple),
            RegexpMatcher::Regex(_) => None,
        }
    }
}

/// Translates a pattern to the syntax of the `regex` crate, for predicates that expect that syntax.
///
/// # Errors
/// Fails for an invalid pattern. The message contains the pattern and the reason.
pub fn to_regex(text: &str) -> Result<String, RegexpError> {
    match parse(text) {
        Ok((body, _)) => Ok(body),
        Err(error) => Err(RegexpError::new(format!(
            "invalid regular expression {text:?}: {error}"
        ))),
    }
}

/// Returns the translated pattern and its parsed form. The pattern is balanced, so it can safely be wrapped in a group.
fn parse(text: &str) -> Result<(String, Hir), RegexpError> {
    let body = translate::translate(text)?;
    let mut parser = ParserBuilder::new().dot_matches_new_line(true).build();
    let parsed = parser.parse(&body).map_err(|error| one_line_error(&error))?;
    Ok((body, parsed))
}

fn build(pattern: &str) -> Result<Regex, RegexpError> {
    RegexBuilder::new(pattern)
        .dot_matches_new_line(true)
        .size_limit(MAX_COMPILED_SIZE)
        .build()
        .map_err(|error| one_line_error(&error))
}

/// Serializes the source pattern. It is recompiled on deserialization.
impl Serialize for FilterRegexp {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        (self.anchored, &self.text).serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for FilterRegexp {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let (anchored, text) = <(bool, String)>::deserialize(deserializer)?;
        Self::compile(&text, anchored).map_err(de::Error::custom)
    }
}

impl PartialEq for FilterRegexp {
    fn eq(&self, other: &Self) -> bool {
        (&self.text, self.anchored) == (&other.text, other.anchored)
    }
}

impl fmt::Debug for FilterRegexp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Regexp({:?})", self.text)
    }
}

/// The reason why a pattern was rejected.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct RegexpError(String);

impl RegexpError {
    fn new(reason: impl Into<String>) -> Self {
        Self(reason.into())
    }
}

/// Escapes the characters that are special in RE2, so that the result matches `text` literally.
pub fn escape(text: &str) -> String {
    let special = |c: char| r"\.+*?()|[]{}^$".contains(c);
    text.chars()
        .flat_map(|c| special(c).then_some('\\').into_iter().chain([c]))
        .collect()
}

/// Extracts a one-line error. The regex parser marks the error position on extra lines, and gives the reason on the
/// last one.
fn one_line_error(error: &impl fmt::Display) -> RegexpError {
    let message = error.to_string();
    let line = message.lines().last().unwrap_or(&message).trim();
    RegexpError::new(line.strip_prefix("error: ").unwrap_or(line))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn anchors_and_newlines() {
        assert!(FilterRegexp::unanchored("o.b").expect("valid").is_match("foo\nbar"));
        let anchored = FilterRegexp::anchored("fo+|bar").expect("valid");
        assert!(anchored.is_match("bar") && !anchored.is_match("barn") && anchored.text() == "fo+|bar");
        assert!(FilterRegexp::anchored("a)(b").is_err());
    }

    #[test]
    fn errors_are_one_line() {
        let error = FilterRegexp::unanchored("ab(").expect_err("unclosed").to_string();
        assert!(!error.contains('\n') && !error.is_empty(), "{error}");
        assert!(FilterRegexp::unanchored(r"(\pL{1000}){1000}").is_err());
    }

    #[test]
    fn escapes_for_re2() {
        assert_eq!(escape("b.c|d-#"), r"b\.c\|d-#");
    }
}
