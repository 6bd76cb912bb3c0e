//! Functions of what a query was worth over time.

use super::super::lower::Steps;
use super::super::metric::NAME;
use super::super::program::{Over, OverTime};
use super::super::series::Series;
use super::statistics::{quantile, variance};
use common::contract::QueryError;
use common::schedule::give_way;
use std::ops::Range;

/// Windows that are computed between pauses.
const WINDOWS_PER_TURN: usize = 1 << 4;

/// One value for each window; `series` are what was computed.
///
/// # Errors
/// Once the query is over.
pub(super) fn over_time(over: &OverTime, series: Vec<Series>) -> Result<Vec<Series>, QueryError> {
    let windows: Vec<Range<usize>> = (0..over.windows.count).map(|number| over.steps_of(number)).collect();
    let mut found = Vec::with_capacity(series.len());
    for mut series in series {
        let mut values = Vec::with_capacity(windows.len());
        for (number, steps) in windows.iter().enumerate() {
            if number % WINDOWS_PER_TURN == 0 {
                give_way()?;
            }
            let inside = series.values.get(steps.clone()).unwrap_or_default();
            values.push(over.how.of(inside.iter().copied().flatten().collect()));
        }
        if values.iter().any(Option::is_some) {
            // The last value is still one of the metric.
            if over.how != Over::Last {
                series.labels.remove(NAME);
            }
            found.push(Series { values, ..series });
        }
    }
    Ok(found)
}

impl OverTime {
    /// Which of its steps a window has.
    fn steps_of(&self, window: usize) -> Range<usize> {
        let Steps { first, step, count, .. } = self.steps;
        let end = i128::from(self.windows.first_end.0) + window as i128 * i128::from(self.windows.step);
        let up_to = |time: i128| {
            let steps = (time - i128::from(first.0)).div_euclid(step.max(1).into()) + 1;
            usize::try_from(steps.max(0)).unwrap_or(usize::MAX).min(count)
        };
        up_to(end - i128::from(self.windows.width))..up_to(end)
    }
}

impl Over {
    fn of(self, values: Vec<f64>) -> Option<f64> {
        let last = values.last().copied()?;
        let count = values.len() as f64;
        let sum = || values.iter().sum::<f64>();
        Some(match self {
            Self::Average => sum() / count,
            Self::Least => values.iter().copied().fold(f64::NAN, f64::min),
            Self::Greatest => values.iter().copied().fold(f64::NAN, f64::max),
            Self::Sum => sum(),
            Self::Count => count,
            Self::Last => last,
            Self::Present => 1.0,
            Self::Quantile(share) => quantile(share, values),
            Self::Deviation => variance(&values).sqrt(),
            Self::Variance => variance(&values),
        })
    }
}
