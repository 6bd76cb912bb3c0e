//! The executable form of a [`TextFilter`].

use std::net::Ipv6Addr;

use super::any_case::CaseInsensitive;
use super::common_case;
use super::json_array;
use super::pattern::PlaceholderPattern;
use super::phrase::{PhraseMatcher, PrefixMatcher};
use super::phrase_set::{AllPhrases, AnyPhrase};
use super::value_set::ValueSet;
use super::{TextFilter, ValueType};
use crate::query::regexp::FilterRegexp;
use crate::query::scalar::{parse_ipv4, parse_ipv6, parse_number_or_unit};
use memchr::memmem::Finder;

/// A [`TextFilter`] compiled for matching many strings.
#[derive(Debug, Clone)]
pub struct CompiledTextFilter(TextFilterMatcher);

#[derive(Debug, Clone)]
enum TextFilterMatcher {
    Always,
    Never,
    Empty,
    NotEmpty,
    Phrase(PhraseMatcher),
    Prefix(PrefixMatcher),
    Substring(Finder<'static>),
    AnyCasePhrase(CaseInsensitive<PhraseMatcher>),
    AnyCasePrefix(CaseInsensitive<PrefixMatcher>),
    Exact(Box<str>),
    ExactPrefix(Box<str>),
    Regexp(FilterRegexp),
    In(ValueSet),
    ContainsAll(AllPhrases),
    ContainsAny(AnyPhrase),
    Sequence(Vec<PhraseMatcher>),
    Number { min: f64, max: f64 },
    StringRange { min: Box<str>, max: Option<Box<str>> },
    Length { min: u64, max: u64 },
    Ipv4 { min: u32, max: u32 },
    Ipv6 { min: Ipv6Addr, max: Ipv6Addr },
    ValueType(ValueType),
    Pattern(PlaceholderPattern),
    JsonArray(ValueSet),
}

impl CompiledTextFilter {
    pub(super) fn new(filter: &TextFilter) -> Self {
        Self(compile(filter))
    }

    /// True if the string matches.
    pub fn matches(&self, value: &str) -> bool {
        match &self.0 {
            TextFilterMatcher::Always => true,
            TextFilterMatcher::Never => false,
            TextFilterMatcher::Empty => value.is_empty(),
            TextFilterMatcher::NotEmpty => !value.is_empty(),
            TextFilterMatcher::Phrase(phrase) => phrase.find(value).is_some(),
            TextFilterMatcher::Prefix(prefix) => prefix.matches(value),
            TextFilterMatcher::Substring(finder) => finder.find(value.as_bytes()).is_some(),
            TextFilterMatcher::AnyCasePhrase(phrase) => {
                phrase.matches(value, |phrase, value| phrase.find(value).is_some())
            }
            TextFilterMatcher::AnyCasePrefix(prefix) => prefix.matches(value, PrefixMatcher::matches),
            TextFilterMatcher::Exact(expected) => value == &**expected,
            TextFilterMatcher::ExactPrefix(prefix) => value.starts_with(&**prefix),
            TextFilterMatcher::Regexp(regexp) => regexp.is_match(value),
            TextFilterMatcher::In(set) => set.contains(value),
            TextFilterMatcher::ContainsAll(phrases) => phrases.matches(value),
            TextFilterMatcher::ContainsAny(phrases) => phrases.matches(value),
            TextFilterMatcher::Sequence(phrases) => contains_sequence(phrases, value),
            TextFilterMatcher::Number { min, max } => {
                parse_number_or_unit(value).is_some_and(|n| n >= *min && n <= *max)
            }
            TextFilterMatcher::StringRange { min, max } => {
                value >= &**min && max.as_deref().is_none_or(|max| value < max)
            }
            TextFilterMatcher::Length { min, max } => has_length(value, *min, *max),
            TextFilterMatcher::Ipv4 { min, max } => parse_ipv4(value).is_some_and(|ip| (*min..=*max).contains(&ip)),
            TextFilterMatcher::Ipv6 { min, max } => parse_ipv6(value).is_some_and(|ip| (*min..=*max).contains(&ip)),
            TextFilterMatcher::ValueType(expected) => ValueType::for_column([value]) == Some(*expected),
            TextFilterMatcher::Pattern(pattern) => pattern.matches(value),
            TextFilterMatcher::JsonArray(set) => json_array::any_item(value, |item| set.contains(item)),
        }
    }

    /// False only if no part of `text` matches as a string of its own. One search can thus rule out many strings that
    /// are stored next to each other.
    pub fn may_match_part_of(&self, text: &[u8]) -> bool {
        match &self.0 {
            TextFilterMatcher::Phrase(phrase) => phrase.occurs_in(text),
            TextFilterMatcher::Prefix(prefix) => prefix.occurs_in(text),
            TextFilterMatcher::Substring(finder) => finder.find(text).is_some(),
            TextFilterMatcher::Regexp(regexp) => regexp.may_match_part_of(text),
            _ => true,
        }
    }

    /// True if the empty string matches, and therefore also a row without the value.
    pub fn matches_missing(&self) -> bool {
        self.matches("")
    }

