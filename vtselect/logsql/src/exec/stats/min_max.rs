//! `min` and `max`: compare values in natural order and return the original value.

use common_plan::query::states::{Extreme, MinOrMax};

use super::{ArcStr, StatsInputColumns, TypedStatsFunction};
use crate::ast::FieldPattern;

/// Returns the minimum or maximum value.
pub(super) struct MinMaxFunction(pub(super) Vec<FieldPattern>, pub(super) MinOrMax);

impl TypedStatsFunction for MinMaxFunction {
    type State = Extreme;

    fn fields(&self) -> Vec<FieldPattern> {
        self.0.clone()
    }

    fn new_state(&self) -> Extreme {
        Extreme::new(self.1)
    }

    fn update(&self, state: &mut Extreme, columns: &StatsInputColumns<'_>, rows: &[usize]) {
        columns.for_each(rows, |value, _| state.update_text(value));
    }

    fn finish(&self, state: Extreme, _: f64) -> ArcStr {
        state.text()
    }
}
