//! Tests of PromQL evaluation on small, fixed series.

use super::*;
use crate::prometheus::lower::lower;
use crate::prometheus::parser::parse_query;
use common_model::time::UnixNanos;
use common_plan::contract::QueryContext;
use std::time::Duration;

const STEPS: EvalSteps = EvalSteps {
    first: UnixNanos(60_000_000_000),
    step: 30_000_000_000,
    count: 2,
    lookback: Duration::from_secs(300),
};

fn series(labels: &[(&str, &str)], values: [f64; 2]) -> PromqlSeries {
    let labels = labels.iter().map(|(name, value)| ((*name).into(), (*value).to_owned()));
    PromqlSeries {
        labels: labels.collect(),
        values: values
            .iter()
            .map(|value| Some(*value).filter(|value| !value.is_nan()))
            .collect(),
    }
}

/// Evaluates `query`, in which `calls` and `others` stand for two fixed sets of series.
fn eval_query(query: &str) -> Result<Vec<PromqlSeries>, PromApiError> {
    eval_in(query, &QueryContext::unlimited())
}

fn eval_in(query: &str, context: &QueryContext) -> Result<Vec<PromqlSeries>, PromApiError> {
    let query = query
        .replace("calls", "traces_spanmetrics_calls_total")
        .replace("others", "traces_span_metrics_calls_total");
    let program = lower(&parse_query(&query)?, STEPS)?;
    let calls = vec![
        series(&[("service", "a"), ("span_name", "x")], [1.0, 2.0]),
        series(&[("service", "a"), ("span_name", "y")], [5.0, f64::NAN]),
        series(&[("service", "b"), ("span_name", "x")], [3.0, 4.0]),
    ];
    let others = vec![
        series(&[("service", "a")], [2.0, 4.0]),
        series(&[("service", "c")], [7.0, 7.0]),
    ];
    let selected: Vec<_> = program
        .selections
        .iter()
        .map(|selection| match selection.metric.name {
            "traces_spanmetrics_calls_total" => calls.clone(),
            _ => others.clone(),
        })
        .collect();
    expect_vector(evaluate(
        &program.root,
        &selected,
        CounterOrigin::Actual,
        &STEPS,
        context,
    )?)
}

#[test]
fn operands_count_against_the_memory_limit_while_they_are_held() {
    let limited = || QueryContext::new(std::time::Duration::from_secs(60), 10_000);
    let context = limited();
    let flat = eval_in(&["calls"; 30].join(" + "), &context).unwrap();
    assert_eq!(context.memory_used(), PromqlValue::Vector(flat).memory_bytes());

    let nested = format!("{}calls{}", "calls + (".repeat(29), ")".repeat(29));
    let error = eval_in(&nested, &limited()).unwrap_err();
    assert!(format!("{error:?}").contains("computing series"), "{error:?}");
}

#[test]
fn aggregations_and_binary_operators() {
    let a = |values| series(&[("service", "a")], values);
    let b = |values| series(&[("service", "b")], values);
    for (query, expected) in [
        ("sum by (service) (calls)", vec![a([6.0, 2.0]), b([3.0, 4.0])]),
        ("sum(calls) without (span_name)", vec![a([6.0, 2.0]), b([3.0, 4.0])]),
        ("avg(calls) by (service)", vec![a([3.0, 2.0]), b([3.0, 4.0])]),
        ("count by (service) (calls > 1)", vec![a([1.0, 1.0]), b([1.0, 1.0])]),
        ("max(calls)", vec![series(&[], [5.0, 4.0])]),
        ("min(calls) - 1", vec![series(&[], [0.0, 1.0])]),
        (
            "topk(1, sum by (service) (calls))",
            vec![b([f64::NAN, 4.0]), a([6.0, f64::NAN])],
        ),
        // Dashboards keep percentages in variables, so the parameter can be an expression.
        (
            "topk(100 / 100, sum by (service) (calls))",
            vec![b([f64::NAN, 4.0]), a([6.0, f64::NAN])],
        ),
        ("sum by (service) (calls) / others", vec![a([3.0, 0.5])]),
        // The result of a comparison only has the labels that the two sides are matched on.
        ("topk(1, calls) > on (service) others", vec![a([5.0, f64::NAN])]),
        ("topk(1, calls) > ignoring (span_name) others", vec![a([5.0, f64::NAN])]),
        (
            "others or sum by (service) (calls)",
            vec![a([2.0, 4.0]), series(&[("service", "c")], [7.0, 7.0]), b([3.0, 4.0])],
        ),
        // The result is a single series. Dashboards use this to show zero where there is no data.
        ("sum(calls) > 7 or vector(0)", vec![series(&[], [9.0, 0.0])]),
        (
            "(sum(calls) > 7 or vector(0)) / sum(others)",
            vec![series(&[], [1.0, 0.0])],
        ),
        (
            "others unless sum by (service) (calls)",
            vec![series(&[("service", "c")], [7.0, 7.0])],
        ),
        ("others and sum by (service) (calls)", vec![a([2.0, 4.0])]),
        (
            "others == bool 2",
            vec![a([1.0, 0.0]), series(&[("service", "c")], [0.0, 0.0])],
        ),
        (
            "sort_desc(others)",
            vec![series(&[("service", "c")], [7.0, 7.0]), a([2.0, 4.0])],
        ),
        (
            "sort(others)",
            vec![a([2.0, 4.0]), series(&[("service", "c")], [7.0, 7.0])],
        ),
        ("vector(time())", vec![series(&[], [60.0, 90.0])]),
        (
            "calls * on (service) group_left () others",
            vec![
                series(&[("service", "a"), ("span_name", "x")], [2.0, 8.0]),
                series(&[("service", "a"), ("span_name", "y")], [10.0, f64::NAN]),
            ],
        ),
        // The other side lacks this label, so the result lacks it too.
        (
            "topk(1, calls) * on (service) group_left (span_name) others",
            vec![a([10.0, f64::NAN])],
        ),
    ] {
        assert_eq!(eval_query(query), Ok(expected), "{query}");
    }
    assert!(eval_query("calls * on (service) group_left (span_name) others").is_err());
    assert!(eval_query("calls * on (service) others").is_err());
    assert!(eval_query("others * on (service) calls").is_err());
}

