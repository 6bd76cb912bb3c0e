//! Series made of groups of others.

use super::super::label::Labels;
use super::super::program::{Aggregate, Aggregator};
use super::super::response::NumberText;
use super::super::series::{SERIES_BYTES, Series};
use super::statistics::{quantile, variance};
use common::contract::{QueryContext, QueryError};
use common::query::states::End;
use common::schedule::give_way;
use std::collections::BTreeMap;

/// Points in time that are computed between pauses.
const STEPS_PER_TURN: usize = 1 << 6;

/// The series of all groups.
///
/// # Errors
/// Once the query is over, and where they need too much memory.
pub(super) fn aggregate(
    aggregate: &Aggregate,
    series: Vec<Series>,
    steps: usize,
    context: &QueryContext,
) -> Result<Vec<Series>, QueryError> {
    let mut groups: BTreeMap<Labels, Vec<Series>> = BTreeMap::new();
    for series in series {
        groups.entry(aggregate.by.of(&series.labels)).or_default().push(series);
    }
    let mut found = Vec::with_capacity(groups.len());
    for (labels, group) in groups {
        match &aggregate.how {
            Aggregator::Top(most) => found.extend(best(group, *most, steps, End::Greatest)?),
            Aggregator::Bottom(most) => found.extend(best(group, *most, steps, End::Least)?),
            Aggregator::CountValues(label) => found.extend(counted(&group, (&labels, label), steps, context)?),
            how => {
                let mut values = Vec::with_capacity(steps);
                for step in 0..steps {
                    pause(step)?;
                    values.push(joined(how, &group, step));
                }
                found.push(Series { labels, values });
            }
        }
    }
    Ok(found)
}

fn pause(step: usize) -> Result<(), QueryError> {
    match step % STEPS_PER_TURN {
        0 => give_way(),
        _ => Ok(()),
    }
}

/// The value of a group at one point in time.
fn joined(how: &Aggregator, group: &[Series], step: usize) -> Option<f64> {
    let values = || group.iter().filter_map(|series| series.get(step));
    let count = values().count();
    if count == 0 {
        return None;
    }
    Some(match how {
        Aggregator::Sum => values().sum(),
        Aggregator::Average => values().sum::<f64>() / count as f64,
        Aggregator::Least => values().fold(f64::NAN, f64::min),
        Aggregator::Greatest => values().fold(f64::NAN, f64::max),
        Aggregator::Count => count as f64,
        Aggregator::Quantile(share) => quantile(*share, values().collect()),
        Aggregator::Deviation => variance(&values().collect::<Vec<_>>()).sqrt(),
        Aggregator::Variance => variance(&values().collect::<Vec<_>>()),
        Aggregator::Group | Aggregator::Top(_) | Aggregator::Bottom(_) | Aggregator::CountValues(_) => 1.0,
    })
}

/// The series as they are, each with those of its values that are among the best of their time; the best of the last time first.
fn best(mut group: Vec<Series>, most: usize, steps: usize, end: End) -> Result<Vec<Series>, QueryError> {
    let key = |value: f64| match end {
        _ if value.is_nan() => f64::NEG_INFINITY,
        End::Least => -value,
        End::Greatest => value,
    };
    for step in 0..steps {
        pause(step)?;
        let mut values: Vec<(f64, usize)> = group
            .iter()
            .enumerate()
            .filter_map(|(number, series)| Some((key(series.get(step)?), number)))
            .collect();
        values.sort_by(|a, b| b.0.total_cmp(&a.0).then(a.1.cmp(&b.1)));
        for (_, number) in values.into_iter().skip(most) {
            if let Some(value) = group.get_mut(number).and_then(|series| series.values.get_mut(step)) {
                *value = None;
            }
        }
    }
    group.retain(|series| series.values.iter().any(Option::is_some));
    let last = |series: &Series| series.values.last().copied().flatten().map_or(f64::NEG_INFINITY, key);
    group.sort_by(|a, b| last(b).total_cmp(&last(a)));
    Ok(group)
}

/// A series for each value of a group, with the group's labels and the value as `label`.
fn counted(
    group: &[Series],
    (labels, label): (&Labels, &str),
    steps: usize,
    context: &QueryContext,
) -> Result<Vec<Series>, QueryError> {
    let mut found: BTreeMap<String, Vec<Option<f64>>> = BTreeMap::new();
    for step in 0..steps {
        pause(step)?;
        for value in group.iter().filter_map(|series| series.get(step)) {
            let text = NumberText(value).to_string();
            // Each value may be another one.
            if !found.contains_key(&text) {
                let bytes = SERIES_BYTES + steps * size_of::<Option<f64>>();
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
        Series { labels, values }
    });
    Ok(series.collect())
}
