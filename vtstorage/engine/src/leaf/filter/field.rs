//! A compiled predicate on the displayed text of a field. It precomputes which numbers match, so that most numbers need
//! not be formatted, and the outcome for values that are displayed as an empty or a substitute string.

use super::number_word::{DecimalWord, ints_with_word};
use super::string::{canonical_id, canonical_int};
use common_model::value::AttrValue;
use common_plan::query::text_filter::{CompiledTextFilter, TextFilter};
use common_plan::query::{Column, EMPTY_TEXT, attribute_text, displays_zero_values, double_text};
use memchr::memmem::Finder;
use std::sync::Arc;

/// A compiled [`TextFilter`] for one column.
#[derive(Clone, Debug)]
pub(super) struct FieldPredicate {
    filter: CompiledTextFilter,
    kind: FieldPredicateKind,
    required_words: Vec<Arc<str>>,
    /// The matching integers in ascending order, if they are a finite set.
    ints: Option<Vec<i128>>,
    /// The first of the required words.
    decimal_word: Option<DecimalWord>,
    min_length: usize,
    is_attribute: bool,
    /// The outcome for rows without a value, and for values displayed as an empty string.
    if_missing: bool,
    /// The outcome for a value that is the empty string.
    if_empty: bool,
    if_false: bool,
    if_true: bool,
}

/// The kind of filter, for those that have a fast path.
#[derive(Clone, Debug)]
enum FieldPredicateKind {
    OneOf(Vec<Arc<str>>),
    Number { min: f64, max: f64 },
    Contains(Box<Finder<'static>>),
    Regexp,
    Other,
}

impl FieldPredicate {
    pub(super) fn new(column: &Column, filter: &TextFilter) -> Self {
        Self::compile(filter, displays_zero_values(column))
    }

    /// Returns a predicate that matches no missing value, and none that is displayed as an empty string.
    /// `is_attribute` tells whether its columns [display zero values](displays_zero_values).
    pub(super) fn for_present(filter: &TextFilter, is_attribute: bool) -> Self {
        let mut predicate = Self::compile(filter, is_attribute);
        predicate.if_missing = false;
        predicate.if_empty &= is_attribute;
        if let Some(ints) = &mut predicate.ints {
            ints.retain(|int| is_attribute || *int != 0);
        }
        predicate
    }

    fn compile(filter: &TextFilter, is_attribute: bool) -> Self {
        let compiled = filter.compile();
        let kind = match filter {
            TextFilter::Exact(text) => FieldPredicateKind::OneOf(vec![text.as_str().into()]),
            TextFilter::In(texts) => FieldPredicateKind::OneOf(texts.iter().map(|text| text.as_str().into()).collect()),
            TextFilter::Number { min, max } => FieldPredicateKind::Number { min: *min, max: *max },
            TextFilter::Substring(part) => FieldPredicateKind::Contains(Finder::new(part).into_owned().into()),
            TextFilter::Regexp(_) => FieldPredicateKind::Regexp,
            _ => FieldPredicateKind::Other,
        };
        let required_words: Vec<Arc<str>> = filter.required_words().into_iter().map(Arc::from).collect();
        let possible_ints: Option<Vec<i128>> = match &kind {
            FieldPredicateKind::OneOf(strings) => Some(strings.iter().filter_map(|text| canonical_int(text)).collect()),
            _ => required_words.first().map(|word| ints_with_word(word)),
        };
        Self {
            kind,
            ints: possible_ints.map(|ints| matching_ints(ints, &compiled, is_attribute)),
            decimal_word: required_words.first().map(|word| DecimalWord::new(word)),
            min_length: filter.min_length(),
            required_words,
            is_attribute,
            if_missing: compiled.matches_missing(),
            if_empty: compiled.matches(if is_attribute { EMPTY_TEXT } else { "" }),
            if_false: compiled.matches("false"),
            if_true: compiled.matches("true"),
            filter: compiled,
        }
    }

    pub(super) fn matches_missing(&self) -> bool {
        self.if_missing
    }

    /// True if every row matches, with or without a value.
    pub(super) fn is_always_true(&self) -> bool {
        self.filter.matches_everything()
    }

