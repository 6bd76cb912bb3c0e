//! A predicate compiled for evaluation on values of each type.

use super::field::FieldPredicate;
use super::predicate::EXACT_INT_LIMIT;
use super::string::{ExactMatchSet, StringPredicate, canonical_id};
use super::typed::TypedPredicate;
use common_model::value::AttrValue;
use common_plan::contract::QueryError;
use common_plan::query::{Column, Predicate};
use std::ops::RangeInclusive;

/// A compiled [`Predicate`].
#[derive(Clone, Debug)]
pub(super) enum ValuePredicate {
    Exists,
    Is(AttrValue),
    Text(Box<StringPredicate>),
    Number { min: f64, max: f64 },
    Int { min: i128, max: i128 },
    Field(Box<FieldPredicate>),
    Typed(Box<TypedPredicate>),
}

/// A predicate specialized for integers.
#[derive(Clone, Copy, Debug)]
pub(super) enum IntPredicate<'a> {
    Never,
    Always,
    Within(i128, i128),
    Except(i128),
    /// An inclusive range, compared as doubles.
    WithinDoubles(f64, f64),
    /// Like `WithinDoubles`, but zero never matches.
    WithinDoublesNonZero(f64, f64),
    OneOf(&'a [i128]),
    /// Matches the decimal string. The second field is the outcome for zero, if it is precomputed.
    Text(&'a ValuePredicate, Option<bool>),
}

/// A predicate specialized for trace or span ids.
#[derive(Clone, Debug)]
pub(super) enum IdPredicate<const N: usize> {
    Never,
    Always,
    OneOf(Vec<[u8; N]>),
    /// Matches the hexadecimal string.
    Text,
}

impl ValuePredicate {
    /// Compiles a predicate on `column`. Fails on an invalid regular expression.
    pub(super) fn new(column: &Column, predicate: &Predicate) -> Result<Self, QueryError> {
        Ok(match predicate {
            Predicate::Exists => Self::Exists,
            Predicate::Is(value) => Self::Is(value.clone()),
            Predicate::Text(text) => Self::Text(StringPredicate::new(text)?.into()),
            Predicate::Number { min, max } => Self::Number { min: *min, max: *max },
            Predicate::Int { min, max } => Self::Int { min: *min, max: *max },
            Predicate::Field(text) => Self::Field(FieldPredicate::new(column, text).into()),
            Predicate::Compare(op, value) => Self::Typed(TypedPredicate::Compare(*op, value.clone()).into()),
            Predicate::Like(text) => Self::Typed(TypedPredicate::from_text_match(text, true)?.into()),
            Predicate::Unlike(text) => Self::Typed(TypedPredicate::from_text_match(text, false)?.into()),
        })
    }

    pub(super) fn for_ints(&self) -> IntPredicate<'_> {
        match self {
            Self::Exists => IntPredicate::Always,
            Self::Is(AttrValue::Int(int)) => IntPredicate::Within(i128::from(*int), i128::from(*int)),
            Self::Is(_) => IntPredicate::Never,
            Self::Text(text) => match text.exact().map(|exact| exact.ints.as_slice()) {
                Some([]) => IntPredicate::Never,
                Some([int]) => IntPredicate::Within(*int, *int),
                Some(ints) => IntPredicate::OneOf(ints),
                None => IntPredicate::Text(self, None),
            },
            Self::Number { min, max } => IntPredicate::WithinDoubles(*min, *max),
            Self::Int { min, max } => IntPredicate::Within(*min, *max),
            Self::Field(predicate) => match (predicate.exact_ints(), predicate.bounds()) {
                (Some([]), _) => IntPredicate::Never,
                (Some([int]), _) => IntPredicate::Within(*int, *int),
                (Some(ints), _) => IntPredicate::OneOf(ints),
                (None, Some((min, max))) if predicate.outcome_for_zero().is_some() => {
                    IntPredicate::WithinDoublesNonZero(min, max)
                }
                (None, Some((min, max))) => IntPredicate::WithinDoubles(min, max),
                (None, None) => IntPredicate::Text(self, predicate.outcome_for_zero()),
            },
            Self::Typed(predicate) => predicate.for_ints(),
        }
    }

    pub(super) fn for_ids<const N: usize>(&self) -> IdPredicate<N> {
        match self {
            Self::Exists => IdPredicate::Always,
            Self::Is(AttrValue::Str(text)) => {
                canonical_id(text).map_or(IdPredicate::Never, |id| IdPredicate::OneOf(vec![id]))
            }
            Self::Text(text) => match text.exact() {
                Some(ExactMatchSet { strings, .. }) => {
                    IdPredicate::OneOf(strings.iter().filter_map(|t| canonical_id(t)).collect())
                }
                None => IdPredicate::Text,
            },
            Self::Field(predicate) => match predicate.exact_ids() {
                Some(ids) => IdPredicate::OneOf(ids),
                None => IdPredicate::Text,
            },
            Self::Typed(predicate) => match predicate.exact_strings() {
                Some(strings) => IdPredicate::OneOf(strings.iter().filter_map(|text| canonical_id(text)).collect()),
                None => IdPredicate::Text,
            },
            Self::Is(_) | Self::Number { .. } | Self::Int { .. } => IdPredicate::Never,
        }
    }

    /// True if `text` matches. It must be valid UTF-8.
    #[inline]
    pub(super) fn matches_string(&self, text: &[u8]) -> bool {
        match self {
            Self::Text(predicate) => predicate.matches(text),
            Self::Exists => true,
            Self::Is(AttrValue::Str(operand)) => operand.as_bytes() == text,
            Self::Field(predicate) => predicate.matches_bytes(text),
            Self::Typed(predicate) => predicate.matches_string(text),
            Self::Is(_) | Self::Number { .. } | Self::Int { .. } => false,
        }
    }

    /// Returns a number of bytes that every matching string has at least.
    pub(super) fn min_length(&self) -> usize {
        match self {
            Self::Field(predicate) => predicate.min_length(),
            _ => 0,
        }
    }

    pub(super) fn matches_bool(&self, value: bool) -> bool {
        match self {
            Self::Text(predicate) => predicate.matches_bool(value),
            Self::Exists => true,
            Self::Is(operand) => *operand == AttrValue::Bool(value),
            Self::Field(predicate) => predicate.matches_bool(value),
            Self::Typed(predicate) => predicate.matches_value(&AttrValue::Bool(value)),
            Self::Number { .. } | Self::Int { .. } => false,
        }
    }

    pub(super) fn matches_double(&self, value: f64, scratch: &mut String) -> bool {
        match self {
            Self::Number { min, max } => *min <= value && value <= *max,
            Self::Text(predicate) => predicate.matches_double(value, scratch),
            Self::Exists => true,
            Self::Is(operand) => AttrValue::Double(value).bitwise_eq(operand),
            Self::Field(predicate) => predicate.matches_double(value),
            Self::Typed(predicate) => predicate.matches_value(&AttrValue::Double(value)),
            Self::Int { .. } => false,
        }
    }

    pub(super) fn matches_value(&self, value: &AttrValue, scratch: &mut String) -> bool {
        match (self, value) {
            (Self::Exists, _) => true,
            (Self::Is(operand), _) => value.bitwise_eq(operand),
            (Self::Typed(predicate), _) => predicate.matches_value(value),
            (_, AttrValue::Str(text)) => self.matches_string(text.as_bytes()),
            (_, AttrValue::Int(int)) => self.for_ints().matches(i128::from(*int), scratch),
            (_, AttrValue::Double(double)) => self.matches_double(*double, scratch),
            (_, AttrValue::Bool(bool)) => self.matches_bool(*bool),
            (Self::Field(predicate), _) => predicate.matches_value(value),
            (Self::Text(predicate), AttrValue::Empty) => predicate.matches_empty(),
            (Self::Text(predicate), AttrValue::Bytes(_) | AttrValue::Array(_) | AttrValue::Map(_)) => {
                scratch.clear();
                value.write_text(scratch);
                predicate.matches(scratch.as_bytes())
            }
            (Self::Number { .. } | Self::Int { .. }, _) => false,
        }
    }
}

