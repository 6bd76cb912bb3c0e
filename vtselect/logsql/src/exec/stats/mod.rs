//! The aggregate functions of `stats`. Each one defines which values of a row update its state, and how its result is
//! formatted.
//!
//! To add a function, add a file and a line in [`build_function`].

mod any;
mod columns;
mod count;
mod count_uniq;
mod field_min_max;
mod histogram;
mod json_values;
pub mod metric_value;
mod min_max;
mod quantile;
mod rate;
mod row;
mod states;
mod stddev;
mod sum;
mod sum_len;
#[cfg(test)]
mod tests;
mod uniq_values;
mod values;

use common_plan::query::states::{Count, MinOrMax, PickStrategy};

use super::{ArcStr, RowBlock};
use crate::ast::{FieldPattern, StatsFunc};
use crate::parse::stats::RowMinMaxArgs;
pub use columns::StatsInputColumns;
pub use metric_value::metric_value;
pub use states::State;
use states::StatsStateVariant;

/// An aggregate function over the rows of a group.
///
/// For each block, [`bind`](Self::bind) looks up the columns once. [`update`](Self::update) is then called with the
/// rows of each group.
pub trait StatsFunction: Send + Sync {
    /// Returns the fields that the function reads.
    fn fields(&self) -> Vec<FieldPattern>;

    /// Returns the state of an empty group.
    fn new_state(&self) -> State;

    /// Selects the columns of a block that the function reads.
    fn bind<'r>(&self, rows: &'r RowBlock) -> StatsInputColumns<'r> {
        StatsInputColumns::select(rows, &self.fields())
    }

    /// Adds rows of the block that `columns` is bound to. The state must come from this function's `new_state`. Any
    /// other state is left unchanged.
    fn update(&self, state: &mut State, columns: &StatsInputColumns<'_>, rows: &[usize]);

    /// Returns the result. Rate functions divide by `rate_seconds`.
    fn finish(&self, state: State, rate_seconds: f64) -> ArcStr;
}

/// A stats function with a concrete state type. A blanket implementation adapts it to the type-erased interface.
trait TypedStatsFunction: Send + Sync {
    type State: StatsStateVariant;

    fn fields(&self) -> Vec<FieldPattern>;
    fn new_state(&self) -> Self::State;
    fn update(&self, state: &mut Self::State, columns: &StatsInputColumns<'_>, rows: &[usize]);
    fn finish(&self, state: Self::State, rate_seconds: f64) -> ArcStr;
}

impl<F: TypedStatsFunction> StatsFunction for F {
    fn fields(&self) -> Vec<FieldPattern> {
        TypedStatsFunction::fields(self)
    }

    fn new_state(&self) -> State {
        TypedStatsFunction::new_state(self).into_state()
    }

    fn update(&self, state: &mut State, columns: &StatsInputColumns<'_>, rows: &[usize]) {
        let state = F::State::from_state_mut(state);
        debug_assert!(state.is_some(), "the state of another function");
        if let Some(state) = state {
            TypedStatsFunction::update(self, state, columns, rows);
        }
    }

    fn finish(&self, state: State, rate_seconds: f64) -> ArcStr {
        let state = F::State::from_state(state).unwrap_or_else(|| TypedStatsFunction::new_state(self));
        TypedStatsFunction::finish(self, state, rate_seconds)
    }
}

/// Builds the executable form of a function.
pub fn build_function(func: &StatsFunc) -> Box<dyn StatsFunction> {
    match func {
        StatsFunc::Any(f) => Box::new(any::AnyFunction(f.field.clone())),
        StatsFunc::Avg(f) => Box::new(sum::AvgFunction(f.fields.clone())),
        StatsFunc::Count(f) => Box::new(count::CountFunction(f.fields.clone())),
        StatsFunc::CountEmpty(f) => Box::new(count::CountEmptyFunction(f.fields.clone())),
        StatsFunc::CountUniq(f) | StatsFunc::CountUniqHash(f) => Box::new(count_uniq::CountUniqFunction(f.clone())),
        StatsFunc::FieldMax(f) => Box::new(field_min_max::FieldMinMaxFunction(f.clone(), MinOrMax::Greatest)),
        StatsFunc::FieldMin(f) => Box::new(field_min_max::FieldMinMaxFunction(f.clone(), MinOrMax::Least)),
        StatsFunc::Histogram(f) => Box::new(histogram::HistogramFunction(f.field.clone())),
        StatsFunc::JsonValues(f) => Box::new(json_values::JsonValuesFunction(f.clone())),
        StatsFunc::Max(f) => Box::new(min_max::MinMaxFunction(f.fields.clone(), MinOrMax::Greatest)),
        StatsFunc::Median(f) => Box::new(quantile::QuantileFunction(f.fields.clone(), 0.5)),
        StatsFunc::Min(f) => Box::new(min_max::MinMaxFunction(f.fields.clone(), MinOrMax::Least)),
        StatsFunc::Quantile(f) => Box::new(quantile::QuantileFunction(all_fields_if_empty(&f.fields), f.phi)),
        StatsFunc::Rate(_) => Box::new(rate::RateFunction),
        StatsFunc::RateSum(f) => Box::new(sum::RateSumFunction(f.fields.clone())),
        StatsFunc::RowAny(f) => Box::new(row::PickRowFunction::any(f.fields.clone())),
        StatsFunc::RowMax(f) => Box::new(build_row_min_max(f, MinOrMax::Greatest)),
        StatsFunc::RowMin(f) => Box::new(build_row_min_max(f, MinOrMax::Least)),
        StatsFunc::Stddev(f) => Box::new(stddev::StddevFunction(f.fields.clone())),
        StatsFunc::Sum(f) => Box::new(sum::SumFunction(f.fields.clone())),
        StatsFunc::SumLen(f) => Box::new(sum_len::SumLenFunction(f.fields.clone())),
        StatsFunc::UniqValues(f) => Box::new(uniq_values::UniqValuesFunction(f.clone())),
        StatsFunc::Values(f) => Box::new(values::ValuesFunction(f.clone())),
    }
}

fn build_row_min_max(f: &RowMinMaxArgs, end: MinOrMax) -> row::PickRowFunction {
    row::PickRowFunction::by_field(&f.source, all_fields_if_empty(&f.fields), PickStrategy::By(end))
}

fn all_fields_if_empty(fields: &[FieldPattern]) -> Vec<FieldPattern> {
    if fields.is_empty() {
        vec![FieldPattern::all()]
    } else {
        fields.to_vec()
    }
}

/// Formats a count.
fn format_count(count: Count) -> ArcStr {
    count.get().to_string().into()
}
