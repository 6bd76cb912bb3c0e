//! `quantile` and `median`: order values naturally and return one of the original values.

use common_plan::query::states::Quantile;

use super::{ArcStr, StatsInputColumns, TypedStatsFunction};
use crate::ast::FieldPattern;

/// Returns the value below which the given fraction of all values lies.
pub(super) struct QuantileFunction(pub(super) Vec<FieldPattern>, pub(super) f64);

impl TypedStatsFunction for QuantileFunction {
    type State = Quantile;

    fn fields(&self) -> Vec<FieldPattern> {
        self.0.clone()
    }

    fn new_state(&self) -> Quantile {
        Quantile::default()
    }

    fn update(&self, state: &mut Quantile, columns: &StatsInputColumns<'_>, rows: &[usize]) {
        state.update_times(columns.weight(), |state| {
            columns.for_each(rows, |value, count| {
                if value.is_empty() {
                    state.update_missing(count);
                } else {
                    (0..count).for_each(|_| state.update_text(value));
                }
            });
        });
    }

    fn finish(&self, state: Quantile, _: f64) -> ArcStr {
        state.text(self.1)
    }
}
