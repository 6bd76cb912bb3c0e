//! A comparison of one column with a constant, and the checks that decide it from statistics without loading the
//! column.

use super::FieldBound;
use super::trace_set::TraceIdFilter;
use super::value::{IdPredicate, IntPredicate, ValuePredicate};
use common_model::ids::TraceId;
use common_plan::contract::QueryError;
use common_plan::query::{Column, Predicate, SpanField};
use std::sync::Arc;
use vtstorage_disk::error::StorageError;
use vtstorage_format::rows::{RowSource, defaults_to_empty_string};

/// A compiled predicate on one column.
#[derive(Clone, Debug)]
pub(super) struct ColumnPredicate {
    pub(super) column: Column,
    pub(super) value: ValuePredicate,
    /// The outcome for rows for which the source returns no value. Sources omit the empty values of string fields that
    /// every span has.
    pub(super) if_absent: bool,
    /// The only traces whose rows match, if the predicate lists trace ids.
    pub(super) traces: Option<TraceIdFilter>,
}

/// Maximum number of strings that are looked up in the membership filter before the column is loaded.
pub(super) const MAX_MEMBERSHIP_LOOKUPS: usize = 32;

impl ColumnPredicate {
    pub(super) fn new(column: &Column, predicate: &Predicate) -> Result<Self, QueryError> {
        let value = ValuePredicate::new(column, predicate)?;
        let is_always_present = defaults_to_empty_string(column);
        let traces = match (column, value.for_ids()) {
            (Column::Field(SpanField::TraceId), IdPredicate::OneOf(ids)) => {
                Some(ids.into_iter().map(TraceId).collect())
            }
            _ => None,
        };
        Ok(Self {
            traces: traces.map(TraceIdFilter::new),
            column: column.clone(),
            if_absent: match &value {
                ValuePredicate::Field(field) => field.matches_missing(),
                value => is_always_present && value.matches_string(b""),
            },
            value,
        })
    }

    pub(super) fn from_bound(bound: &FieldBound) -> Self {
        let value = ValuePredicate::Int {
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

    /// Returns false only if no row can match. Does not load the column.
    pub(super) fn may_match(&self, source: &mut dyn RowSource) -> Result<bool, StorageError> {
        if self.if_absent {
            return Ok(true);
        }
        match &self.value {
            ValuePredicate::Text(text) => match text.exact() {
                Some(exact) => may_contain_any(source, &self.column, &exact.strings),
                None => Ok(true),
            },
            ValuePredicate::Field(field) => match (field.exact_strings(), field.bounds(), &self.column) {
                (Some(_), ..) if field.matches_empty_placeholder() => Ok(true),
                (Some(strings), ..) => may_contain_any(source, &self.column, strings),
                // In other columns, strings may match as numbers.
                (None, Some((min, max)), Column::Field(_)) => Ok(source.may_be_within(&self.column, min, max)),
                _ => Ok(true),
            },
            ValuePredicate::Is(value) => source.may_contain(&self.column, &value.to_text()),
            ValuePredicate::Number { min, max } => Ok(source.may_be_within(&self.column, *min, *max)),
            ValuePredicate::Int { min, max } => Ok(may_have_ints(source, &self.column, *min, *max)),
            ValuePredicate::Exists => Ok(true),
            ValuePredicate::Typed(typed) => match (typed.exact_strings(), typed.for_ints(), typed.bounds()) {
                (Some(strings), ..) => may_contain_any(source, &self.column, &strings),
                (None, IntPredicate::Within(min, max), _) if matches!(self.column, Column::Field(_)) => {
                    Ok(may_have_ints(source, &self.column, min, max))
                }
                (None, _, Some((min, max))) => Ok(source.may_be_within(&self.column, min, max)),
                (None, _, None) => Ok(true),
            },
        }
    }

    /// True if every row is known to match without loading the column.
    pub(super) fn matches_all_rows(&self, source: &dyn RowSource) -> bool {
        match (&self.column, self.value.for_ints()) {
            (Column::Field(SpanField::Start), IntPredicate::Within(min, max)) => {
                let (first, last) = source.start_range();
                min <= i128::from(first) && i128::from(last) <= max
            }
            (Column::Field(SpanField::End | SpanField::Duration), IntPredicate::Within(min, max)) => {
                min <= 0 && max >= i128::from(u64::MAX)
            }
            _ => false,
        }
    }
}

/// Returns false only if the column has none of the strings. Does not load it.
pub(super) fn may_contain_any(
    source: &mut dyn RowSource,
    column: &Column,
    strings: &[Arc<str>],
) -> Result<bool, StorageError> {
    if strings.len() > MAX_MEMBERSHIP_LOOKUPS {
        return Ok(true);
    }
    for text in strings {
        if source.may_contain(column, text)? {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Returns false only if the column has no integer from `min` to `max`. Does not load it.
pub(super) fn may_have_ints(source: &mut dyn RowSource, column: &Column, min: i128, max: i128) -> bool {
    if min > max {
        return false;
    }
    if *column == Column::Field(SpanField::Start) {
        let (first, last) = source.start_range();
        return min <= i128::from(last) && i128::from(first) <= max;
    }
    source.may_be_within(
        column,
        round_outward(min, f64::next_down),
        round_outward(max, f64::next_up),
    )
}

/// Converts `bound` to a double. If that is inexact, `step` moves the result outward.
fn round_outward(bound: i128, step: fn(f64) -> f64) -> f64 {
    let nearest = bound as f64;
    if nearest.abs() < EXACT_INT_LIMIT {
        nearest
    } else {
        step(nearest)
    }
}

/// Integers of smaller magnitude are represented exactly as doubles.
pub(super) const EXACT_INT_LIMIT: f64 = (1u64 << 53) as f64;
