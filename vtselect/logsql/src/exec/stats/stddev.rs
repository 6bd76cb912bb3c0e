//! `stddev`: the standard deviation of the values that are plain decimals. As in VictoriaTraces, it skips
//! durations and sizes, although `sum` and `avg` read them.

use common_plan::query::scalar::{format_float, parse_float};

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
        columns.for_each(rows, |value, count| {
            if let Some(number) = parse_float(value) {
                state.update_f64_times(number, count * columns.weight());
            }
        });
    }

    fn finish(&self, state: StddevState, _: f64) -> ArcStr {
        format_float(state.stddev()).into()
    }
}
