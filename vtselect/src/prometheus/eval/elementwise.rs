//! Functions that are applied to each value separately.

use super::{PromqlValue, map_values};
use crate::prometheus::error::PromApiError;
use crate::prometheus::lower::EvalSteps;
use crate::prometheus::program::{DatePart, ElementwiseFunction};
use crate::prometheus::series::PromqlSeries;
use common_model::calendar::CalendarDate;

const DAY_SECS: i64 = 86_400;

/// Applies `function` to each value. `arguments` are its additional scalar arguments.
pub(super) fn eval_elementwise(
    function: ElementwiseFunction,
    value: PromqlValue,
    arguments: Vec<PromqlValue>,
    steps: &EvalSteps,
) -> Result<PromqlValue, PromApiError> {
    let numbers = arguments.into_iter().map(|value| match value {
        PromqlValue::Scalar(numbers) => Ok(numbers),
        PromqlValue::Vector(_) => Err(PromApiError::bad_request("expected a scalar, got an instant vector")),
    });
    let numbers: Vec<Vec<f64>> = numbers.collect::<Result<_, _>>()?;
    let apply = |step: usize, value: f64| {
        let argument = |index: usize| {
            let numbers: Option<&Vec<f64>> = numbers.get(index);
            numbers
                .and_then(|numbers| numbers.get(step))
                .copied()
                .unwrap_or(f64::NAN)
        };
        function.apply(value, [argument(0), argument(1)], steps.seconds(step))
    };
    Ok(match value {
        PromqlValue::Scalar(values) => {
            let values = values.into_iter().enumerate();
            PromqlValue::Scalar(
                values
                    .map(|(step, value)| apply(step, value).unwrap_or(f64::NAN))
                    .collect(),
            )
        }
        PromqlValue::Vector(series) => {
            let series = series.into_iter().map(|series| map_values(series, apply));
            let has_values = |series: &PromqlSeries| series.values.iter().any(Option::is_some);
            PromqlValue::Vector(series.filter(has_values).collect())
        }
    })
}

impl ElementwiseFunction {
    /// Applies the function to a value at `time`, in seconds. Returns `None` if the value is dropped.
    fn apply(self, value: f64, [first, second]: [f64; 2], time: f64) -> Option<f64> {
        Some(match self {
            Self::Negate => -value,
            Self::Abs => value.abs(),
            Self::Sign if value == 0.0 || value.is_nan() => value,
            Self::Sign => value.signum(),
            Self::Ceil => value.ceil(),
            Self::Floor => value.floor(),
            Self::Round => {
                // Multiply by the inverse, so that multiples such as 0.1 are as exact as possible.
                let inverse = 1.0 / first;
                (value * inverse + 0.5).floor() / inverse
            }
            Self::Clamp if first > second => return None,
            Self::Clamp => clamp_min(clamp_max(value, second), first),
            Self::ClampMin => clamp_min(value, first),
            Self::ClampMax => clamp_max(value, first),
            Self::Exp => value.exp(),
            Self::Ln => value.ln(),
            Self::Log2 => value.log2(),
            Self::Log10 => value.log10(),
            Self::Sqrt => value.sqrt(),
            Self::Timestamp => time,
            Self::DatePart(_) if !value.is_finite() => f64::NAN,
            Self::DatePart(part) => part.extract(value as i64) as f64,
        })
    }
}

/// Unlike `f64::max`, this preserves NaN, such as the error ratio of a window without calls.
fn clamp_min(value: f64, min: f64) -> f64 {
    if value.is_nan() || min.is_nan() {
        f64::NAN
    } else {
        value.max(min)
    }
}

fn clamp_max(value: f64, max: f64) -> f64 {
    if value.is_nan() || max.is_nan() {
        f64::NAN
    } else {
        value.min(max)
    }
}

impl DatePart {
    /// Extracts this part from a Unix timestamp in seconds, in UTC.
    fn extract(self, seconds: i64) -> i64 {
        let days = seconds.div_euclid(DAY_SECS);
        let second = seconds.rem_euclid(DAY_SECS);
        let date = CalendarDate::from_days(days);
        let first_of = |month, year| CalendarDate { year, month, day: 1 }.days();
        match self {
            Self::Minute => second / 60 % 60,
            Self::Hour => second / 3_600,
            // 1970-01-01 was a Thursday, and Sunday is day 0.
            Self::DayOfWeek => (days + 4).rem_euclid(7),
            Self::DayOfMonth => date.day,
            Self::DayOfYear => days - first_of(1, date.year) + 1,
            Self::DaysInMonth => date.next_month().days() - first_of(date.month, date.year),
            Self::Month => date.month,
            Self::Year => date.year,
        }
    }
}
