//! Evaluates a program over the series returned by storage, for all steps at once.

mod aggregate;
mod binary;
mod bucket_quantile;
mod counter;
mod elementwise;
mod over_time;
mod relabel;
mod statistics;
#[cfg(test)]
mod tests;
mod trend;

pub(super) use counter::{CounterOrigin, ORIGIN_WARNING};

use super::error::PromApiError;
use super::label::SeriesLabels;
use super::lower::EvalSteps;
use super::metric::NAME_LABEL;
use super::program::{LabelGrouping, LoweredExpr};
use super::series::PromqlSeries;
use common_plan::contract::{QueryContext, QueryError};

/// The value of an expression.
#[derive(Clone, PartialEq, Debug)]
pub(super) enum PromqlValue {
    /// One number per step.
    Scalar(Vec<f64>),
    Vector(Vec<PromqlSeries>),
}

impl PromqlValue {
    fn memory_bytes(&self) -> usize {
        match self {
            Self::Scalar(values) => size_of_val(values.as_slice()),
            Self::Vector(series) => series.iter().map(PromqlSeries::memory_bytes).sum(),
        }
    }
}

/// Evaluates an expression. `selected` holds the series of each selection. The memory of the result stays reserved in
/// `context`.
///
/// # Errors
/// Fails if the expression is invalid for these series, or if the query has ended or exceeds its memory limit.
pub(super) fn evaluate(
    expr: &LoweredExpr,
    selected: &[Vec<PromqlSeries>],
    origin: CounterOrigin,
    steps: &EvalSteps,
    context: &QueryContext,
) -> Result<PromqlValue, PromApiError> {
    // The scope holds the operands, each of which waits while the next one is evaluated.
    let value = compute(expr, selected, origin, steps, &context.scoped())?;
    context.reserve(value.memory_bytes(), "computing series")?;
    Ok(value)
}

fn compute(
    expr: &LoweredExpr,
    selected: &[Vec<PromqlSeries>],
    origin: CounterOrigin,
    steps: &EvalSteps,
    context: &QueryContext,
) -> Result<PromqlValue, PromApiError> {
    let eval_operand = |expr: &LoweredExpr| evaluate(expr, selected, origin, steps, context);
    let series_of = |indexes: &[usize]| -> Vec<PromqlSeries> {
        let found = indexes.iter().filter_map(|index| selected.get(*index));
        found.flatten().cloned().collect()
    };
    Ok(match expr {
        LoweredExpr::Number(index) => PromqlValue::Scalar(vec![*index; steps.count]),
        LoweredExpr::Time => PromqlValue::Scalar((0..steps.count).map(|step| steps.seconds(step)).collect()),
        LoweredExpr::Selected(indexes) => PromqlValue::Vector(series_of(indexes)),
        LoweredExpr::Counters(counters, gauges) => {
            let mut series = series_of(gauges);
            for counter in counters {
                series.extend(counter::eval_counter(counter, selected, origin, steps.count, context)?);
            }
            PromqlValue::Vector(series)
        }
        LoweredExpr::BucketQuantile(phi, buckets) => {
            let buckets = expect_vector(eval_operand(buckets)?)?;
            PromqlValue::Vector(bucket_quantile::eval_bucket_quantile(*phi, buckets, steps.count)?)
        }
        LoweredExpr::Aggregate(aggregate) => {
            let series = expect_vector(eval_operand(&aggregate.input)?)?;
            PromqlValue::Vector(aggregate::aggregate(aggregate, series, steps.count, context)?)
        }
        LoweredExpr::Binary(binary) => {
            binary::eval_binary(binary, eval_operand(&binary.left)?, eval_operand(&binary.right)?)?
        }
        LoweredExpr::Elementwise(function, inner, arguments) => {
            let arguments = arguments.iter().map(eval_operand).collect::<Result<_, _>>()?;
            elementwise::eval_elementwise(*function, eval_operand(inner)?, arguments, steps)?
        }
        LoweredExpr::Vector(index) => match eval_operand(index)? {
            PromqlValue::Scalar(values) => PromqlValue::Vector(vec![without_labels(values.into_iter().map(Some))]),
            PromqlValue::Vector(_) => return Err(PromApiError::bad_request("vector() requires a scalar")),
        },
        LoweredExpr::Scalar(series) => to_scalar(&expect_vector(eval_operand(series)?)?, steps.count),
        LoweredExpr::Relabel(function, inner) => {
            let series = expect_vector(eval_operand(inner)?)?;
            PromqlValue::Vector(relabel::relabel_series(function, series, context)?)
        }
        LoweredExpr::Absent(labels, inner) => {
            let absent = absent(&expect_vector(eval_operand(inner)?)?, steps.count);
            let labels = labels.clone();
            PromqlValue::Vector(
                absent
                    .map(|series| PromqlSeries { labels, ..series })
                    .into_iter()
                    .collect(),
            )
        }
        LoweredExpr::OverTime(over) => {
            let series = expect_vector(evaluate(&over.input, selected, origin, &over.steps, context)?)?;
            reserve_added_steps(&series, steps, context)?;
            PromqlValue::Vector(over_time::eval_over_time(over, series, steps)?)
        }
        LoweredExpr::Pinned(inner, pinned_steps) => {
            let value = evaluate(inner, selected, origin, pinned_steps, context)?;
            if let PromqlValue::Vector(series) = &value {
                reserve_added_steps(series, steps, context)?;
            }
            repeat_first_value(value, steps.count)
        }
    })
}

