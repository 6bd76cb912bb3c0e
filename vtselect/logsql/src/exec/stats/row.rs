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
    /// Selects an arbitrary row that has one of the fields.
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

    /// Number of fields before those of the result.
    fn key_count(&self) -> usize {
        usize::from(self.pick != PickStrategy::Any)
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
        for row in rows {
            if state.is_final() {
                break;
            }
            if self.pick != PickStrategy::Any || columns.count_non_empty(&[*row]) > 0 {
                state.update(&key_column.get_cloned(*row), || {
                    columns.row_fields(self.key_count(), *row)
                });
            }
        }
    }

    fn finish(&self, state: PickedRowState, _: f64) -> ArcStr {
        let mut fields = state.fields().to_vec();
        // The result can become the label of a series, so the order is that of VictoriaTraces: by name for `row_any`,
        // and as listed for the others.
        if self.pick != PickStrategy::Any {
            let listed = || self.fields.iter().skip(self.key_count());
            fields.sort_by_cached_key(|(name, _)| listed().position(|field| field.matches(name)));
        }
        json::encode_object(fields.iter().map(|(name, value)| (&**name, &**value))).into()
    }
}
