//! A compiled string predicate. It operates on bytes known to be UTF-8, and precomputes which numbers have a matching
//! string form, so that numbers need not be formatted.

use common_model::invariant::DebugUnwrap;
use common_model::value::write_double;
use common_plan::contract::QueryError;
use common_plan::query::{TextMatch, regexp};
use memchr::memmem::Finder;
use std::collections::HashSet;
use std::sync::Arc;

#[derive(Clone, Debug)]
enum StringPredicateKind {
    Equals(Arc<str>),
    In(HashSet<Box<[u8]>>),
    Prefix(Arc<str>),
    Contains(Box<Finder<'static>>),
    Regex(regex::bytes::Regex),
}

/// The matching values of a predicate that accepts only a finite set of strings.
#[derive(Clone, Debug, Default)]
pub(super) struct ExactMatchSet {
    pub(super) strings: Vec<Arc<str>>,
    /// Sorted ascending.
    pub(super) ints: Vec<i128>,
    /// Bit patterns of doubles, sorted ascending. Every NaN is normalized to the standard one.
    doubles: Vec<u64>,
}

/// A compiled [`TextMatch`].
#[derive(Clone, Debug)]
pub(super) struct StringPredicate {
    kind: StringPredicateKind,
    exact: Option<ExactMatchSet>,
    if_false: bool,
    if_true: bool,
    if_empty: bool,
}

impl StringPredicate {
    /// Fails if [`TextMatch::compile`] fails.
    pub(super) fn new(text: &TextMatch) -> Result<Self, QueryError> {
        // Validates the pattern as a string regex. The byte regex then matches the same strings.
        text.compile()?;
        let literal_match = text.to_literal_match();
        let text = literal_match.as_ref().unwrap_or(text);
        let kind = match text {
            TextMatch::Equals(s) => StringPredicateKind::Equals(s.clone()),
            TextMatch::In(set) => StringPredicateKind::In(set.iter().map(|s| s.as_bytes().into()).collect()),
            TextMatch::Prefix(s) => StringPredicateKind::Prefix(s.clone()),
            TextMatch::Contains(s) => StringPredicateKind::Contains(Finder::new(s.as_bytes()).into_owned().into()),
            TextMatch::Regex(pattern) => StringPredicateKind::Regex(bytes_regex(pattern)?),
        };
        let exact = match text {
            TextMatch::Equals(s) => Some(ExactMatchSet::new(std::slice::from_ref(s))),
            TextMatch::In(set) => Some(ExactMatchSet::new(set)),
            _ => None,
        };
        let mut predicate = Self {
            kind,
            exact,
            if_false: false,
            if_true: false,
            if_empty: false,
        };
        predicate.if_false = predicate.matches(b"false");
        predicate.if_true = predicate.matches(b"true");
        predicate.if_empty = predicate.matches(b"");
        Ok(predicate)
    }

    /// True if `text` matches. It must be valid UTF-8.
    #[inline]
    pub(super) fn matches(&self, text: &[u8]) -> bool {
        match &self.kind {
            StringPredicateKind::Equals(s) => s.as_bytes() == text,
            StringPredicateKind::In(set) => set.contains(text),
            StringPredicateKind::Prefix(s) => text.starts_with(s.as_bytes()),
            StringPredicateKind::Contains(finder) => finder.find(text).is_some(),
            StringPredicateKind::Regex(regex) => regex.is_match(text),
        }
    }

    pub(super) fn matches_bool(&self, value: bool) -> bool {
        if value { self.if_true } else { self.if_false }
    }

    pub(super) fn matches_empty(&self) -> bool {
        self.if_empty
    }

    pub(super) fn matches_double(&self, value: f64, scratch: &mut String) -> bool {
        match &self.exact {
            Some(exact) => exact.doubles.binary_search(&double_bits(value)).is_ok(),
            None => {
                scratch.clear();
                write_double(value, scratch);
                self.matches(scratch.as_bytes())
            }
        }
    }

    /// Returns the matching values if they are a finite set.
    pub(super) fn exact(&self) -> Option<&ExactMatchSet> {
        self.exact.as_ref()
    }

    pub(super) fn is_regex(&self) -> bool {
        matches!(self.kind, StringPredicateKind::Regex(_))
    }

