//! `json_values`: returns rows as a JSON array of objects.

use common_plan::query::natural_order::OrderKey;

use super::states::{JsonRow, JsonRowsState};
use super::{ArcStr, StatsInputColumns, TypedStatsFunction};
use crate::ast::FieldPattern;
use crate::exec::json;
use crate::parse::stats;

/// Collects the fields of rows, in input order or sorted.
pub(super) struct JsonValuesFunction(pub(super) stats::JsonValuesArgs);

impl TypedStatsFunction for JsonValuesFunction {
    type State = JsonRowsState;

    /// The sort fields come first.
    fn fields(&self) -> Vec<FieldPattern> {
        let sort = self.0.sort_by.iter().map(|by| FieldPattern::new(&by.name));
        sort.chain(self.0.fields.fields.iter().cloned()).collect()
    }

    fn new_state(&self) -> JsonRowsState {
        let descending = self.0.sort_by.iter().map(|by| by.descending).collect();
        JsonRowsState::new(descending, self.0.limit)
    }

    fn update(&self, state: &mut JsonRowsState, columns: &StatsInputColumns<'_>, rows: &[usize]) {
        let key_count = self.0.sort_by.len();
        for row in rows {
            if state.is_full() {
                break;
            }
            let sort = columns.after(0).iter().take(key_count);
            let fields = columns.row_fields(key_count, *row);
            state.update(JsonRow {
                keys: sort.map(|column| OrderKey::new(&column.get_cloned(*row))).collect(),
                json: json::encode_object(fields.iter().map(|(name, value)| (&**name, &**value))).into(),
            });
        }
    }

    fn finish(&self, state: JsonRowsState, _: f64) -> ArcStr {
        format!("[{}]", state.finish().join(",")).into()
    }
}
