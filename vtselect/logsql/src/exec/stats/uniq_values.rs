//! `uniq_values`: returns the distinct values as a JSON array.

use super::states::UniqValuesState;
use super::{ArcStr, StatsInputColumns, TypedStatsFunction};
use crate::ast::FieldPattern;
use crate::exec::json;
use crate::parse::stats::CollectValuesArgs;

/// Collects the distinct non-empty values, sorted in natural order.
pub(super) struct UniqValuesFunction(pub(super) CollectValuesArgs);

impl TypedStatsFunction for UniqValuesFunction {
    type State = UniqValuesState;

    fn fields(&self) -> Vec<FieldPattern> {
        self.0.fields.fields.clone()
    }

    fn new_state(&self) -> UniqValuesState {
        UniqValuesState::new(self.0.limit)
    }

    fn update(&self, state: &mut UniqValuesState, columns: &StatsInputColumns<'_>, rows: &[usize]) {
        if !state.is_full() {
            columns.for_each(rows, |value, _| state.update_text(value));
        }
    }

    fn finish(&self, state: UniqValuesState, _: f64) -> ArcStr {
        json::encode_array(state.sorted().iter().map(|value| &**value)).into()
    }
}
