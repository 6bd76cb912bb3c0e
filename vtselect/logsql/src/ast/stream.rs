//! Stream selectors, `{a="x",b=~"y.*" or c!="z"}`, and stream ids.

use std::fmt;

use super::ValueSubquery;
use super::field::write_separated;
use crate::quote::{AlwaysQuoted, MaybeQuoted};
use crate::regexp::FilterRegexp;
use vtselect_go_formats::quote::unquote_prefix;

/// Selects the streams that satisfy any of the alternatives. A selector without conditions matches every stream.
#[derive(Debug, Clone, PartialEq)]
pub struct StreamSelector {
    /// The alternatives. Each is a list of conditions that must all hold.
    pub any_of: Vec<Vec<StreamTest>>,
}

/// A condition on one stream label.
#[derive(Debug, Clone, PartialEq)]
pub struct StreamTest {
    /// Name of the label; a missing label has the value "".
    pub label: String,
    /// The condition on the label's value.
    pub test: StreamMatch,
}

/// A condition on a label value. Regular expressions must match the whole value.
#[derive(Debug, Clone, PartialEq)]
pub enum StreamMatch {
    Equal(String),
    NotEqual(String),
    Regexp(FilterRegexp),
    NotRegexp(FilterRegexp),
}

impl StreamSelector {
    /// Returns the label of each condition.
    pub fn labels(&self) -> impl Iterator<Item = &str> {
        self.any_of.iter().flatten().map(|test| test.label.as_str())
    }

    /// True if the selector matches a stream. `label` returns the value of a label, or "" if it is missing.
    pub fn matches<'v>(&self, label: impl Fn(&str) -> &'v str) -> bool {
        self.any_of
            .iter()
            .any(|tests| tests.iter().all(|test| test.matches(label(&test.label))))
    }

    /// True if the selector matches the stream with this canonical name, such as `{a="x",b="y"}`. False if `name` is
    /// malformed.
    pub fn matches_name(&self, name: &str) -> bool {
        let Some(labels) = parse_stream_name(name) else {
            return false;
        };
        self.matches(|label| {
            labels
                .iter()
                .find(|(name, _)| *name == label)
                .map_or("", |(_, value)| value.as_str())
        })
    }
}

impl StreamTest {
    /// True if the label value satisfies the condition.
    pub fn matches(&self, value: &str) -> bool {
        match &self.test {
            StreamMatch::Equal(expected) => value == expected,
            StreamMatch::NotEqual(expected) => value != expected,
            StreamMatch::Regexp(regexp) => regexp.is_match(value),
            StreamMatch::NotRegexp(regexp) => !regexp.is_match(value),
        }
    }
}

/// Returns the labels and values of a stream such as `{a="x",b="y"}`, or `None` if `name` is malformed.
pub fn parse_stream_name(name: &str) -> Option<Vec<(&str, String)>> {
    let mut rest = name.strip_prefix('{')?.strip_suffix('}')?;
    let mut labels = Vec::new();
    while !rest.is_empty() {
        let (label, tail) = rest.split_once('=')?;
        let (value, length) = unquote_prefix(tail).filter(|_| tail.starts_with('"'))?;
        labels.push((label, value));
        let tail = tail.get(length..)?;
        rest = if tail.is_empty() { tail } else { tail.strip_prefix(',')? };
    }
    Some(labels)
}

impl fmt::Display for StreamSelector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("{")?;
        for (i, tests) in self.any_of.iter().enumerate() {
            f.write_str(if i == 0 { "" } else { " or " })?;
            write_separated(f, tests, ",")?;
        }
        f.write_str("}")
    }
}

impl fmt::Display for StreamTest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (operator, value) = match &self.test {
            StreamMatch::Equal(value) => ("=", value.as_str()),
            StreamMatch::NotEqual(value) => ("!=", value.as_str()),
            StreamMatch::Regexp(regexp) => ("=~", regexp.text()),
            StreamMatch::NotRegexp(regexp) => ("!~", regexp.text()),
        };
        write!(f, "{}{operator}{}", MaybeQuoted(&self.label), AlwaysQuoted(value))
    }
}

/// The id of a stream: tenant and hash of the labels.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LogStreamId(pub [u8; 24]);

impl LogStreamId {
    /// Parses 48 hexadecimal digits.
    pub fn parse(s: &str) -> Option<Self> {
        let mut id = [0; 24];
        hex::decode_to_slice(s, &mut id).ok()?;
        Some(Self(id))
    }
}

impl fmt::Display for LogStreamId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(self.0))
    }
}

/// The ids that `_stream_id:` selects.
#[derive(Debug, Clone, PartialEq)]
pub enum StreamIdFilter {
    /// Literal ids.
    List(Vec<LogStreamId>),
    /// The result of a query that is executed first.
    Query(Box<ValueSubquery>),
}

impl fmt::Display for StreamIdFilter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::List(ids) if ids.len() == 1 => write_separated(f, ids, ","),
            Self::List(ids) => {
                f.write_str("in(")?;
                write_separated(f, ids, ",")?;
                f.write_str(")")
            }
            Self::Query(subquery) => write!(f, "in({})", subquery.query),
        }
    }
}
