//! A compiled predicate on the displayed text of a field. It precomputes which numbers match, so that most numbers need
//! not be formatted, and the outcome for values that are displayed as an empty or a substitute string.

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
    /// Equals one of `strings`. `ints` has those that are integers, sorted ascending.
    OneOf {
        strings: Vec<Arc<str>>,
        ints: Vec<i128>,
    },
    Number {
        min: f64,
        max: f64,
    },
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
        if let FieldPredicateKind::OneOf { ints, .. } = &mut predicate.kind {
            ints.retain(|int| is_attribute || *int != 0);
        }
        predicate
    }

    fn compile(filter: &TextFilter, is_attribute: bool) -> Self {
        let compiled = filter.compile();
        let kind = match filter {
            TextFilter::Exact(text) => one_of(std::slice::from_ref(text), is_attribute),
            TextFilter::In(texts) => one_of(texts, is_attribute),
            TextFilter::Number { min, max } => FieldPredicateKind::Number { min: *min, max: *max },
            TextFilter::Substring(part) => FieldPredicateKind::Contains(Finder::new(part).into_owned().into()),
            TextFilter::Regexp(_) => FieldPredicateKind::Regexp,
            _ => FieldPredicateKind::Other,
        };
        Self {
            kind,
            required_words: filter.required_words().into_iter().map(Arc::from).collect(),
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
            FieldPredicateKind::OneOf { strings, .. } => Some(strings),
            _ => None,
        }
    }

    /// Returns words that every matching string has.
    pub(super) fn required_words(&self) -> &[Arc<str>] {
        if self.if_empty { &[] } else { &self.required_words }
    }

    /// Returns the matching integers if they are a finite set.
    pub(super) fn exact_ints(&self) -> Option<&[i128]> {
        match &self.kind {
            FieldPredicateKind::OneOf { ints, .. } => Some(ints),
            _ => None,
        }
    }

    /// Returns the matching ids if they are a finite set.
    pub(super) fn exact_ids<const N: usize>(&self) -> Option<Vec<[u8; N]>> {
        Some(
            self.exact_strings()?
                .iter()
                .filter_map(|text| canonical_id(text))
                .collect(),
        )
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

fn one_of(strings: &[String], is_attribute: bool) -> FieldPredicateKind {
    let mut ints: Vec<i128> = strings.iter().filter_map(|text| canonical_int(text)).collect();
    if !is_attribute {
        ints.retain(|int| *int != 0);
        ints.extend(strings.iter().filter(|text| text.is_empty()).map(|_| 0));
    }
    ints.sort_unstable();
    FieldPredicateKind::OneOf {
        strings: strings.iter().map(|text| text.as_str().into()).collect(),
        ints,
    }
}
