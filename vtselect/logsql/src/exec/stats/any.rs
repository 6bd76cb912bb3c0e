//! `any`: returns an arbitrary value of a field.

use common_plan::query::states::PickStrategy;

use super::states::PickedRowState;
use super::{ArcStr, StatsInputColumns, TypedStatsFunction};
use crate::ast::FieldPattern;

/// Returns a non-empty value, if there is one.
pub(super) struct AnyFunction(pub(super) String);

impl TypedStatsFunction for AnyFunction {
    type State = PickedRowState;

    fn fields(&self) -> Vec<FieldPattern> {
        vec![FieldPattern::new(&self.0)]
    }

    fn new_state(&self) -> PickedRowState {
        PickedRowState::new(PickStrategy::Any)
    }

    fn update(&self, state: &mut PickedRowState, columns: &StatsInputColumns<'_>, rows: &[usize]) {
        if state.is_final() {
            return;
        }
        let column = columns.first();
        if let Some(row) = rows.iter().find(|row| !column.get(**row).is_empty()) {
            state.update(&column.get_cloned(*row), || columns.row_fields(0, *row));
        }
    }

    fn finish(&self, state: PickedRowState, _: f64) -> ArcStr {
        state
            .fields()
            .first()
            .map_or_else(ArcStr::default, |(_, value)| value.clone())
    }
}
