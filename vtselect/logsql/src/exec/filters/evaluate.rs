//! The filter tree that is evaluated over a block of rows. Each node clears the flags of the rows it does not match, so
//! later operands of an `and` test fewer rows.

use std::ops::RangeInclusive;
use std::sync::Arc;

use common_plan::query::scalar::parse_int;
use common_plan::query::text_filter::{CompiledTextFilter, ValueType};

use super::fields::FieldComparison;
use super::time::RowTimePredicate;
use crate::ast::StreamSelector;
use crate::exec::{ArcStr, RowBlock};
use crate::fields::{STREAM, TIME, is_searched};

/// A node of an executable filter.
#[derive(Debug, Clone)]
pub(super) enum LogsqlFilterNode {
    Always,
    And(Vec<LogsqlFilterNode>),
    Or(Vec<LogsqlFilterNode>),
    Not(Box<LogsqlFilterNode>),
    Field(String, FieldCondition),
    /// The condition holds for one of the fields with this prefix.
    AnyField(String, FieldCondition),
    Stream(Arc<StreamSelector>),
    Time(RowTimePredicate),
}

/// A condition on the values of one field.
#[derive(Debug, Clone)]
pub(super) enum FieldCondition {
    Text(Box<CompiledTextFilter>),
    /// Compares integers exactly against `range`, and applies `test` to all other values.
    IntegerRange {
        range: RangeInclusive<i64>,
        test: Box<CompiledTextFilter>,
    },
    Comparison(FieldComparison),
    ValueType(Option<ValueType>),
}

impl LogsqlFilterNode {
    pub(super) fn narrow(&self, rows: &RowBlock, keep: &mut [bool]) {
        match self {
            Self::Always => {}
            Self::And(nodes) => nodes.iter().for_each(|node| node.narrow(rows, keep)),
            Self::Or(nodes) => narrow_to_any(nodes, keep, |node, keep| node.narrow(rows, keep)),
            Self::Not(node) => {
                let mut matched = keep.to_vec();
                node.narrow(rows, &mut matched);
                keep.iter_mut()
                    .zip(matched)
                    .for_each(|(keep, matched)| *keep &= !matched);
            }
            Self::Field(field, condition) => condition.narrow(values_of(rows, field), rows, keep),
            Self::AnyField(prefix, condition) => narrow_to_any(&rows.columns, keep, |column, keep| {
                if !column.name.starts_with(prefix.as_str()) {
                    keep.fill(false);
                    return;
                }
                for (keep, value) in keep.iter_mut().zip(&column.values) {
                    *keep &= is_searched(prefix, &column.name, value);
                }
                condition.narrow(Some(&column.values), rows, keep);
            }),
            Self::Stream(selector) => {
                narrow_by_value(values_of(rows, STREAM), keep, |name| selector.matches_name(name))
            }
            Self::Time(test) => narrow_by_value(values_of(rows, TIME), keep, |time| test.matches(time)),
        }
    }
}

impl FieldCondition {
    /// `values` is `None` if no row has the field.
    fn narrow(&self, values: Option<&[ArcStr]>, rows: &RowBlock, keep: &mut [bool]) {
        match self {
            Self::Text(test) => narrow_by_value(values, keep, |value| test.matches(value)),
            Self::IntegerRange { range, test } => narrow_by_value(values, keep, |value| {
                parse_int(value).map_or_else(|| test.matches(value), |n| range.contains(&n))
            }),
            Self::Comparison(comparison) => comparison.narrow(values, values_of(rows, &comparison.other), keep),
            Self::ValueType(expected) => {
                let found = values.and_then(|values| ValueType::for_column(values.iter().map(|value| &**value)));
                if found.is_none() || found != *expected {
                    keep.fill(false);
                }
            }
        }
    }
}

fn values_of<'r>(rows: &'r RowBlock, field: &str) -> Option<&'r [ArcStr]> {
    rows.column(field).map(|column| column.values.as_slice())
}

/// Keeps the rows that `narrow` keeps for one of the alternatives.
fn narrow_to_any<T>(alternatives: &[T], keep: &mut [bool], narrow: impl Fn(&T, &mut [bool])) {
    // Rows that no alternative has matched yet.
    let mut unmatched = keep.to_vec();
    for alternative in alternatives {
        let mut matched = unmatched.clone();
        narrow(alternative, &mut matched);
        unmatched
            .iter_mut()
            .zip(matched)
            .for_each(|(unmatched, matched)| *unmatched &= !matched);
    }
    keep.iter_mut()
        .zip(unmatched)
        .for_each(|(keep, unmatched)| *keep &= !unmatched);
}

/// Applies `test` to the values of a field. A value shared by consecutive rows is tested only once.
fn narrow_by_value(values: Option<&[ArcStr]>, keep: &mut [bool], test: impl Fn(&str) -> bool) {
    let Some(values) = values else {
        if keep.contains(&true) && !test("") {
            keep.fill(false);
        }
        return;
    };
    let mut last: Option<(&ArcStr, bool)> = None;
    for (keep, value) in keep.iter_mut().zip(values).filter(|(keep, _)| **keep) {
        *keep = match last {
            Some((other, matched)) if Arc::ptr_eq(other, value) => matched,
            _ => test(value),
        };
        last = Some((value, *keep));
    }
}
