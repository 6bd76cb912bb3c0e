//! Aggregation operators, which combine groups of series.

use super::statistics::{quantile, variance};
use crate::prometheus::label::SeriesLabels;
use crate::prometheus::program::{AggregatorKind, SeriesAggregation};
use crate::prometheus::response::PromFloatDisplay;
use crate::prometheus::series::{PromqlSeries, SERIES_OVERHEAD_BYTES};
use common_plan::contract::{QueryContext, QueryError};
use common_plan::query::states::MinOrMax;
use common_plan::schedule::maybe_yield;
use std::collections::BTreeMap;

/// Number of steps evaluated between yield points.
const STEPS_PER_YIELD: usize = 1 << 6;

/// Groups the series and returns the aggregated series of all groups.
///
/// # Errors
/// Fails if the query has ended or exceeds its memory limit.
pub(super) fn aggregate(
    aggregate: &SeriesAggregation,
    series: Vec<PromqlSeries>,
    steps: usize,
    context: &QueryContext,
) -> Result<Vec<PromqlSeries>, QueryError> {
    let mut groups: BTreeMap<SeriesLabels, Vec<PromqlSeries>> = BTreeMap::new();
    for series in series {
        groups
            .entry(aggregate.by.group_labels(&series.labels))
            .or_default()
            .push(series);
    }
    let mut found = Vec::with_capacity(groups.len());
    for (labels, group) in groups {
        match &aggregate.op {
            AggregatorKind::TopK(limit) => found.extend(top_k(group, *limit, steps, MinOrMax::Greatest)?),
            AggregatorKind::BottomK(limit) => found.extend(top_k(group, *limit, steps, MinOrMax::Least)?),
            AggregatorKind::CountValues(label) => found.extend(count_values(&group, (&labels, label), steps, context)?),
            op => {
                let mut values = Vec::with_capacity(steps);
                for step in 0..steps {
                    yield_periodically(step)?;
                    values.push(aggregate_step(op, &group, step));
                }
                found.push(PromqlSeries { labels, values });
            }
        }
    }
    Ok(found)
}

fn yield_periodically(step: usize) -> Result<(), QueryError> {
    match step % STEPS_PER_YIELD {
        0 => maybe_yield(),
        _ => Ok(()),
    }
}

/// Aggregates the values of a group at one step.
fn aggregate_step(op: &AggregatorKind, group: &[PromqlSeries], step: usize) -> Option<f64> {
    let values = || group.iter().filter_map(|series| series.get(step));
    let count = values().count();
    if count == 0 {
        return None;
    }
    Some(match op {
        AggregatorKind::Sum => values().sum(),
        AggregatorKind::Average => values().sum::<f64>() / count as f64,
        AggregatorKind::Min => values().fold(f64::NAN, f64::min),
        AggregatorKind::Max => values().fold(f64::NAN, f64::max),
        AggregatorKind::Count => count as f64,
        AggregatorKind::Quantile(phi) => quantile(*phi, values().collect()),
        AggregatorKind::StdDev => variance(&values().collect::<Vec<_>>()).sqrt(),
        AggregatorKind::Variance => variance(&values().collect::<Vec<_>>()),
        AggregatorKind::Group
        | AggregatorKind::TopK(_)
        | AggregatorKind::BottomK(_)
        | AggregatorKind::CountValues(_) => 1.0,
    })
}

/// Implements `topk` and `bottomk`. Each series keeps its labels, and only the values that rank among the first `limit`
/// at their step. The result is sorted by rank at the last step.
fn top_k(
    mut group: Vec<PromqlSeries>,
    limit: usize,
    steps: usize,
    direction: MinOrMax,
) -> Result<Vec<PromqlSeries>, QueryError> {
    let key = |value: f64| match direction {
        _ if value.is_nan() => f64::NEG_INFINITY,
        MinOrMax::Least => -value,
        MinOrMax::Greatest => value,
    };
    for step in 0..steps {
        yield_periodically(step)?;
        let mut values: Vec<(f64, usize)> = group
            .iter()
            .enumerate()
            .filter_map(|(index, series)| Some((key(series.get(step)?), index)))
            .collect();
        values.sort_by(|a, b| b.0.total_cmp(&a.0).then(a.1.cmp(&b.1)));
        for (_, index) in values.into_iter().skip(limit) {
            if let Some(value) = group.get_mut(index).and_then(|series| series.values.get_mut(step)) {
                *value = None;
            }
        }
    }
    group.retain(|series| series.values.iter().any(Option::is_some));
    let last = |series: &PromqlSeries| series.values.last().copied().flatten().map_or(f64::NEG_INFINITY, key);
    group.sort_by(|a, b| last(b).total_cmp(&last(a)));
    Ok(group)
}

/// Implements `count_values`. Returns one series per distinct value in the group, with the group's labels and the value
/// in `label`.
fn count_values(
    group: &[PromqlSeries],
    (labels, label): (&SeriesLabels, &str),
    steps: usize,
    context: &QueryContext,
) -> Result<Vec<PromqlSeries>, QueryError> {
    let mut found: BTreeMap<String, Vec<Option<f64>>> = BTreeMap::new();
    for step in 0..steps {
        yield_periodically(step)?;
        for value in group.iter().filter_map(|series| series.get(step)) {
            let text = PromFloatDisplay(value).to_string();
            // All values may be distinct, so account for each new series.
            if !found.contains_key(&text) {
                let bytes = SERIES_OVERHEAD_BYTES + steps * size_of::<Option<f64>>();
                context.reserve(bytes, "counting values")?;
            }
            let counts = found.entry(text).or_insert_with(|| vec![None; steps]);
            if let Some(count) = counts.get_mut(step) {
                *count = Some(count.unwrap_or_default() + 1.0);
            }
        }
    }
    let series = found.into_iter().map(|(text, values)| {
        let mut labels = labels.clone();
        labels.insert(label.into(), text);
        PromqlSeries { labels, values }
    });
    Ok(series.collect())
}