/// Returns the integers that a predicate on `column` matches, if they form one range.
pub(in crate::leaf) fn matching_int_range(column: &Column, predicate: &Predicate) -> Option<RangeInclusive<i128>> {
    ValuePredicate::new(column, predicate).ok()?.for_ints().exact_range()
}

impl IntPredicate<'_> {
    /// Returns the integers that match, if they form one range.
    pub(super) fn exact_range(self) -> Option<RangeInclusive<i128>> {
        // Between these and infinity, several integers round to the same double.
        let is_exact = |bound: f64| bound.is_infinite() || bound.abs() < EXACT_INT_LIMIT;
        match self {
            Self::Always => Some(i128::MIN..=i128::MAX),
            Self::Within(min, max) => Some(min..=max),
            Self::WithinDoubles(min, max) if is_exact(min) && is_exact(max) => {
                Some(min.ceil() as i128..=max.floor() as i128)
            }
            _ => None,
        }
    }

    fn matches(&self, int: i128, scratch: &mut String) -> bool {
        match self {
            Self::Never => false,
            Self::Always => true,
            Self::Within(min, max) => *min <= int && int <= *max,
            Self::Except(other) => int != *other,
            Self::WithinDoubles(min, max) => *min <= int as f64 && int as f64 <= *max,
            Self::WithinDoublesNonZero(min, max) => int != 0 && *min <= int as f64 && int as f64 <= *max,
            Self::OneOf(ints) => ints.binary_search(&int).is_ok(),
            Self::Text(_, Some(zero)) if int == 0 => *zero,
            Self::Text(predicate, _) => {
                use std::fmt::Write as _;
                scratch.clear();
                let _ = write!(scratch, "{int}");
                predicate.matches_string(scratch.as_bytes())
            }
        }
    }
}
