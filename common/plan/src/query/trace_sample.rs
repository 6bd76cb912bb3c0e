//! Samples of whole traces that are cheap to read. Blocks are sorted by the hash of the trace id, so the traces with the
//! lowest hashes are the first rows of each block.

use super::{Column, ColumnAccess, ComputedColumn, Predicate, SpanExpr, SpanField, SpanFilter};
use common_model::ids::TraceId;

/// The hashes are divided into this many equal ranges.
pub const HASH_RANGES: u32 = 64;

/// The name of the column that has the [range](hash_range) of a span's trace.
pub(super) const COLUMN_NAME: &str = "trace:hash_range";

/// Returns the number of the range that contains the hash of a trace.
pub fn hash_range(trace: TraceId) -> u32 {
    (trace.hash() >> (u64::BITS - HASH_RANGES.ilog2())) as u32
}

/// Returns a filter for the traces in the first `ranges` of [`HASH_RANGES`].
pub fn filter(ranges: u32) -> SpanFilter {
    if ranges >= HASH_RANGES {
        return SpanFilter::All;
    }
    let column = ComputedColumn::built_in(COLUMN_NAME);
    let max = i128::from(ranges) - 1;
    SpanFilter::Test(Column::Computed(column), Predicate::Int { min: 0, max })
}

/// Returns a filter for the spans of `sample`, and for any others that a store can count without reading them. It bounds
/// the cost of a plan whatever rollups the stores have.
pub fn or_rolled_up(sample: SpanFilter) -> SpanFilter {
    match sample {
        SpanFilter::All => SpanFilter::All,
        sample => SpanFilter::Or(vec![sample, rolled_up()]),
    }
}

/// Stands for the spans that a rollup has counted. A scan rules it out without reading anything.
fn rolled_up() -> SpanFilter {
    let column = ComputedColumn::new("rollup:counted", SpanExpr::Any(Vec::new()));
    let is_counted = SpanFilter::Test(Column::Computed(column), Predicate::Exists);
    SpanFilter::And(vec![SpanFilter::None, is_counted])
}

/// Returns the filter that applies to the spans in rollups: `filter` without its [`or_rolled_up`] conditions.
pub fn for_rollups(filter: &SpanFilter) -> SpanFilter {
    match filter {
        SpanFilter::And(parts) => parts.iter().map(for_rollups).fold(SpanFilter::All, SpanFilter::and),
        SpanFilter::Or(parts) if parts.last() == Some(&rolled_up()) => SpanFilter::All,
        other => other.clone(),
    }
}

/// Returns the argument of [`filter`], if that made this predicate.
pub fn selected_ranges(column: &Column, predicate: &Predicate) -> Option<u32> {
    match predicate {
        Predicate::Int { min: 0, max } if is_column(column) => u32::try_from(max.checked_add(1)?).ok(),
        _ => None,
    }
}

fn is_column(column: &Column) -> bool {
    matches!(column, Column::Computed(column) if column.name() == COLUMN_NAME)
}

pub(super) fn column_value(span: &dyn ColumnAccess) -> Option<i64> {
    let mut id = None;
    span.any_value(&Column::Field(SpanField::TraceId), &mut |value| {
        id = u128::from_str_radix(&value.to_text(), 16).ok();
        true
    });
    Some(hash_range(TraceId(id?.to_be_bytes())).into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::query::eval;
    use common_model::span::Span;

    #[test]
    fn sample_has_its_share_of_the_traces() {
        let span = |number: u128| Span {
            trace_id: TraceId(number.to_be_bytes()),
            ..Span::default()
        };
        for (ranges, expected) in [(0, 0..1), (8, 700..900), (HASH_RANGES, 6_400..6_401)] {
            let sample = filter(ranges).compile().unwrap();
            let sampled = (1..=6_400).filter(|number| eval::matches(&sample, &span(*number)));
            assert!(expected.contains(&sampled.count()), "{ranges}");
        }
    }
}
