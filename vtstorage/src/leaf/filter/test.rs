//! One column compared with a constant: what is known of the outcome before the column is loaded.

use super::Bound;
use super::trace_set::TraceSet;
use super::value::{IdTest, IntTest, ValueTest};
use crate::engine::error::StorageError;
use crate::engine::rows::{RowSource, is_text_of_every_span};
use common::contract::QueryError;
use common::ids::TraceId;
use common::query::{Column, Predicate, SpanField};
use std::sync::Arc;

/// A test of a column.
#[derive(Clone, Debug)]
pub(super) struct Test {
    pub(super) column: Column,
    pub(super) value: ValueTest,
    /// Whether it holds for the rows of which the source gives no value: texts that every span has, empty or not
    pub(super) if_absent: bool,
    /// The only traces whose rows pass, where it names them
    pub(super) traces: Option<TraceSet>,
}

/// At most so many texts of a set are looked up before the column is loaded.
const MAX_LOOK_UPS: usize = 32;

impl Test {
    pub(super) fn new(column: &Column, predicate: &Predicate) -> Result<Self, QueryError> {
        let value = ValueTest::new(column, predicate)?;
        let always_there = is_text_of_every_span(column);
        let traces = match (column, value.ids()) {
            (Column::Field(SpanField::TraceId), IdTest::OneOf(ids)) => Some(ids.into_iter().map(TraceId).collect()),
            _ => None,
        };
        Ok(Self {
            traces: traces.map(TraceSet::new),
            column: column.clone(),
            if_absent: match &value {
                ValueTest::Field(field) => field.matches_missing(),
                value => always_there && value.text(b""),
            },
            value,
        })
    }

    pub(super) fn of_bound(bound: &Bound) -> Self {
        let value = ValueTest::Int {
            min: i128::from(bound.min),
            max: i128::from(bound.max),
        };
        Self {
            column: Column::Field(bound.field),
            value,
            if_absent: false,
            traces: None,
        }
    }

    /// False only if it holds for no row, which is known without loading the column.
    pub(super) fn is_possible(&self, source: &mut dyn RowSource) -> Result<bool, StorageError> {
        if self.if_absent {
            return Ok(true);
        }
        match &self.value {
            ValueTest::Text(text) => match text.exact() {
                Some(exact) => self.may_contain_any(source, &exact.texts),
                None => Ok(true),
            },
            ValueTest::Field(field) => match (field.texts(), field.bounds(), &self.column) {
                (Some(_), ..) if field.matches_shown_empty() => Ok(true),
                (Some(texts), ..) => self.may_contain_any(source, texts),
                // Elsewhere texts may be numbers.
                (None, Some((min, max)), Column::Field(_)) => Ok(source.may_be_within(&self.column, min, max)),
                _ => Ok(true),
            },
            ValueTest::Is(value) => source.may_contain(&self.column, &value.to_text()),
            ValueTest::Number { min, max } => Ok(source.may_be_within(&self.column, *min, *max)),
            ValueTest::Int { min, max } => Ok(min <= max && self.may_have_ints(source, *min, *max)),
            ValueTest::Exists => Ok(true),
            ValueTest::Typed(test) => match (test.texts(), test.ints(), test.bounds()) {
                (Some(texts), ..) => self.may_contain_any(source, &texts),
                (None, IntTest::Within(min, max), _) if matches!(self.column, Column::Field(_)) => {
                    Ok(min <= max && self.may_have_ints(source, min, max))
                }
                (None, _, Some((min, max))) => Ok(source.may_be_within(&self.column, min, max)),
                (None, _, None) => Ok(true),
            },
        }
    }

    fn may_contain_any(&self, source: &mut dyn RowSource, texts: &[Arc<str>]) -> Result<bool, StorageError> {
        if texts.len() > MAX_LOOK_UPS {
            return Ok(true);
        }
        for text in texts {
            if source.may_contain(&self.column, text)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn may_have_ints(&self, source: &mut dyn RowSource, min: i128, max: i128) -> bool {
        if self.column == Column::Field(SpanField::Start) {
            let (first, last) = source.start_range();
            return min <= i128::from(last) && i128::from(first) <= max;
        }
        source.may_be_within(&self.column, outward(min, f64::next_down), outward(max, f64::next_up))
    }

    /// Whether it holds for every row, which is known without loading the column.
    pub(super) fn is_certain(&self, source: &dyn RowSource) -> bool {
        match (&self.column, self.value.ints()) {
            (Column::Field(SpanField::Start), IntTest::Within(min, max)) => {
                let (first, last) = source.start_range();
                min <= i128::from(first) && i128::from(last) <= max
            }
            (Column::Field(SpanField::End | SpanField::Duration), IntTest::Within(min, max)) => {
                min <= 0 && max >= i128::from(u64::MAX)
            }
            _ => false,
        }
    }
}

/// The double at or beyond `bound`.
fn outward(bound: i128, beyond: fn(f64) -> f64) -> f64 {
    let nearest = bound as f64;
    if nearest.abs() < EXACT {
        nearest
    } else {
        beyond(nearest)
    }
}

/// Doubles below it are exact for whole numbers.
const EXACT: f64 = (1u64 << 53) as f64;
