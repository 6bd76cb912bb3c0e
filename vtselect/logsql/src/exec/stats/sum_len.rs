//! `sum_len`: sums the lengths of the values in bytes.

use common_plan::query::states::Count;

use super::{ArcStr, StatsInputColumns, TypedStatsFunction, format_count};
use crate::ast::FieldPattern;

/// Computes the total length.
pub(super) struct SumLenFunction(pub(super) Vec<FieldPattern>);

impl TypedStatsFunction for SumLenFunction {
    type State = Count;

    fn fields(&self) -> Vec<FieldPattern> {
        self.0.clone()
    }

    fn new_state(&self) -> Count {
        Count::default()
    }

    fn update(&self, state: &mut Count, columns: &StatsInputColumns<'_>, rows: &[usize]) {
        columns.for_each(rows, |value, count| {
            state.add(value.len() as u64 * count * columns.weight());
        });
    }

    fn finish(&self, state: Count, _: f64) -> ArcStr {
        format_count(state)
    }
}