#[test]
fn statistical_aggregations() {
    let one = |values| vec![series(&[], values)];
    let counted = |label: (&str, &str), values| series(&[label], values);
    for (query, expected) in [
        ("quantile(0.5, calls)", one([3.0, 3.0])),
        ("quantile(0.25, calls)", one([2.0, 2.5])),
        ("quantile(1, others)", one([7.0, 7.0])),
        ("quantile(2, others)", one([f64::INFINITY; 2])),
        ("quantile(-1, others)", one([f64::NEG_INFINITY; 2])),
        (
            "quantile by (service) (0.5, calls)",
            vec![
                series(&[("service", "a")], [3.0, 2.0]),
                series(&[("service", "b")], [3.0, 4.0]),
            ],
        ),
        ("stddev(others)", one([2.5, 1.5])),
        ("stdvar(others)", one([6.25, 2.25])),
        (
            "count_values(\"n\", others)",
            vec![
                counted(("n", "2"), [1.0, f64::NAN]),
                counted(("n", "4"), [f64::NAN, 1.0]),
                counted(("n", "7"), [1.0, 1.0]),
            ],
        ),
        (
            "count_values by (service) (\"n\", calls * 0)",
            vec![
                series(&[("n", "0"), ("service", "a")], [2.0, 1.0]),
                series(&[("n", "0"), ("service", "b")], [1.0, 1.0]),
            ],
        ),
    ] {
        assert_eq!(eval_query(query), Ok(expected), "{query}");
    }
}

#[test]
fn elementwise_functions() {
    let others = |a, c| vec![series(&[("service", "a")], a), series(&[("service", "c")], c)];
    for (query, expected) in [
        ("clamp(others, 3, 5)", others([3.0, 4.0], [5.0, 5.0])),
        // The minimum exceeds the maximum.
        ("clamp(others, 5, 3)", vec![]),
        (
            "clamp_max(others, scalar(max(others)) - 3)",
            others([2.0, 4.0], [4.0, 4.0]),
        ),
        ("round(others / 4, 0.5)", others([0.5, 1.0], [2.0, 2.0])),
        ("round(others / 4)", others([1.0, 1.0], [2.0, 2.0])),
        ("sgn(others - 4)", others([-1.0, 0.0], [1.0, 1.0])),
        ("sqrt(others * others)", others([2.0, 4.0], [7.0, 7.0])),
        ("log2(exp(ln(others - others + 8)))", others([3.0, 3.0], [3.0, 3.0])),
        ("log10(others * 0 + 100)", others([2.0, 2.0], [2.0, 2.0])),
        ("timestamp(others)", others([60.0, 90.0], [60.0, 90.0])),
        ("minute()", vec![series(&[], [1.0, 1.0])]),
        ("hour(vector(-1))", vec![series(&[], [23.0, 23.0])]),
    ] {
        let found = eval_query(query).unwrap();
        let values = |series: &[PromqlSeries]| -> Vec<f64> {
            let values = series.iter().flat_map(|series| series.values.iter().flatten());
            values.copied().collect()
        };
        let labels = |series: &[PromqlSeries]| -> Vec<SeriesLabels> {
            series.iter().map(|series| series.labels.clone()).collect()
        };
        assert_eq!(labels(&found), labels(&expected), "{query}");
        let found = values(&found);
        let expected = values(&expected);
        let is_near = found.iter().zip(&expected).all(|(a, b)| (a - b).abs() < 1e-12);
        assert!(found.len() == expected.len() && is_near, "{query}: {found:?}");
    }
    // Friday, 2025-08-22 08:00.
    for (part, expected) in [
        ("minute", 0.0),
        ("hour", 8.0),
        ("day_of_week", 5.0),
        ("day_of_month", 22.0),
        ("day_of_year", 234.0),
        ("days_in_month", 31.0),
        ("month", 8.0),
        ("year", 2025.0),
    ] {
        let query = format!("{part}(vector(1755849600))");
        assert_eq!(eval_query(&query), Ok(vec![series(&[], [expected; 2])]), "{query}");
    }
}

