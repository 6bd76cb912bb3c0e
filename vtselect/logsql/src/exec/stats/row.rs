//! `row_any`, `row_min` and `row_max`: return one row of the group as JSON.

use common_plan::query::states::PickStrategy;

use super::states::PickedRowState;
use super::{ArcStr, StatsInputColumns, TypedStatsFunction};
use crate::ast::FieldPattern;
use crate::exec::json;

/// Selects one row and returns its fields as JSON.
pub(super) struct PickRowFunction {
    pick: PickStrategy,
    /// The fields to read. If a field selects the row, it comes first.
    fields: Vec<FieldPattern>,
}

impl PickRowFunction {
    /// Selects an arbitrary row.
    pub(super) fn any(fields: Vec<FieldPattern>) -> Self {
        Self {
            pick: PickStrategy::Any,
            fields,
        }
    }

    /// Selects the row by the value of `field`.
    pub(super) fn by_field(field: &str, mut fields: Vec<FieldPattern>, pick: PickStrategy) -> Self {
        fields.insert(0, FieldPattern::new(field));
        Self { pick, fields }
    }
}

impl TypedStatsFunction for PickRowFunction {
    type State = PickedRowState;

    fn fields(&self) -> Vec<FieldPattern> {
        self.fields.clone()
    }

    fn new_state(&self) -> PickedRowState {
        PickedRowState::new(self.pick)
    }

    fn update(&self, state: &mut PickedRowState, columns: &StatsInputColumns<'_>, rows: &[usize]) {
        let key_column = columns.first();
        let skip = usize::from(self.pick != PickStrategy::Any);
        for row in rows {
            if state.is_final() {
                break;
            }
            state.update(&key_column.get_cloned(*row), || columns.row_fields(skip, *row));
        }
    }

    fn finish(&self, state: PickedRowState, _: f64) -> ArcStr {
        json::encode_object(state.fields().iter().map(|(name, value)| (&**name, &**value))).into()
    }
}
