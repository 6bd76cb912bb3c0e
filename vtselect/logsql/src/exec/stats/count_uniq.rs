//! `count_uniq` and `count_uniq_hash`: count distinct value tuples, ignoring tuples whose values are all empty.

use common_plan::query::states::Uniq;

use super::{ArcStr, StatsInputColumns, TypedStatsFunction};
use crate::ast::FieldPattern;
use crate::parse::stats::CountUniqArgs;

/// Counts distinct values or tuples.
pub(super) struct CountUniqFunction(pub CountUniqArgs);

impl TypedStatsFunction for CountUniqFunction {
    type State = Uniq;

    fn fields(&self) -> Vec<FieldPattern> {
        self.0.fields.iter().map(FieldPattern::new).collect()
    }

    fn new_state(&self) -> Uniq {
        Uniq::new(self.0.limit)
    }

    fn update(&self, state: &mut Uniq, columns: &StatsInputColumns<'_>, rows: &[usize]) {
        if state.is_full() {
            return;
        }
        if self.0.fields.len() == 1 {
            columns.for_each(rows, |value, _| {
                if !value.is_empty() {
                    state.update_text(value);
                }
            });
            return;
        }
        let mut buffer = String::new();
        for_each_tuple(columns, rows, |tuple| state.update_tuple(tuple, &mut buffer));
    }

    fn finish(&self, state: Uniq, _: f64) -> ArcStr {
        state.count().to_string().into()
    }
}

fn for_each_tuple<'r>(
    columns: &StatsInputColumns<'r>,
    rows: &[usize],
    mut visit: impl FnMut(&mut dyn Iterator<Item = &'r str>),
) {
    for row in rows {
        let mut tuple = columns.after(0).iter().map(|column| column.get(*row));
        if tuple.clone().any(|value| !value.is_empty()) {
            visit(&mut tuple);
        }
    }
}
