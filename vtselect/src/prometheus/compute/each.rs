//! Functions of single values.

use super::super::error::ApiError;
use super::super::lower::Steps;
use super::super::program::{DatePart, Each};
use super::super::series::Series;
use super::{Value, changed};
use common::calendar::Date;

const DAY: i64 = 86_400;

/// `with` are the numbers that the function takes beside the values.
pub(super) fn each(how: Each, value: Value, with: Vec<Value>, steps: &Steps) -> Result<Value, ApiError> {
    let numbers = with.into_iter().map(|value| match value {
        Value::Scalar(numbers) => Ok(numbers),
        Value::Vector(_) => Err(ApiError::bad_request("expected a scalar, got an instant vector")),
    });
    let numbers: Vec<Vec<f64>> = numbers.collect::<Result<_, _>>()?;
    let change = |step: usize, value: f64| {
        let number = |place: usize| {
            let numbers: Option<&Vec<f64>> = numbers.get(place);
            numbers
                .and_then(|numbers| numbers.get(step))
                .copied()
                .unwrap_or(f64::NAN)
        };
        how.of(value, [number(0), number(1)], steps.seconds(step))
    };
    Ok(match value {
        Value::Scalar(values) => {
            let values = values.into_iter().enumerate();
            Value::Scalar(
                values
                    .map(|(step, value)| change(step, value).unwrap_or(f64::NAN))
                    .collect(),
            )
        }
        Value::Vector(series) => {
            let series = series.into_iter().map(|series| changed(series, change));
            let has_values = |series: &Series| series.values.iter().any(Option::is_some);
            Value::Vector(series.filter(has_values).collect())
        }
    })
}

impl Each {
    /// What a value becomes at a time in seconds; `None` where nothing is left of it.
    fn of(self, value: f64, [first, second]: [f64; 2], time: f64) -> Option<f64> {
        Some(match self {
            Self::Negate => -value,
            Self::Absolute => value.abs(),
            Self::Sign if value == 0.0 || value.is_nan() => value,
            Self::Sign => value.signum(),
            Self::Ceil => value.ceil(),
            Self::Floor => value.floor(),
            Self::Round => {
                // By the inverse, so that tenths are as exact as they can be.
                let inverse = 1.0 / first;
                (value * inverse + 0.5).floor() / inverse
            }
            Self::Clamp if first > second => return None,
            Self::Clamp => at_least(at_most(value, second), first),
            Self::AtLeast => at_least(value, first),
            Self::AtMost => at_most(value, first),
            Self::Exponential => value.exp(),
            Self::Logarithm => value.ln(),
            Self::Logarithm2 => value.log2(),
            Self::Logarithm10 => value.log10(),
            Self::Root => value.sqrt(),
            Self::Timestamp => time,
            Self::Part(_) if !value.is_finite() => f64::NAN,
            Self::Part(part) => part.of(value as i64) as f64,
        })
    }
}

/// What is no number stays so, such as the share of failures where there were no calls.
fn at_least(value: f64, least: f64) -> f64 {
    if value.is_nan() || least.is_nan() {
        f64::NAN
    } else {
        value.max(least)
    }
}

fn at_most(value: f64, most: f64) -> f64 {
    if value.is_nan() || most.is_nan() {
        f64::NAN
    } else {
        value.min(most)
    }
}

impl DatePart {
    /// This part of a time in seconds since 1970, UTC.
    fn of(self, seconds: i64) -> i64 {
        let (days, second) = (seconds.div_euclid(DAY), seconds.rem_euclid(DAY));
        let date = Date::from_days(days);
        let first_of = |month, year| Date { year, month, day: 1 }.days();
        match self {
            Self::Minute => second / 60 % 60,
            Self::Hour => second / 3_600,
            // 1970 began on a Thursday, and weeks begin with Sunday as 0.
            Self::DayOfWeek => (days + 4).rem_euclid(7),
            Self::DayOfMonth => date.day,
            Self::DayOfYear => days - first_of(1, date.year) + 1,
            Self::DaysInMonth => date.next_month().days() - first_of(date.month, date.year),
            Self::Month => date.month,
            Self::Year => date.year,
        }
    }
}
