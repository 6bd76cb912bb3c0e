//! The reference semantics of the shapes that count or list single spans. They are evaluated on owned spans, directly
//! from their definition, which is too slow for more than a few thousand.

mod aggregate;
mod differences;
mod rows;

use super::{Column, QueryResult, QueryShape, ScanStats, present_columns};
use crate::contract::{QueryContext, QueryError};
use common_model::span::Span;
use std::collections::BTreeMap;

/// Returns the result of a shape that [reads single spans](QueryShape::reads_single_spans). Each entry of `matching`
/// counts once, whatever its weight.
///
/// # Errors
/// Fails for other shapes, if a condition is invalid, or if the query has ended.
pub fn evaluate(shape: &QueryShape, matching: &[&Span], context: &QueryContext) -> Result<QueryResult, QueryError> {
    let stats = ScanStats::default();
    let groups = match shape {
        QueryShape::Rows(query) => {
            let parts = rows::rows(query, matching.to_vec());
            return Ok(QueryResult::Rows { parts, stats });
        }
        QueryShape::Columns => {
            let spans = spans_per_column(matching);
            return Ok(QueryResult::Columns { spans, stats });
        }
        QueryShape::Aggregate(query) => aggregate::groups(query, matching, context)?,
        QueryShape::Differences(query) => differences::groups(query, None, matching)?,
        QueryShape::DifferencesOf(query, only) => differences::groups(query, Some(only), matching)?,
        QueryShape::DifferencesOverTime(query, max_values) => differences::over_time(query, *max_values, matching)?,
        _ => return Err(QueryError::Invalid("the plan does not read single spans".into())),
    };
    Ok(QueryResult::Groups { groups, stats })
}

/// Returns how often a span counts in the result of such a shape.
pub fn weight(shape: &QueryShape, span: &Span, context: &QueryContext) -> u32 {
    match shape {
        QueryShape::Rows(_) => 1,
        QueryShape::Aggregate(query) if query.groups_by_trace() => 1,
        _ => context.weigh(span),
    }
}

fn spans_per_column(matching: &[&Span]) -> BTreeMap<Column, u64> {
    let mut counts = BTreeMap::new();
    for span in matching {
        present_columns(span, &mut |column| *counts.entry(column).or_default() += 1);
    }
    counts
}
