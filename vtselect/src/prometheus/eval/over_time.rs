//! The `*_over_time` functions over subquery results.

use super::statistics::{quantile, variance};
use crate::prometheus::lower::EvalSteps;
use crate::prometheus::metric::NAME_LABEL;
use crate::prometheus::program::{OverTimeExpr, OverTimeFunction};
use crate::prometheus::series::PromqlSeries;
use common_plan::contract::QueryError;
use common_plan::schedule::maybe_yield;
use std::ops::Range;

/// Number of windows evaluated between yield points.
const WINDOWS_PER_YIELD: usize = 1 << 4;

/// Reduces each window of the subquery result `series` to one value.
///
/// # Errors
/// Fails if the query has ended.
pub(super) fn eval_over_time(expr: &OverTimeExpr, series: Vec<PromqlSeries>) -> Result<Vec<PromqlSeries>, QueryError> {
    let windows: Vec<Range<usize>> = (0..expr.windows.count)
        .map(|index| expr.steps_in_window(index))
        .collect();
    let mut found = Vec::with_capacity(series.len());
    for mut series in series {
        let mut values = Vec::with_capacity(windows.len());
        for (index, steps) in windows.iter().enumerate() {
            if index % WINDOWS_PER_YIELD == 0 {
                maybe_yield()?;
            }
            let window_values = series.values.get(steps.clone()).unwrap_or_default();
            values.push(expr.function.apply(window_values.iter().copied().flatten().collect()));
        }
        if values.iter().any(Option::is_some) {
            // Only `last_over_time` keeps the metric name.
            if expr.function != OverTimeFunction::Last {
                series.labels.remove(NAME_LABEL);
            }
            found.push(PromqlSeries { values, ..series });
        }
    }
    Ok(found)
}

impl OverTimeExpr {
    /// Returns the range of subquery steps that fall into a window.
    fn steps_in_window(&self, window: usize) -> Range<usize> {
        let EvalSteps { first, step, count, .. } = self.steps;
        let end = i128::from(self.windows.first_end.0) + window as i128 * i128::from(self.windows.step);
        let steps_up_to = |time: i128| {
            let steps = (time - i128::from(first.0)).div_euclid(step.max(1).into()) + 1;
            usize::try_from(steps.max(0)).unwrap_or(usize::MAX).min(count)
        };
        steps_up_to(end - i128::from(self.windows.width))..steps_up_to(end)
    }
}

impl OverTimeFunction {
    fn apply(self, values: Vec<f64>) -> Option<f64> {
        let last = values.last().copied()?;
        let count = values.len() as f64;
        let sum = || values.iter().sum::<f64>();
        Some(match self {
            Self::Average => sum() / count,
            Self::Min => values.iter().copied().fold(f64::NAN, f64::min),
            Self::Max => values.iter().copied().fold(f64::NAN, f64::max),
            Self::Sum => sum(),
            Self::Count => count,
            Self::Last => last,
            Self::Present => 1.0,
            Self::Quantile(phi) => quantile(phi, values),
            Self::StdDev => variance(&values).sqrt(),
            Self::Variance => variance(&values),
        })
    }
}
