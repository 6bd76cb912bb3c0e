//! Computes a program from the series that storage gave, for all points in time at once.

mod aggregate;
mod binary;
mod each;
mod over_time;
mod relabel;
mod statistics;
#[cfg(test)]
mod tests;

use super::error::ApiError;
use super::label::Labels;
use super::lower::Steps;
use super::metric::NAME;
use super::program::{Grouping, Term};
use super::series::Series;
use common::contract::QueryContext;

/// What a term is worth.
#[derive(Clone, PartialEq, Debug)]
pub(super) enum Value {
    /// A number for each point in time
    Scalar(Vec<f64>),
    Vector(Vec<Series>),
}

/// Computes a term. `selected` are the series of each selection.
///
/// # Errors
/// For what cannot be computed with these series, and once the query is over or needs too much memory.
pub(super) fn compute(
    term: &Term,
    selected: &[Vec<Series>],
    steps: &Steps,
    context: &QueryContext,
) -> Result<Value, ApiError> {
    let of = |term: &Term| compute(term, selected, steps, context);
    Ok(match term {
        Term::Number(number) => Value::Scalar(vec![*number; steps.count]),
        Term::Time => Value::Scalar((0..steps.count).map(|step| steps.seconds(step)).collect()),
        Term::Selected(numbers) => {
            let found = numbers.iter().filter_map(|number| selected.get(*number));
            Value::Vector(found.flatten().cloned().collect())
        }
        Term::Aggregate(aggregate) => {
            let series = vector(of(&aggregate.of)?)?;
            Value::Vector(aggregate::aggregate(aggregate, series, steps.count, context)?)
        }
        Term::Binary(binary) => binary::binary(binary, of(&binary.left)?, of(&binary.right)?)?,
        Term::Each(how, inner, with) => {
            let with = with.iter().map(of).collect::<Result<_, _>>()?;
            each::each(*how, of(inner)?, with, steps)?
        }
        Term::Vector(number) => match of(number)? {
            Value::Scalar(values) => Value::Vector(vec![without_labels(values.into_iter().map(Some))]),
            Value::Vector(_) => return Err(ApiError::bad_request("vector() requires a scalar")),
        },
        Term::Scalar(series) => scalar(&vector(of(series)?)?, steps.count),
        Term::Relabelled(how, inner) => Value::Vector(relabel::relabelled(how, vector(of(inner)?)?)?),
        Term::Absent(labels, inner) => {
            let absent = absent(&vector(of(inner)?)?, steps.count);
            let labels = labels.clone();
            Value::Vector(absent.map(|series| Series { labels, ..series }).into_iter().collect())
        }
        Term::OverTime(over) => {
            let series = vector(compute(&over.of, selected, &over.steps, context)?)?;
            Value::Vector(over_time::over_time(over, series)?)
        }
        Term::Fixed(inner, at) => fixed(compute(inner, selected, at, context)?, steps.count),
    })
}

fn vector(value: Value) -> Result<Vec<Series>, ApiError> {
    match value {
        Value::Vector(series) => Ok(series),
        Value::Scalar(_) => Err(ApiError::bad_request("expected an instant vector, got a scalar")),
    }
}

fn without_labels(values: impl Iterator<Item = Option<f64>>) -> Series {
    Series {
        labels: Labels::new(),
        values: values.collect(),
    }
}

fn scalar(series: &[Series], count: usize) -> Value {
    let value = |step: usize| {
        let mut there = series.iter().filter_map(|series| series.get(step));
        match (there.next(), there.next()) {
            (Some(value), None) => value,
            _ => f64::NAN,
        }
    };
    Value::Scalar((0..count).map(value).collect())
}

/// A series of ones where no other has a value; none where there is always one.
fn absent(series: &[Series], count: usize) -> Option<Series> {
    let mut is_absent = vec![true; count];
    for series in series {
        for (is_absent, value) in is_absent.iter_mut().zip(&series.values) {
            *is_absent &= value.is_none();
        }
    }
    let is_ever = is_absent.contains(&true);
    is_ever.then(|| without_labels(is_absent.into_iter().map(|is_absent| is_absent.then_some(1.0))))
}

/// The first value at all points in time.
fn fixed(value: Value, count: usize) -> Value {
    match value {
        Value::Scalar(values) => Value::Scalar(vec![values.first().copied().unwrap_or(f64::NAN); count]),
        Value::Vector(mut series) => {
            for series in &mut series {
                series.values = vec![series.get(0); count];
            }
            Value::Vector(series)
        }
    }
}

/// The series with other values, or without some: they are no longer those of the metric.
fn changed(mut series: Series, change: impl Fn(usize, f64) -> Option<f64>) -> Series {
    series.labels.remove(NAME);
    for (step, value) in series.values.iter_mut().enumerate() {
        *value = value.and_then(|value| change(step, value));
    }
    series
}

impl Grouping {
    /// Whether it goes by a label.
    fn has(&self, name: &str) -> bool {
        match self {
            Self::These(these) => these.iter().any(|label| label == name),
            Self::AllBut(left_out) => !left_out.iter().any(|label| label == name),
        }
    }

    /// The labels by which a series belongs to others. An empty one is none.
    fn of(&self, labels: &Labels) -> Labels {
        let is_kept = |name: &str| self.has(name) && (name != NAME || matches!(self, Self::These(_)));
        let kept = labels.iter().filter(|(name, _)| is_kept(name));
        kept.map(|(name, value)| (name.clone(), value.clone())).collect()
    }
}
