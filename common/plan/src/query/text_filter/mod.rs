//! Filters on one string value: phrases, patterns, and ranges of parsed values. A missing value is the empty string.
//!
//! [`TextFilter`] is plain data. [`CompiledTextFilter`] is its compiled form for matching many values, such as each
//! distinct value of a dictionary column.

mod any_case;
mod common_case;
mod compiled;
mod json_array;
mod pattern;
mod phrase;
mod phrase_set;
#[cfg(test)]
mod tests;
mod value_set;
mod value_type;

use serde::{Deserialize, Serialize};
use std::net::Ipv6Addr;

use super::regexp::{FilterRegexp, LiteralMatcher};
pub use compiled::CompiledTextFilter;
pub use pattern::PatternAnchor;
pub use phrase::words;
pub use value_type::ValueType;

/// A filter on one string value.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum TextFilter {
    /// Contains the phrase, with a word boundary at each end that is a word character. The empty phrase matches only
    /// the empty string.
    Phrase(String),
    /// Like a phrase, without the boundary at the end. The empty prefix matches any non-empty string.
    Prefix(String),
    /// Contains the substring.
    Substring(String),
    /// A case-insensitive phrase.
    AnyCasePhrase(String),
    /// A case-insensitive prefix.
    AnyCasePrefix(String),
    /// Equals the string.
    Exact(String),
    /// Starts with the string.
    ExactPrefix(String),
    /// Matches the regular expression.
    Regexp(FilterRegexp),
    /// Equals one of the strings.
    In(Vec<String>),
    /// Contains all of the phrases. Empty phrases match every string.
    ContainsAll(Vec<String>),
    /// Contains one of the phrases. Empty phrases match every string.
    ContainsAny(Vec<String>),
    /// Contains the phrases in this order, without overlap. Empty phrases are ignored.
    Sequence(Vec<String>),
    /// Is a number from `min` to `max`, both inclusive: a decimal, duration, size, time or IPv4 address.
    Number { min: f64, max: f64 },
    /// Is at least `min` and less than `max` in bytewise order. Without `max` there is no upper bound.
    StringRange { min: String, max: Option<String> },
    /// Has from `min` to `max` characters, both inclusive.
    Length { min: u64, max: u64 },
    /// Is an IPv4 address from `min` to `max`, both inclusive.
    Ipv4 { min: u32, max: u32 },
    /// Is an IPv6 address from `min` to `max`, both inclusive. IPv4 addresses count as IPv4-mapped addresses.
    Ipv6 { min: Ipv6Addr, max: Ipv6Addr },
    /// The value would have this storage type as a column of its own. `None` matches nothing. Callers that have the
    /// whole column should use [`ValueType::for_column`] instead.
    ValueType(Option<ValueType>),
    /// Matches a pattern with placeholders, such as `abc <N> <IP4>`.
    Pattern(PatternAnchor, String),
    /// Is a JSON array that contains one of the values.
    JsonArrayContainsAny(Vec<String>),
    /// Equals one of the values, with any of its uppercase letters lowercased, or entirely in uppercase.
    EqualsCommonCase(Vec<String>),
    /// Contains one of the phrases, with any of its uppercase letters lowercased, or entirely in uppercase.
    ContainsCommonCase(Vec<String>),
}

impl TextFilter {
    /// Returns the filter for a regular expression, or a simpler equivalent filter if there is one.
    pub fn from_regexp(regexp: &FilterRegexp) -> Self {
        match regexp.as_simple() {
            Some(LiteralMatcher::OneOf(texts)) => Self::In(texts.clone()),
            Some(LiteralMatcher::StartsWith(start)) => Self::ExactPrefix(start.clone()),
            Some(LiteralMatcher::Contains(part)) => Self::Substring(part.clone()),
            None => Self::Regexp(regexp.clone()),
        }
    }

    /// Returns [words](words()) that every matching string has.
    pub fn required_words(&self) -> Vec<&str> {
        let phrases = match self {
            Self::Phrase(phrase) => std::slice::from_ref(phrase),
            Self::ContainsAll(phrases) => phrases.as_slice(),
            _ => &[],
        };
        // At the end of a phrase, the replacement character needs no word boundary.
        let all = phrases.iter().flat_map(|phrase| words(phrase));
        all.filter(|word| phrase::is_word(word)).collect()
    }

    /// False only if no string matches that consists of `characters`, which may be digits, signs and the letters from
    /// `a` to `f`. A search can then skip numbers or ids.
    pub fn may_match_text_of(&self, characters: &str) -> bool {
        let fits = |text: &String| text.chars().all(|c| characters.contains(c));
        match self {
            Self::Phrase(text)
            | Self::Prefix(text)
            | Self::Substring(text)
            | Self::Exact(text)
            | Self::ExactPrefix(text) => fits(text),
            Self::AnyCasePhrase(text) | Self::AnyCasePrefix(text) => fits(&text.to_ascii_lowercase()),
            Self::In(texts) | Self::ContainsAny(texts) => texts.iter().any(fits),
            Self::ContainsAll(texts) | Self::Sequence(texts) => texts.iter().all(fits),
            Self::Regexp(regexp) => regexp.may_match_text_of(characters),
            _ => true,
        }
    }

    /// Returns a number of bytes that every matching string has at least.
    pub fn min_length(&self) -> usize {
        match self {
            Self::Phrase(text)
            | Self::Prefix(text)
            | Self::Substring(text)
            | Self::Exact(text)
            | Self::ExactPrefix(text) => text.len(),
            Self::Regexp(regexp) => regexp.min_length(),
            _ => 0,
        }
    }

    /// Compiles the filter for matching many strings.
    pub fn compile(&self) -> CompiledTextFilter {
        CompiledTextFilter::new(self)
    }

    /// Matches a single string. To match several, compile the filter first.
    pub fn matches(&self, value: &str) -> bool {
        self.compile().matches(value)
    }
}