    /// Returns the substring searcher if a string matches exactly when it contains the substring.
    pub(super) fn needle(&self) -> Option<&Finder<'static>> {
        match &self.kind {
            StringPredicateKind::Contains(finder) if !finder.needle().is_empty() => Some(finder),
            _ => None,
        }
    }
}

fn bytes_regex(pattern: &str) -> Result<regex::bytes::Regex, QueryError> {
    let regex = regex::bytes::RegexBuilder::new(pattern)
        .size_limit(regexp::MAX_COMPILED_SIZE)
        .build();
    regex.map_err(|e| QueryError::Invalid(format!("invalid regular expression {pattern:?}: {e}")))
}

impl ExactMatchSet {
    fn new(strings: &[Arc<str>]) -> Self {
        let mut ints: Vec<i128> = strings.iter().filter_map(|text| canonical_int(text)).collect();
        let mut doubles: Vec<u64> = strings
            .iter()
            .filter_map(|text| canonical_double(text))
            .map(double_bits)
            .collect();
        ints.sort_unstable();
        doubles.sort_unstable();
        Self {
            strings: strings.to_vec(),
            ints,
            doubles,
        }
    }
}

/// Returns the integer that is formatted exactly as `text`.
pub(super) fn canonical_int(text: &str) -> Option<i128> {
    let number: i128 = text.parse().ok()?;
    (number.to_string() == text).then_some(number)
}

/// Returns the double that is formatted exactly as `text`.
fn canonical_double(text: &str) -> Option<f64> {
    let number: f64 = text.parse().ok()?;
    let mut printed = String::new();
    write_double(number, &mut printed);
    (printed == text).then_some(number)
}

/// Returns bits that are equal for doubles with the same string form.
fn double_bits(value: f64) -> u64 {
    if value.is_nan() {
        f64::NAN.to_bits()
    } else {
        value.to_bits()
    }
}

/// Writes the lowercase hexadecimal digits of `bytes` to the start of `buffer` and returns them.
pub(in crate::leaf) fn format_hex<'a>(bytes: &[u8], buffer: &'a mut [u8; 32]) -> &'a [u8] {
    const DIGITS: &[u8; 16] = b"0123456789abcdef";
    for (pair, byte) in buffer.chunks_exact_mut(2).zip(bytes) {
        if let [high, low] = pair {
            *high = DIGITS[usize::from(byte >> 4)];
            *low = DIGITS[usize::from(byte & 15)];
        }
    }
    buffer.get(..2 * bytes.len()).debug_unwrap_or_default()
}

/// Returns the id that is formatted exactly as `text`.
pub(super) fn canonical_id<const N: usize>(text: &str) -> Option<[u8; N]> {
    let mut id = [0; N];
    hex::decode_to_slice(text, &mut id).ok()?;
    (!text.bytes().any(|byte| byte.is_ascii_uppercase())).then_some(id)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_have_one_canonical_form() {
        let id = [0, 1, 0xab, 0xff, 5, 6, 7, 8];
        let text = "0001abff05060708";
        assert_eq!(format_hex(&id, &mut [0; 32]), text.as_bytes());
        assert_eq!(canonical_id::<8>(text), Some(id));
        assert_eq!(canonical_id::<8>("0001ABFF05060708"), None);
        assert_eq!(canonical_id::<8>("1"), None);
    }

    #[test]
    fn only_canonical_strings_match_numbers() {
        let exact = |text: &str| ExactMatchSet::new(&[text.into()]);
        assert_eq!(exact("500").ints, [500]);
        assert_eq!(exact("-1").ints, [-1]);
        for other in ["0500", "+5", "5.0", " 5", "-0", "x", ""] {
            assert!(exact(other).ints.is_empty(), "{other:?}");
        }
        assert_eq!(exact("0.5").doubles, [0.5f64.to_bits()]);
        assert_eq!(exact("3").doubles, [3f64.to_bits()]);
        assert_eq!(exact("NaN").doubles, [f64::NAN.to_bits()]);
        assert_eq!(exact("+Inf").doubles, [f64::INFINITY.to_bits()]);
        for other in ["3.0", "inf", "nan", "1e3", ".5"] {
            assert!(exact(other).doubles.is_empty(), "{other:?}");
        }
    }
}