    /// True if a string value matches.
    #[inline]
    pub(super) fn matches(&self, text: &str) -> bool {
        if text.is_empty() {
            self.if_empty
        } else {
            self.filter.matches(text)
        }
    }

    /// Like [`Self::matches`], for UTF-8 bytes.
    pub(super) fn matches_bytes(&self, text: &[u8]) -> bool {
        std::str::from_utf8(text).is_ok_and(|text| self.matches(text))
    }

    /// False only if none of the string values matches that are concatenated in `strings`.
    pub(super) fn may_match_any(&self, strings: &[u8]) -> bool {
        self.if_empty || self.filter.may_match_part_of(strings)
    }

    /// See [`TextFilter::min_length`].
    pub(super) fn min_length(&self) -> usize {
        self.min_length
    }

    /// Returns the outcome for the number 0 if it is treated as a missing value, not as the string "0".
    pub(super) fn outcome_for_zero(&self) -> Option<bool> {
        (!self.is_attribute).then_some(self.if_missing)
    }

    pub(super) fn matches_bool(&self, value: bool) -> bool {
        if value { self.if_true } else { self.if_false }
    }

    pub(super) fn matches_double(&self, value: f64) -> bool {
        match self.kind {
            FieldPredicateKind::Number { min, max } => min <= value && value <= max,
            _ if self.decimal_word.is_some_and(|word| !word.may_be_in(value)) => false,
            _ => self.filter.matches(&double_text(value)),
        }
    }

    /// Matches a value that is not a string, number or bool.
    pub(super) fn matches_value(&self, value: &AttrValue) -> bool {
        match &*attribute_text(value) {
            "" => self.if_missing,
            text => self.filter.matches(text),
        }
    }

    /// Returns the matching strings if they are a finite set. An attribute whose value is the empty string is displayed
    /// as [`EMPTY_TEXT`].
    pub(super) fn exact_strings(&self) -> Option<&[Arc<str>]> {
        match &self.kind {
            FieldPredicateKind::OneOf(strings) => Some(strings),
            _ => None,
        }
    }

    /// Returns words that every matching string has.
    pub(super) fn required_words(&self) -> &[Arc<str>] {
        if self.if_empty { &[] } else { &self.required_words }
    }

    /// Returns the matching integers if they are a finite set.
    pub(super) fn exact_ints(&self) -> Option<&[i128]> {
        self.ints.as_deref()
    }

    /// Returns the matching ids if they are a finite set.
    pub(super) fn exact_ids<const N: usize>(&self) -> Option<Vec<[u8; N]>> {
        // An id is a single word.
        let possible = self.exact_strings().or(self.required_words.get(..1))?;
        let matching = possible.iter().filter(|text| self.filter.matches(text));
        Some(matching.filter_map(|text| canonical_id(text)).collect())
    }

    /// Returns the bounds if this is a numeric range filter.
    pub(super) fn bounds(&self) -> Option<(f64, f64)> {
        match self.kind {
            FieldPredicateKind::Number { min, max } => Some((min, max)),
            _ => None,
        }
    }

    pub(super) fn is_regex(&self) -> bool {
        matches!(self.kind, FieldPredicateKind::Regexp)
    }

    /// Returns the substring searcher if a string value matches exactly when it contains the substring.
    pub(super) fn needle(&self) -> Option<&Finder<'static>> {
        match &self.kind {
            FieldPredicateKind::Contains(finder) if !finder.needle().is_empty() && !self.if_empty => Some(finder),
            _ => None,
        }
    }

    /// True if an attribute whose value is the empty string matches through its displayed placeholder.
    pub(super) fn matches_empty_placeholder(&self) -> bool {
        self.is_attribute && self.if_empty
    }
}

/// Returns the integers that match, in ascending order. `possible` has all whose decimal form may match.
fn matching_ints(mut possible: Vec<i128>, filter: &CompiledTextFilter, is_attribute: bool) -> Vec<i128> {
    possible.retain(|int| *int != 0 && filter.matches(&int.to_string()));
    if filter.matches(if is_attribute { "0" } else { "" }) {
        possible.push(0);
    }
    possible.sort_unstable();
    possible
}