#[test]
fn label_replace_and_label_join() {
    let named = |labels: &[(&str, &str)]| series(labels, [2.0, 4.0]);
    let other = series(&[("service", "c")], [7.0, 7.0]);
    for (query, expected) in [
        (
            r#"label_replace(others, "to", "$1-${1}x", "service", "(a)")"#,
            vec![named(&[("service", "a"), ("to", "a-ax")]), other.clone()],
        ),
        // The whole value must match.
        (
            r#"label_replace(others, "to", "x", "service", "")"#,
            vec![named(&[("service", "a")]), other.clone()],
        ),
        // A missing label counts as empty, and a label with an empty value is removed.
        (
            r#"label_replace(others == 2, "to", "x", "from", "")"#,
            vec![series(&[("service", "a"), ("to", "x")], [2.0, f64::NAN])],
        ),
        (
            r#"label_replace(others, "service", "", "service", "a")"#,
            vec![named(&[]), other.clone()],
        ),
        (
            r#"label_join(others == 2, "id", "-", "service", "from", "service")"#,
            vec![series(&[("id", "a--a"), ("service", "a")], [2.0, f64::NAN])],
        ),
        (
            r#"sum by (to) (label_replace(others, "to", "all", "service", ".*"))"#,
            vec![series(&[("to", "all")], [9.0, 11.0])],
        ),
    ] {
        assert_eq!(eval_query(query), Ok(expected), "{query}");
    }
    for invalid in [
        r#"label_replace(others, "service", "one", "service", ".*")"#,
        r#"label_replace(others, "to", "x", "service", "(")"#,
        r#"label_replace(others, "", "x", "service", ".*")"#,
        r#"label_join(others, "service", "-")"#,
    ] {
        assert!(eval_query(invalid).is_err(), "{invalid}");
    }
}

#[test]
fn nested_label_functions_cannot_grow_a_value_without_limit() {
    // Each call makes the value 200 times longer.
    for (function, arguments) in [
        ("label_join", format!("''{}", ", 'service'".repeat(200))),
        ("label_replace", format!("'{}', 'service', '(.*)'", "$1".repeat(200))),
    ] {
        let wrap = |input: &str| format!("{function}({input}, 'service', {arguments})");
        let twice = wrap(&wrap("others"));
        assert_eq!(eval_query(&twice).unwrap().len(), 2, "{function}");
        let error = eval_query(&wrap(&twice)).map(|series| series.len()).unwrap_err();
        assert!(error.message.contains("label value longer than"), "{}", error.message);
    }
}

#[test]
fn steps_that_repeat_fewer_values_count_against_the_memory_limit() {
    let steps = EvalSteps {
        first: UnixNanos(30 * 86_400_000_000_000),
        count: 10_000,
        ..STEPS
    };
    for query in ["calls_total @ end()", "max_over_time(abs(calls_total)[1d:1d])"] {
        let program = lower(&parse_query(query).unwrap(), steps).unwrap();
        let all = (0..10).map(|number| series(&[("service", &number.to_string())], [1.0, 2.0]));
        let selected = vec![all.collect::<Vec<_>>(); program.selections.len()];
        let evaluate_within = |memory_limit| {
            let context = QueryContext::new(Duration::from_secs(600), memory_limit);
            evaluate(&program.root, &selected, CounterOrigin::Actual, &steps, &context).map(drop)
        };
        evaluate_within(2 << 20).unwrap();
        let error = evaluate_within(1 << 20).unwrap_err();
        assert!(error.message.contains("memory budget"), "{query}: {}", error.message);
    }
}

