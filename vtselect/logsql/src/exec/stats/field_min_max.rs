//! `field_min` and `field_max`: return a field of the row in which another field has its minimum or maximum.

use common_plan::query::states::{MinOrMax, PickStrategy};

use super::states::PickedRowState;
use super::{ArcStr, StatsInputColumns, TypedStatsFunction};
use crate::ast::FieldPattern;
use crate::parse::stats::FieldMinMaxArgs;

/// Returns one field of the selected row.
pub(super) struct FieldMinMaxFunction(pub(super) FieldMinMaxArgs, pub(super) MinOrMax);

impl TypedStatsFunction for FieldMinMaxFunction {
    type State = PickedRowState;

    fn fields(&self) -> Vec<FieldPattern> {
        vec![FieldPattern::new(&self.0.source), FieldPattern::new(&self.0.field)]
    }

    fn new_state(&self) -> PickedRowState {
        PickedRowState::new(PickStrategy::By(self.1))
    }

    fn update(&self, state: &mut PickedRowState, columns: &StatsInputColumns<'_>, rows: &[usize]) {
        let key_column = columns.first();
        for row in rows {
            state.update(&key_column.get_cloned(*row), || columns.row_fields(1, *row));
        }
    }

    fn finish(&self, state: PickedRowState, _: f64) -> ArcStr {
        state
            .fields()
            .first()
            .map_or_else(ArcStr::default, |(_, value)| value.clone())
    }
}
