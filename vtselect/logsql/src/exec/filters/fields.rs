//! Filters that compare two fields of the same row.

use std::cmp::Ordering;

use common_plan::query::scalar::{parse_int, parse_number_or_unit};

use crate::exec::ArcStr;

/// The required relation between the value of a field and that of the field `other`.
#[derive(Debug, Clone)]
pub(super) struct FieldComparison {
    pub(super) relation: FieldRelation,
    pub(super) other: String,
}

/// The operator of `eq_field`, `le_field` or `lt_field`.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum FieldRelation {
    /// The strings are equal.
    Equal,
    LessOrEqual,
    Less,
}

impl FieldComparison {
    pub(super) fn narrow(&self, left: Option<&[ArcStr]>, right: Option<&[ArcStr]>, keep: &mut [bool]) {
        for (row, keep) in keep.iter_mut().enumerate().filter(|(_, keep)| **keep) {
            *keep = self.relation.holds(value_at(left, row), value_at(right, row));
        }
    }
}

fn value_at(column: Option<&[ArcStr]>, row: usize) -> &str {
    column.and_then(|values| values.get(row)).map_or("", |value| value)
}

impl FieldRelation {
    pub(super) fn holds(self, left: &str, right: &str) -> bool {
        match self {
            Self::Equal => left == right,
            Self::LessOrEqual => compare(left, right).is_some_and(Ordering::is_le),
            Self::Less => compare(left, right).is_some_and(Ordering::is_lt),
        }
    }
}

/// Compares numerically if both values are numbers in any notation, otherwise bytewise.
fn compare(left: &str, right: &str) -> Option<Ordering> {
    if let (Some(left), Some(right)) = (parse_int(left), parse_int(right)) {
        return Some(left.cmp(&right));
    }
    match (parse_number_or_unit(left), parse_number_or_unit(right)) {
        (Some(left), Some(right)) => left.partial_cmp(&right),
        _ => Some(left.cmp(right)),
    }
}
