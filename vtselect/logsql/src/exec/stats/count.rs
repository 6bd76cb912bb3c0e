//! `count` and `count_empty`: count rows with and without values.

use common_plan::query::states::Count;

use super::{ArcStr, StatsInputColumns, TypedStatsFunction, format_count};
use crate::ast::FieldPattern;

/// Counts rows with a value in at least one of the fields. With `*`, counts every row.
pub(super) struct CountFunction(pub(super) Vec<FieldPattern>);

/// Counts rows that have no value in any of the fields.
pub(super) struct CountEmptyFunction(pub(super) Vec<FieldPattern>);

impl TypedStatsFunction for CountFunction {
    type State = Count;

    fn fields(&self) -> Vec<FieldPattern> {
        self.0.clone()
    }

    fn new_state(&self) -> Count {
        Count::default()
    }

    fn update(&self, state: &mut Count, columns: &StatsInputColumns<'_>, rows: &[usize]) {
        let row_count = if columns.reads_all_fields() {
            rows.len() as u64
        } else {
            columns.count_non_empty(rows)
        };
        state.add(row_count * columns.weight());
    }

    fn finish(&self, state: Count, _: f64) -> ArcStr {
        format_count(state)
    }
}

impl TypedStatsFunction for CountEmptyFunction {
    type State = Count;

    fn fields(&self) -> Vec<FieldPattern> {
        self.0.clone()
    }

    fn new_state(&self) -> Count {
        Count::default()
    }

    fn update(&self, state: &mut Count, columns: &StatsInputColumns<'_>, rows: &[usize]) {
        state.add((rows.len() as u64).saturating_sub(columns.count_non_empty(rows)) * columns.weight());
    }

    fn finish(&self, state: Count, _: f64) -> ArcStr {
        format_count(state)
    }
}
