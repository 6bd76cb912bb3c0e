//! `stddev`: the standard deviation of the values that are numbers, durations or sizes.

use common_plan::query::scalar::format_float;

use super::states::StddevState;
use super::{ArcStr, StatsInputColumns, TypedStatsFunction};
use crate::ast::FieldPattern;

/// Computes the population standard deviation.
pub(super) struct StddevFunction(pub(super) Vec<FieldPattern>);

impl TypedStatsFunction for StddevFunction {
    type State = StddevState;

    fn fields(&self) -> Vec<FieldPattern> {
        self.0.clone()
    }

    fn new_state(&self) -> StddevState {
        StddevState::default()
    }

    fn update(&self, state: &mut StddevState, columns: &StatsInputColumns<'_>, rows: &[usize]) {
        columns.for_each_number(rows, |number, count| state.update_f64_times(number, count));
    }

    fn finish(&self, state: StddevState, _: f64) -> ArcStr {
        format_float(state.stddev()).into()
    }
}
