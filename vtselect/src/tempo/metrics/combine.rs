//! Operations on computed series: `topk` and `bottomk`, comparisons with a number, and arithmetic between queries.

use super::series::{NAME_LABEL, SeriesExemplar, SeriesLabel, SeriesLabelValue, TraceQlSeries};
use common_plan::contract::QueryError;
use common_plan::query::ArithmeticOp;
use common_plan::schedule::maybe_yield;
use std::cmp::Ordering;
use std::collections::BTreeMap;
use vtselect_traceql::arithmetic_symbol;
use vtselect_traceql::ast::MetricsExpr;

/// One operand of a binary operator.
enum MetricsOperand {
    Series(Vec<TraceQlSeries>),
    Number(f64),
}

/// Evaluates `metrics`. `functions` yields the series of each metrics function, in query order.
///
/// # Errors
/// Fails if the query is canceled or times out.
pub(super) fn combine_series(
    metrics: &MetricsExpr,
    mut functions: impl Iterator<Item = Vec<TraceQlSeries>>,
) -> Result<Vec<TraceQlSeries>, QueryError> {
    match evaluate_operand(metrics, &mut functions)? {
        MetricsOperand::Series(series) => Ok(series),
        // The parser rejects a query that is only a number.
        MetricsOperand::Number(_) => Ok(Vec::new()),
    }
}

fn evaluate_operand(
    metrics: &MetricsExpr,
    functions: &mut dyn Iterator<Item = Vec<TraceQlSeries>>,
) -> Result<MetricsOperand, QueryError> {
    Ok(match metrics {
        MetricsExpr::Function { .. } => MetricsOperand::Series(functions.next().unwrap_or_default()),
        MetricsExpr::Number(number) => MetricsOperand::Number(*number),
        MetricsExpr::Filter(input, op, number) => {
            let MetricsOperand::Series(mut series) = evaluate_operand(input, functions)? else {
                return Ok(MetricsOperand::Series(Vec::new()));
            };
            for series in &mut series {
                maybe_yield()?;
                series.retain(*op, *number);
            }
            series.retain(|series| !series.is_empty());
            MetricsOperand::Series(series)
        }
        MetricsExpr::Ranked { input, highest, count } => {
            let MetricsOperand::Series(mut series) = evaluate_operand(input, functions)? else {
                return Ok(MetricsOperand::Series(Vec::new()));
            };
            let count = usize::try_from(*count).unwrap_or(usize::MAX);
            retain_ranked(&mut series, *highest, count)?;
            MetricsOperand::Series(series)
        }
        MetricsExpr::Math(op, sides) => {
            let left = evaluate_operand(&sides.0, functions)?;
            let right = evaluate_operand(&sides.1, functions)?;
            match (left, right) {
                (MetricsOperand::Number(a), MetricsOperand::Number(b)) => {
                    MetricsOperand::Number(apply_arithmetic(*op, a, b))
                }
                (MetricsOperand::Series(series), MetricsOperand::Number(b)) => {
                    map_values(series, |a| apply_arithmetic(*op, a, b))?
                }
                (MetricsOperand::Number(a), MetricsOperand::Series(series)) => {
                    map_values(series, |b| apply_arithmetic(*op, a, b))?
                }
                (MetricsOperand::Series(left), MetricsOperand::Series(right)) => {
                    MetricsOperand::Series(join_series(*op, left, right)?)
                }
            }
        }
    })
}

fn map_values(mut series: Vec<TraceQlSeries>, transform: impl Fn(f64) -> f64) -> Result<MetricsOperand, QueryError> {
    for item in &mut series {
        maybe_yield()?;
        item.values.iter_mut().for_each(|value| *value = transform(*value));
        item.exemplars.iter_mut().for_each(|exemplar| exemplar.value = None);
    }
    series.retain(|series| !series.is_empty());
    Ok(MetricsOperand::Series(series))
}

/// Applies `op`. Division by zero yields NaN.
fn apply_arithmetic(op: ArithmeticOp, a: f64, b: f64) -> f64 {
    match op {
        ArithmeticOp::Add => a + b,
        ArithmeticOp::Subtract => a - b,
        ArithmeticOp::Multiply => a * b,
        ArithmeticOp::Divide if b != 0.0 => a / b,
        // The parser rejects `%` and `^`.
        ArithmeticOp::Divide | ArithmeticOp::Remainder | ArithmeticOp::Power => f64::NAN,
    }
}

