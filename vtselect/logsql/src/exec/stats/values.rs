//! `values`: returns all values as a JSON array.

use super::states::ValueListState;
use super::{ArcStr, StatsInputColumns, TypedStatsFunction};
use crate::ast::FieldPattern;
use crate::exec::json;
use crate::parse::stats::CollectValuesArgs;

/// Collects the values of the named fields in input order, including empty ones.
pub(super) struct ValuesFunction(pub(super) CollectValuesArgs);

impl TypedStatsFunction for ValuesFunction {
    type State = ValueListState;

    fn fields(&self) -> Vec<FieldPattern> {
        self.0.fields.fields.clone()
    }

    fn new_state(&self) -> ValueListState {
        ValueListState::new(self.0.limit)
    }

    fn update(&self, state: &mut ValueListState, columns: &StatsInputColumns<'_>, rows: &[usize]) {
        if state.is_full() {
            return;
        }
        columns.for_each(rows, |value, count| {
            for _ in 0..count {
                state.update_text(value.clone());
            }
        });
    }

    fn finish(&self, state: ValueListState, _: f64) -> ArcStr {
        json::encode_array(state.get().iter().map(|value| &**value)).into()
    }
}
