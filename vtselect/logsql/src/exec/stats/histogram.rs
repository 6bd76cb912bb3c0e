//! `histogram`: counts hits per value range and returns them as JSON.

use std::fmt::Write;

use common_plan::query::natural_order::compare_natural;

use super::states::LogHistogramState;
use super::{ArcStr, StatsInputColumns, TypedStatsFunction};
use crate::ast::FieldPattern;

/// Builds a histogram of a field's values that are numbers, durations or sizes.
pub(super) struct HistogramFunction(pub(super) String);

impl TypedStatsFunction for HistogramFunction {
    type State = LogHistogramState;

    fn fields(&self) -> Vec<FieldPattern> {
        vec![FieldPattern::new(&self.0)]
    }

    fn new_state(&self) -> LogHistogramState {
        LogHistogramState::default()
    }

    fn update(&self, state: &mut LogHistogramState, columns: &StatsInputColumns<'_>, rows: &[usize]) {
        columns.for_each_number(rows, |number, count| state.update_f64_times(number, count));
    }

    fn finish(&self, state: LogHistogramState, _: f64) -> ArcStr {
        // The reference implementation sorts the ranges as strings, so higher powers of ten do not necessarily come
        // later.
        let mut buckets: Vec<_> = state.buckets().collect();
        buckets.sort_by(|(a, _), (b, _)| compare_natural(a, b));
        let mut out = String::from("[");
        for (range, hits) in buckets {
            let separator = if out.len() > 1 { "," } else { "" };
            let _ = write!(out, r#"{separator}{{"vmrange":"{range}","hits":{hits}}}"#);
        }
        out.push(']');
        out.into()
    }
}
