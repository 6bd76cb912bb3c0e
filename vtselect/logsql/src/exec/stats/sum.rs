//! `sum`, `avg` and `rate_sum`: aggregate the values that are numbers, durations or sizes.

use common_plan::query::scalar::format_float;
use common_plan::query::states::Sum;

use super::{ArcStr, StatsInputColumns, TypedStatsFunction};
use crate::ast::FieldPattern;

/// Computes the sum.
pub(super) struct SumFunction(pub(super) Vec<FieldPattern>);
/// Computes the mean.
pub(super) struct AvgFunction(pub(super) Vec<FieldPattern>);
/// Computes the sum per second.
pub(super) struct RateSumFunction(pub(super) Vec<FieldPattern>);

macro_rules! of_sum {
    ($($function:ident: $result:expr;)+) => {$(
        impl TypedStatsFunction for $function {
            type State = Sum;

            fn fields(&self) -> Vec<FieldPattern> {
                self.0.clone()
            }

            fn new_state(&self) -> Sum {
                Sum::default()
            }

            fn update(&self, state: &mut Sum, columns: &StatsInputColumns<'_>, rows: &[usize]) {
                columns.for_each_number(rows, |number, times| state.update_f64_times(number, times));
            }

            fn finish(&self, state: Sum, seconds: f64) -> ArcStr {
                let result: fn(Sum, f64) -> f64 = $result;
                format_float(result(state, seconds)).into()
            }
        }
    )+};
}

of_sum! {
    SumFunction: |sum, _| sum.sum();
    AvgFunction: |sum, _| sum.mean();
    RateSumFunction: |sum, seconds| sum.sum() / seconds;
}