/// Reserves the memory to extend `series` to `steps`. So far, it is reserved only for their own steps.
fn reserve_added_steps(series: &[PromqlSeries], steps: &EvalSteps, context: &QueryContext) -> Result<(), QueryError> {
    let added_steps = |series: &PromqlSeries| steps.count.saturating_sub(series.values.len());
    let added_values: usize = series.iter().map(added_steps).sum();
    context.reserve(added_values * size_of::<Option<f64>>(), "computing series")
}

fn expect_vector(value: PromqlValue) -> Result<Vec<PromqlSeries>, PromApiError> {
    match value {
        PromqlValue::Vector(series) => Ok(series),
        PromqlValue::Scalar(_) => Err(PromApiError::bad_request("expected an instant vector, got a scalar")),
    }
}

fn without_labels(values: impl Iterator<Item = Option<f64>>) -> PromqlSeries {
    PromqlSeries {
        labels: SeriesLabels::new(),
        values: values.collect(),
    }
}

fn to_scalar(series: &[PromqlSeries], count: usize) -> PromqlValue {
    let value = |step: usize| {
        let mut present = series.iter().filter_map(|series| series.get(step));
        match (present.next(), present.next()) {
            (Some(value), None) => value,
            _ => f64::NAN,
        }
    };
    PromqlValue::Scalar((0..count).map(value).collect())
}

/// Returns a series that is 1 at the steps where no input series has a value, or `None` if there is no such step.
fn absent(series: &[PromqlSeries], count: usize) -> Option<PromqlSeries> {
    let mut is_absent = vec![true; count];
    for series in series {
        for (is_absent, value) in is_absent.iter_mut().zip(&series.values) {
            *is_absent &= value.is_none();
        }
    }
    let is_ever_absent = is_absent.contains(&true);
    is_ever_absent.then(|| without_labels(is_absent.into_iter().map(|is_absent| is_absent.then_some(1.0))))
}

/// Repeats the first value at all steps.
fn repeat_first_value(value: PromqlValue, count: usize) -> PromqlValue {
    match value {
        PromqlValue::Scalar(values) => PromqlValue::Scalar(vec![values.first().copied().unwrap_or(f64::NAN); count]),
        PromqlValue::Vector(mut series) => {
            for series in &mut series {
                series.values = vec![series.get(0); count];
            }
            PromqlValue::Vector(series)
        }
    }
}

/// Maps or removes the values of a series. Drops the metric name, since the values are no longer those of the metric.
fn map_values(mut series: PromqlSeries, map: impl Fn(usize, f64) -> Option<f64>) -> PromqlSeries {
    series.labels.remove(NAME_LABEL);
    for (step, value) in series.values.iter_mut().enumerate() {
        *value = value.and_then(|value| map(step, value));
    }
    series
}

impl LabelGrouping {
    /// True if the grouping uses this label.
    fn includes(&self, name: &str) -> bool {
        match self {
            Self::By(included) => included.iter().any(|label| label == name),
            Self::Without(excluded) => !excluded.iter().any(|label| label == name),
        }
    }

    /// Returns the labels that identify the group of a series. `without` also drops the metric name.
    fn group_labels(&self, labels: &SeriesLabels) -> SeriesLabels {
        let is_kept = |name: &str| self.includes(name) && (name != NAME_LABEL || matches!(self, Self::By(_)));
        let kept = labels.iter().filter(|(name, _)| is_kept(name));
        kept.map(|(name, value)| (name.clone(), value.clone())).collect()
    }
}