/// Keeps the `count` highest or lowest values of each interval. In a tie, the series whose labels sort first ranks
/// highest.
fn retain_ranked(series: &mut Vec<TraceQlSeries>, highest: bool, count: usize) -> Result<(), QueryError> {
    let length = series
        .iter()
        .map(|series| series.values.len())
        .max()
        .unwrap_or_default();
    let mut indices: Vec<usize> = (0..series.len()).collect();
    indices.sort_by(|a, b| {
        let labels = |index: &usize| series.get(*index).map(|series| &series.labels);
        labels(a).cmp(&labels(b))
    });
    for interval in 0..length {
        maybe_yield()?;
        let value = |index: usize| series.get(index).and_then(|series| series.value(interval));
        let mut ranked: Vec<(f64, usize, usize)> = indices
            .iter()
            .enumerate()
            .filter_map(|(order, index)| Some((value(*index)?, order, *index)))
            .collect();
        ranked.sort_by(|(a, first, _), (b, second, _)| {
            let order = b.total_cmp(a).then(first.cmp(second));
            if highest { order } else { order.reverse() }
        });
        for (_, _, index) in ranked.into_iter().skip(count) {
            if let Some(value) = series.get_mut(index).and_then(|series| series.values.get_mut(interval)) {
                *value = f64::NAN;
            }
        }
    }
    series.retain(|series| !series.is_empty());
    Ok(())
}

/// Applies `op` to pairs of series with equal labels. A series without labels is paired with every series of the other
/// side.
fn join_series(
    op: ArithmeticOp,
    left: Vec<TraceQlSeries>,
    right: Vec<TraceQlSeries>,
) -> Result<Vec<TraceQlSeries>, QueryError> {
    let by_labels = |series: Vec<TraceQlSeries>| -> BTreeMap<Vec<SeriesLabel>, TraceQlSeries> {
        let with_labels = |series: TraceQlSeries| {
            let mut labels = series.identifying_labels();
            // The two sides may list their labels in different orders.
            labels.sort();
            (labels, series)
        };
        series.into_iter().map(with_labels).collect()
    };
    let left = by_labels(left);
    let right = by_labels(right);
    let no_labels: &[SeriesLabel] = &[];
    let left_unlabeled = left.get(no_labels);
    let right_unlabeled = right.get(no_labels);
    let driving_side = if right_unlabeled.is_some() { &left } else { &right };
    let mut joined = Vec::with_capacity(driving_side.len());
    for labels in driving_side.keys() {
        maybe_yield()?;
        let left_match = left.get(labels);
        let right_match = right.get(labels);
        let (Some(a), Some(b)) = (left_match.or(left_unlabeled), right_match.or(right_unlabeled)) else {
            continue;
        };
        let values = a
            .values
            .iter()
            .zip(&b.values)
            .map(|(a, b)| apply_arithmetic(op, *a, *b));
        let exemplars: Vec<&SeriesExemplar> = match (left_match.is_some(), right_match.is_some()) {
            (true, false) => a.exemplars.iter().collect(),
            (false, true) => b.exemplars.iter().collect(),
            _ => a.exemplars.iter().chain(&b.exemplars).collect(),
        };
        let exemplars = exemplars.into_iter().cloned().map(|exemplar| SeriesExemplar {
            value: None,
            ..exemplar
        });
        let series = TraceQlSeries {
            labels: merge_labels(op, a, b),
            values: values.collect(),
            exemplars: exemplars.collect(),
        };
        if !series.is_empty() {
            joined.push(series);
        }
    }
    joined.sort_by(|a, b| a.labels.cmp(&b.labels));
    Ok(joined)
}

/// Returns the union of the labels of both series. If both have a function name, the names are combined into one.
fn merge_labels(op: ArithmeticOp, a: &TraceQlSeries, b: &TraceQlSeries) -> Vec<SeriesLabel> {
    let name = |series: &TraceQlSeries| {
        let found = series.labels.iter().find(|(name, _)| &**name == NAME_LABEL);
        match found {
            Some((_, SeriesLabelValue::Str(name))) => Some(name.clone()),
            _ => None,
        }
    };
    let mut labels = a.identifying_labels();
    for label in b.identifying_labels() {
        if labels.iter().all(|(existing, _)| *existing != label.0) {
            labels.push(label);
        }
    }
    if let (Some(a), Some(b)) = (name(a), name(b)) {
        let name = format!("({a} {} {b})", arithmetic_symbol(op));
        labels.insert(0, (NAME_LABEL.into(), SeriesLabelValue::Str(name.into())));
    }
    labels
}

/// The sort order of series in responses.
pub(super) fn cmp_by_labels(a: &TraceQlSeries, b: &TraceQlSeries) -> Ordering {
    a.labels.cmp(&b.labels)
}

#[cfg(test)]
mod tests {
    use super::*;
    use common_model::ids::TenantId;
    use common_plan::contract::QueryContext;
    use common_plan::schedule::QueryThreadPool;
    use vtselect_traceql::ast::TraceQlBody;
    use vtselect_traceql::parse;

    const NONE: f64 = f64::NAN;

    fn series(labels: &[(&str, &str)], values: &[f64]) -> TraceQlSeries {
        let labels = labels
            .iter()
            .map(|(name, value)| ((*name).into(), SeriesLabelValue::Str((*value).into())));
        TraceQlSeries::new(labels.collect(), values.to_vec())
    }