    /// True if every string matches.
    pub fn matches_everything(&self) -> bool {
        matches!(self.0, TextFilterMatcher::Always)
    }
}

fn compile(filter: &TextFilter) -> TextFilterMatcher {
    match filter {
        TextFilter::Phrase(s) | TextFilter::AnyCasePhrase(s) if s.is_empty() => TextFilterMatcher::Empty,
        TextFilter::Prefix(s) | TextFilter::AnyCasePrefix(s) if s.is_empty() => TextFilterMatcher::NotEmpty,
        TextFilter::Substring(s) | TextFilter::ExactPrefix(s) if s.is_empty() => TextFilterMatcher::Always,
        TextFilter::Phrase(phrase) => TextFilterMatcher::Phrase(PhraseMatcher::new(phrase)),
        TextFilter::Prefix(prefix) => TextFilterMatcher::Prefix(PrefixMatcher::new(prefix)),
        TextFilter::Substring(part) => TextFilterMatcher::Substring(Finder::new(part).into_owned()),
        TextFilter::AnyCasePhrase(phrase) => {
            TextFilterMatcher::AnyCasePhrase(CaseInsensitive::new(phrase, PhraseMatcher::new))
        }
        TextFilter::AnyCasePrefix(prefix) => {
            TextFilterMatcher::AnyCasePrefix(CaseInsensitive::new(prefix, PrefixMatcher::new))
        }
        TextFilter::Exact(value) => TextFilterMatcher::Exact(value.as_str().into()),
        TextFilter::ExactPrefix(prefix) => TextFilterMatcher::ExactPrefix(prefix.as_str().into()),
        TextFilter::Regexp(regexp) => TextFilterMatcher::Regexp(regexp.clone()),
        TextFilter::In(values) => TextFilterMatcher::In(ValueSet::new(values)),
        TextFilter::ContainsAll(phrases) => contains_all(phrases),
        TextFilter::ContainsAny(phrases) => contains_any(phrases),
        TextFilter::Sequence(phrases) => sequence(phrases),
        TextFilter::Number { min, max } => TextFilterMatcher::Number { min: *min, max: *max },
        TextFilter::StringRange { min, max } => TextFilterMatcher::StringRange {
            min: min.as_str().into(),
            max: max.as_deref().map(Into::into),
        },
        TextFilter::Length { min, max } => TextFilterMatcher::Length { min: *min, max: *max },
        TextFilter::Ipv4 { min, max } => TextFilterMatcher::Ipv4 { min: *min, max: *max },
        TextFilter::Ipv6 { min, max } => TextFilterMatcher::Ipv6 { min: *min, max: *max },
        TextFilter::ValueType(Some(value_type)) => TextFilterMatcher::ValueType(*value_type),
        TextFilter::ValueType(None) => TextFilterMatcher::Never,
        TextFilter::Pattern(ends, pattern) => TextFilterMatcher::Pattern(PlaceholderPattern::new(*ends, pattern)),
        TextFilter::JsonArrayContainsAny(values) => TextFilterMatcher::JsonArray(ValueSet::new(values)),
        TextFilter::EqualsCommonCase(values) => {
            TextFilterMatcher::In(ValueSet::new(&common_case::case_variants(values)))
        }
        TextFilter::ContainsCommonCase(phrases) => contains_any(&common_case::case_variants(phrases)),
    }
}

fn contains_all(phrases: &[String]) -> TextFilterMatcher {
    let phrases = AllPhrases::new(phrases);
    if phrases.is_empty() {
        TextFilterMatcher::Always
    } else {
        TextFilterMatcher::ContainsAll(phrases)
    }
}

fn contains_any(phrases: &[String]) -> TextFilterMatcher {
    if phrases.iter().any(String::is_empty) {
        TextFilterMatcher::Always
    } else if phrases.is_empty() {
        TextFilterMatcher::Never
    } else {
        TextFilterMatcher::ContainsAny(AnyPhrase::new(phrases))
    }
}

fn sequence(phrases: &[String]) -> TextFilterMatcher {
    let phrases: Vec<_> = phrases
        .iter()
        .filter(|s| !s.is_empty())
        .map(|s| PhraseMatcher::new(s))
        .collect();
    if phrases.is_empty() {
        TextFilterMatcher::Always
    } else {
        TextFilterMatcher::Sequence(phrases)
    }
}

/// The text after each phrase is searched as a separate string.
fn contains_sequence(phrases: &[PhraseMatcher], value: &str) -> bool {
    let mut rest = value;
    phrases.iter().all(|phrase| {
        let tail = phrase.find(rest).and_then(|offset| rest.get(offset + phrase.len()..));
        rest = tail.unwrap_or("");
        tail.is_some()
    })
}

fn has_length(value: &str, min: u64, max: u64) -> bool {
    let bytes = value.len() as u64;
    // A character has at most four bytes.
    if bytes < min || bytes / 4 > max {
        return false;
    }
    (min..=max).contains(&(value.chars().count() as u64))
}