#[test]
fn absent_returns_one_for_missing_series() {
    let absent = |labels: &[(&str, &str)], values| vec![series(labels, values)];
    for (query, expected) in [
        ("absent(others)", vec![]),
        ("absent(others == 4)", absent(&[], [1.0, f64::NAN])),
        // As in Prometheus, labels are only taken from the matchers of a direct selector.
        (
            r#"absent(nothing{service="x", zone=~"y", kind="a", kind!="b"})"#,
            absent(&[("service", "x")], [1.0, 1.0]),
        ),
        (r#"absent(sum(nothing{service="x"}))"#, absent(&[], [1.0, 1.0])),
        (
            r#"absent_over_time(nothing{service="x"}[5m])"#,
            absent(&[("service", "x")], [1.0, 1.0]),
        ),
        ("absent_over_time(vector(time())[1m:30s])", vec![]),
    ] {
        assert_eq!(eval_query(query), Ok(expected), "{query}");
    }
}

#[test]
fn subqueries_use_their_own_aligned_steps() {
    // The query is evaluated at 60 and 90 seconds.
    for (query, expected) in [
        ("max_over_time(vector(time())[1m:30s])", [60.0, 90.0]),
        ("min_over_time(vector(time())[1m:30s])", [30.0, 60.0]),
        ("sum_over_time(vector(time())[1m:30s])", [90.0, 150.0]),
        ("avg_over_time(vector(time())[1m:30s])", [45.0, 75.0]),
        ("count_over_time(vector(time())[1m:7s])", [8.0, 8.0]),
        ("last_over_time(vector(time())[1m:7s])", [56.0, 84.0]),
        ("present_over_time(vector(time())[1m:])", [1.0, 1.0]),
        ("quantile_over_time(0.5, vector(time())[1m:30s])", [45.0, 75.0]),
        ("stddev_over_time(vector(time())[1m:30s])", [15.0, 15.0]),
        ("stdvar_over_time(vector(time())[1m:30s])", [225.0, 225.0]),
        ("max_over_time(vector(time())[1m:30s] offset 30s)", [30.0, 60.0]),
        ("max_over_time(vector(time())[1m:30s] @ end())", [90.0, 90.0]),
        ("max_over_time(vector(time())[1m:30s] @ start())", [60.0, 60.0]),
        ("max_over_time(vector(time())[1m:30s] @ 150)", [150.0, 150.0]),
        (
            "max_over_time(max_over_time(vector(time())[1m:30s] @ end())[1m:30s])",
            [90.0, 90.0],
        ),
        ("rate(vector(time())[1m:10s])", [1.0, 1.0]),
        ("irate(vector(time() % 40)[1m:30s])", [20.0 / 30.0, 10.0 / 30.0]),
        ("increase(vector(time() % 40)[1m:30s])", [40.0, 20.0]),
        ("delta(vector(time() % 40)[1m:30s])", [-20.0, -20.0]),
        ("idelta(vector(time() % 60)[1m:10s])", [-50.0, 10.0]),
        ("resets(vector(time() % 30)[1m:10s])", [2.0, 2.0]),
        ("changes(floor(vector(time() / 45))[1m:10s])", [1.0, 2.0]),
        ("deriv(vector(2 * time())[1m:30s])", [2.0, 2.0]),
        ("predict_linear(vector(time())[20s:10s] offset 30s, 5)", [65.0, 95.0]),
        // 60 is a multiple of a minute, 90 is not.
        ("max_over_time(vector(time())[10s:1m])", [60.0, f64::NAN]),
        // The value at the pinned time is repeated at all steps.
        (r#"sum(others @ end())"#, [9.0, 9.0]),
    ] {
        assert_eq!(eval_query(query), Ok(vec![series(&[], expected)]), "{query}");
    }
    for (invalid, part) in [
        ("max_over_time(vector(1)[10y:1s] @ 1755849600)", "larger step"),
        ("vector(1)[1h:]", "range function"),
    ] {
        let error = eval_query(invalid).unwrap_err().to_string();
        assert!(error.contains(part), "{invalid}: {error}");
    }
}

#[test]
fn clamping_preserves_nan() {
    for (query, expected) in [
        ("clamp_max(vector(0) / vector(0), 1)", f64::NAN),
        ("clamp_min(vector(0) / vector(0), 0)", f64::NAN),
        ("clamp_max(vector(3), 1)", 1.0),
        ("clamp_min(vector(-3), 0)", 0.0),
    ] {
        let found = eval_query(query).unwrap()[0].get(0).unwrap();
        assert!(
            found == expected || found.is_nan() && expected.is_nan(),
            "{query}: {found}"
        );
    }
}
