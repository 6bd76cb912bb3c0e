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
use crate::fields::{STREAM, TIME};

/// A node of an executable filter.
#[derive(Debug, Clone)]
pub(super) enum LogsqlFilterNode {
    Always,
    And(Vec<LogsqlFilterNode>),
    Or(Vec<LogsqlFilterNode>),
    Not(Box<LogsqlFilterNode>),
    Text {
        field: String,
        test: Box<CompiledTextFilter>,
    },
    /// Compares integers exactly against `range`, and applies `test` to all other values.
    IntegerRange {
        field: String,
        range: RangeInclusive<i64>,
        test: Box<CompiledTextFilter>,
    },
    Fields(FieldComparison),
    ValueType {
        field: String,
        expected: Option<ValueType>,
    },
    Stream(Arc<StreamSelector>),
    Time(RowTimePredicate),
}

impl LogsqlFilterNode {
    pub(super) fn narrow(&self, rows: &RowBlock, keep: &mut [bool]) {
        match self {
            Self::Always => {}
            Self::And(nodes) => nodes.iter().for_each(|node| node.narrow(rows, keep)),
            Self::Or(nodes) => narrow_to_any(nodes, rows, keep),
            Self::Not(node) => {
                let mut matched = keep.to_vec();
                node.narrow(rows, &mut matched);
                keep.iter_mut()
                    .zip(matched)
                    .for_each(|(keep, matched)| *keep &= !matched);
            }
            Self::Text { field, test } => narrow_by_value(rows, field, keep, |value| test.matches(value)),
            Self::IntegerRange { field, range, test } => narrow_by_value(rows, field, keep, |value| {
                parse_int(value).map_or_else(|| test.matches(value), |n| range.contains(&n))
            }),
            Self::Fields(comparison) => comparison.narrow(rows, keep),
            Self::ValueType { field, expected } => {
                let values = rows
                    .column(field)
                    .map(|column| column.values.iter().map(|value| &**value));
                let found = values.and_then(ValueType::for_column);
                if found.is_none() || found != *expected {
                    keep.fill(false);
                }
            }
            Self::Stream(selector) => narrow_by_value(rows, STREAM, keep, |name| selector.matches_name(name)),
            Self::Time(test) => narrow_by_value(rows, TIME, keep, |time| test.matches(time)),
        }
    }
}

fn narrow_to_any(nodes: &[LogsqlFilterNode], rows: &RowBlock, keep: &mut [bool]) {
    // Rows that no alternative has matched yet.
    let mut unmatched = keep.to_vec();
    for node in nodes {
        let mut matched = unmatched.clone();
        node.narrow(rows, &mut matched);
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
fn narrow_by_value(rows: &RowBlock, field: &str, keep: &mut [bool], test: impl Fn(&str) -> bool) {
    let Some(column) = rows.column(field) else {
        if keep.contains(&true) && !test("") {
            keep.fill(false);
        }
        return;
    };
    let mut last: Option<(&ArcStr, bool)> = None;
    for (keep, value) in keep.iter_mut().zip(&column.values).filter(|(keep, _)| **keep) {
        *keep = match last {
            Some((other, matched)) if Arc::ptr_eq(other, value) => matched,
            _ => test(value),
        };
        last = Some((value, *keep));
    }
}
