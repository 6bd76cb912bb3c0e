//! Ranges of numbers, strings, lengths and addresses, with their source text.

use std::fmt;

/// `> 5`, `range(1, 2]`: numbers from `min` to `max`, both inclusive.
#[derive(Debug, Clone)]
pub struct NumberRange {
    /// Inclusive lower bound. An exclusive bound is stored as the next larger number.
    pub min: f64,
    /// Inclusive upper bound. An exclusive bound is stored as the next smaller number.
    pub max: f64,
    /// The exact inclusive integer bounds, if an `f64` would round one of them.
    pub int_bounds: Option<(i64, i64)>,
    /// The canonical text of the filter, without the field.
    pub text: String,
}

impl NumberRange {
    /// True if a bound depends on the time of the query, as in `>now-5m`.
    pub fn is_relative_time(&self) -> bool {
        self.text.contains("now")
    }
}

/// Compares by text, because a bound may be NaN.
impl PartialEq for NumberRange {
    fn eq(&self, other: &Self) -> bool {
        self.text == other.text
    }
}

/// `>= foo`, `string_range(a, b)`: strings from `min` (inclusive) to `max` (exclusive) in byte order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StringRange {
    /// Inclusive lower bound.
    pub min: String,
    /// Exclusive upper bound, or `None` if unbounded.
    pub max: Option<String>,
    /// The canonical text of the filter, without the field.
    pub text: String,
}

/// `len_range(5, 10)`: lengths in characters, both ends inclusive.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LengthRange {
    /// Minimum length.
    pub min: u64,
    /// Maximum length, or `u64::MAX` for `inf`.
    pub max: u64,
    /// The source text of the two bounds.
    pub text: String,
}

/// Addresses from `min` to `max`, both inclusive.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AddressRange<A> {
    /// First address.
    pub min: A,
    /// Last address.
    pub max: A,
}

macro_rules! display_text {
    ($($range:ty),+) => {$(
        impl fmt::Display for $range {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(&self.text)
            }
        }
    )+};
}

display_text!(NumberRange, StringRange, LengthRange);

impl<A: fmt::Display> fmt::Display for AddressRange<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}, {}", self.min, self.max)
    }
}
