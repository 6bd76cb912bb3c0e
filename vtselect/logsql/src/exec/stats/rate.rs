//! `rate`: returns the number of rows per second.

use common_plan::query::scalar::format_float;
use common_plan::query::states::Count;

use super::{ArcStr, StatsInputColumns, TypedStatsFunction};
use crate::ast::FieldPattern;

/// Computes rows per second.
pub(super) struct RateFunction;

impl TypedStatsFunction for RateFunction {
    type State = Count;

    fn fields(&self) -> Vec<FieldPattern> {
        Vec::new()
    }

    fn new_state(&self) -> Count {
        Count::default()
    }

    fn update(&self, state: &mut Count, columns: &StatsInputColumns<'_>, rows: &[usize]) {
        state.add(rows.len() as u64 * columns.weight());
    }

    fn finish(&self, state: Count, rate_seconds: f64) -> ArcStr {
        format_float(state.get() as f64 / rate_seconds).into()
    }
}
