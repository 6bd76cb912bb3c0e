//! Comparisons that are true to types, made ready to be tested on values of each type.

use super::text::TextTest;
use super::value::IntTest;
use common::contract::QueryError;
use common::query::eval::ColumnValue;
use common::query::{Comparison, TextMatch, is_like, is_unlike};
use common::value::AttrValue;
use std::borrow::Cow;
use std::sync::Arc;

/// A compiled [`Predicate::Compare`](common::query::Predicate::Compare), `Like` or `Unlike`.
#[derive(Clone, Debug)]
pub(super) enum TypedTest {
    Compare(Comparison, AttrValue),
    Text { test: Box<TextTest>, wanted: bool },
}

impl TypedTest {
    /// Fails on a bad regular expression.
    pub(super) fn of_text(text: &TextMatch, wanted: bool) -> Result<Self, QueryError> {
        let test = TextTest::new(text)?.into();
        Ok(Self::Text { test, wanted })
    }

    /// Whether it holds for a text, which must be UTF-8.
    pub(super) fn text(&self, text: &[u8]) -> bool {
        match self {
            Self::Compare(how, AttrValue::Str(wanted)) => how.accepts(text.cmp(wanted.as_bytes())),
            Self::Compare(..) => false,
            Self::Text { test, wanted } => test.matches(text) == *wanted,
        }
    }

    /// Which whole numbers it holds for.
    pub(super) fn ints(&self) -> IntTest<'_> {
        let Self::Compare(how, wanted) = self else {
            return IntTest::Never;
        };
        let (below, above) = match wanted {
            AttrValue::Int(int) => (i128::from(*int), i128::from(*int)),
            AttrValue::Double(double) if !double.is_nan() => (double.floor() as i128, double.ceil() as i128),
            _ => return IntTest::Never,
        };
        match how {
            Comparison::Equal if below == above => IntTest::Within(below, below),
            Comparison::Equal => IntTest::Never,
            Comparison::NotEqual if below == above => IntTest::Except(below),
            Comparison::NotEqual => IntTest::Always,
            Comparison::Less => IntTest::Within(i128::MIN, above.saturating_sub(1)),
            Comparison::AtMost => IntTest::Within(i128::MIN, below),
            Comparison::Greater => IntTest::Within(below.saturating_add(1), i128::MAX),
            Comparison::AtLeast => IntTest::Within(above, i128::MAX),
        }
    }

    pub(super) fn value(&self, value: &AttrValue) -> bool {
        match self {
            Self::Compare(how, wanted) => how.holds(&ColumnValue::Attr(value), &ColumnValue::Attr(wanted)),
            Self::Text { test, wanted } => {
                let holds = if *wanted { is_like } else { is_unlike };
                holds(&ColumnValue::Attr(value), &|text| test.matches(text.as_bytes()))
            }
        }
    }

    /// The only texts that it can hold for, alone or in a list, where they are finitely many.
    pub(super) fn texts(&self) -> Option<Cow<'_, [Arc<str>]>> {
        match self {
            Self::Compare(Comparison::Equal, AttrValue::Str(text)) => Some(Cow::Owned(vec![text.clone()])),
            Self::Text { test, wanted: true } => test.exact().map(|exact| Cow::Borrowed(exact.texts.as_slice())),
            _ => None,
        }
    }

    /// Bounds that each number is within which it can hold for; `None` where it is about no numbers.
    pub(super) fn bounds(&self) -> Option<(f64, f64)> {
        let Self::Compare(how, wanted) = self else { return None };
        let (below, above) = match wanted {
            AttrValue::Int(int) => ((*int as f64).next_down(), (*int as f64).next_up()),
            AttrValue::Double(double) => (*double, *double),
            _ => return None,
        };
        Some(match how {
            Comparison::Equal => (below, above),
            Comparison::NotEqual => (f64::NEG_INFINITY, f64::INFINITY),
            Comparison::Less | Comparison::AtMost => (f64::NEG_INFINITY, above),
            Comparison::Greater | Comparison::AtLeast => (below, f64::INFINITY),
        })
    }

    pub(super) fn is_regex(&self) -> bool {
        matches!(self, Self::Text { test, .. } if test.is_regex())
    }
}