    /// Evaluates `query` on the series of its functions, and formats the labels and values of each resulting series.
    fn evaluate_to_strings(query: &str, functions: Vec<Vec<TraceQlSeries>>) -> Vec<String> {
        let TraceQlBody::Metrics(metrics) = parse(query).unwrap().body else {
            panic!("{query}")
        };
        let text = |series: TraceQlSeries| {
            let labels = series.labels.iter().map(|(name, value)| match value {
                SeriesLabelValue::Str(value) => format!("{name}={value}"),
                other => format!("{name}={other:?}"),
            });
            format!("{} {:?}", labels.collect::<Vec<_>>().join(","), series.values)
        };
        combine_series(&metrics, functions.into_iter())
            .unwrap()
            .into_iter()
            .map(text)
            .collect()
    }

    #[test]
    fn topk_and_bottomk_rank_per_interval_and_leave_gaps() {
        let all = || {
            vec![
                series(&[("k", "b")], &[1.0, 5.0, 2.0]),
                series(&[("k", "a")], &[1.0, 3.0, NONE]),
            ]
        };
        let query = |end: &str| format!("{{}} | rate() by (.k) {end}");
        assert_eq!(
            evaluate_to_strings(&query("| topk(1)"), vec![all()]),
            ["k=b [NaN, 5.0, 2.0]", "k=a [1.0, NaN, NaN]"]
        );
        assert_eq!(
            evaluate_to_strings(&query("| bottomk(1)"), vec![all()]),
            ["k=b [1.0, NaN, 2.0]", "k=a [NaN, 3.0, NaN]"]
        );
        assert_eq!(
            evaluate_to_strings(&query("| topk(5) > 2"), vec![all()]),
            ["k=b [NaN, 5.0, NaN]", "k=a [NaN, 3.0, NaN]"]
        );
        assert_eq!(evaluate_to_strings(&query("> 4"), vec![all()]), ["k=b [NaN, 5.0, NaN]"]);
    }

    #[test]
    fn arithmetic_pairs_series_with_equal_labels() {
        let by_k = |a: f64| vec![series(&[("k", "a")], &[a, 0.0]), series(&[("k", "b")], &[a, a])];
        let unlabeled = |value: f64| vec![series(&[("__name__", "rate")], &[value, value])];
        let query = "({} | rate() by (.k)) / ({} | rate() by (.k))";
        assert_eq!(
            evaluate_to_strings(query, vec![by_k(6.0), by_k(2.0)]),
            ["k=a [3.0, NaN]", "k=b [3.0, 3.0]"]
        );
        assert_eq!(
            evaluate_to_strings(query, vec![by_k(6.0), by_k(6.0)[1..].to_vec()]),
            ["k=b [1.0, 1.0]"]
        );
        let labeled = |labels: [(&str, &str); 2], value: f64| vec![series(&labels, &[value])];
        let other_order = "({} | rate() by (.k, .l)) / ({} | rate() by (.l, .k))";
        assert_eq!(
            evaluate_to_strings(
                other_order,
                vec![
                    labeled([("k", "a"), ("l", "b")], 6.0),
                    labeled([("l", "b"), ("k", "a")], 2.0)
                ]
            ),
            ["k=a,l=b [3.0]"]
        );
        let share = "({} | rate() by (.k)) / ({} | rate())";
        assert_eq!(
            evaluate_to_strings(share, vec![by_k(6.0), unlabeled(2.0)]),
            ["k=a [3.0, 0.0]", "k=b [3.0, 3.0]"]
        );
        let rest = "({} | rate()) - ({} | rate() by (.k))";
        assert_eq!(
            evaluate_to_strings(rest, vec![unlabeled(2.0), by_k(6.0)]),
            ["k=a [-4.0, 2.0]", "k=b [-4.0, -4.0]"]
        );
        let both = "({status = error} | rate()) / ({} | rate())";
        assert_eq!(
            evaluate_to_strings(both, vec![unlabeled(1.0), unlabeled(4.0)]),
            ["__name__=(rate / rate) [0.25, 0.25]"]
        );
        let percent = "({} | rate()) * 100";
        assert_eq!(
            evaluate_to_strings(percent, vec![unlabeled(0.5)]),
            ["__name__=rate [50.0, 50.0]"]
        );
    }

    #[tokio::test]
    async fn evaluation_stops_when_the_query_is_canceled() {
        let pool = QueryThreadPool::new("test", 1).unwrap();
        for text in [
            "{} | rate() > 1",
            "{} | rate() | topk(1)",
            "({} | rate()) * 100",
            "({} | rate()) / ({} | rate())",
        ] {
            let TraceQlBody::Metrics(metrics) = parse(text).unwrap().body else {
                panic!("{text}")
            };
            let context = QueryContext::unlimited();
            let worker_context = context.clone();
            let work = move || {
                worker_context.cancel();
                let functions = [6.0, 2.0].map(|value| vec![series(&[("k", "a")], &[value])]);
                combine_series(&metrics, functions.into_iter())
            };
            let result = pool.execute(TenantId::default(), &context, work).await.unwrap();
            assert!(matches!(result, Err(QueryError::Cancelled)), "{text}: {result:?}");
        }
    }
}
