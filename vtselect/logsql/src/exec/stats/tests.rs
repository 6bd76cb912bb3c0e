//! Tests of the stats functions, called the way a pipe calls them: per group and per block.

use proptest::prelude::*;

use super::*;
use crate::ParseContext;
use crate::ast::StatsFunc;
use crate::parse::parse_stats_func;

type TestRow = Vec<(&'static str, String)>;

fn parse(func: &str) -> StatsFunc {
    parse_stats_func(func, &ParseContext::at(0)).unwrap_or_else(|error| panic!("{error}"))
}

/// Returns the state after aggregating the given blocks.
fn aggregate_blocks(function: &dyn StatsFunction, blocks: &[&[TestRow]]) -> State {
    let mut state = function.new_state();
    for rows in blocks {
        let rows = RowBlock::from_pairs(rows);
        let all: Vec<usize> = (0..rows.len()).collect();
        function.update(&mut state, &function.bind(&rows), &all);
    }
    state
}

fn result(func: &str, rows: &[TestRow]) -> String {
    let function = build_function(&parse(func));
    function.finish(aggregate_blocks(&*function, &[rows]), 2.0).to_string()
}

fn rows(values: &[&[(&'static str, &str)]]) -> Vec<TestRow> {
    let row = |row: &&[(&'static str, &str)]| row.iter().map(|(name, value)| (*name, (*value).to_owned())).collect();
    values.iter().map(row).collect()
}

#[test]
fn functions_return_the_expected_results() {
    let rows = rows(&[
        &[("d", "5ms"), ("n", "3"), ("s", "it's")],
        &[("d", "1s"), ("n", "10"), ("s", "b")],
        &[("d", "900µs"), ("n", "2")],
        &[("n", "x"), ("s", "b")],
    ]);
    for (func, expected) in [
        ("count()", "4"),
        ("count(d)", "3"),
        ("count(d, s)", "4"),
        ("count_empty(s)", "1"),
        ("count_uniq(s)", "2"),
        ("count_uniq(s, n)", "4"),
        ("count_uniq(n) limit 3", "3"),
        ("count_uniq_hash(s, n)", "4"),
        ("sum(n)", "15"),
        ("sum(n, n)", "15"),
        ("sum(n, n*)", "15"),
        ("sum(d)", "1005900000"),
        ("sum(other)", "NaN"),
        ("avg(n)", "5"),
        ("rate()", "2"),
        ("rate_sum(n)", "7.5"),
        ("stddev(n)", "3.559026084010437"),
        ("stddev(d)", "NaN"),
        ("sum_len(s)", "6"),
        ("min(n)", "2"),
        ("max(n)", "x"),
        ("max(d)", "1s"),
        ("min(d)", ""),
        ("min(d*)", "900µs"),
        ("quantile(0.5, n)", "10"),
        ("quantile(0, s)", ""),
        ("median(d)", "5ms"),
        ("uniq_values(s)", r#"["b","it\u0027s"]"#),
        ("uniq_values(n)", r#"["2","3","10","x"]"#),
        ("values(s)", r#"["it\u0027s","b","","b"]"#),
        ("values(s) limit 2", r#"["it\u0027s","b"]"#),
        ("row_any(s, n)", r#"{"n":"3","s":"it\u0027s"}"#),
        ("row_max(d, n, x)", r#"{"n":"10"}"#),
        ("row_min(d)", r#"{"d":"900µs","n":"2"}"#),
        ("row_max(d, s, d, n)", r#"{"s":"b","d":"1s","n":"10"}"#),
        ("row_min(other)", "{}"),
        ("field_max(d, n)", "10"),
        ("field_max(d, d)", "1s"),
        ("field_min(d, s)", ""),
        ("any(s)", "it's"),
        ("any(other)", ""),
        ("json_values(n) limit 2", r#"[{"n":"3"},{"n":"10"}]"#),
        ("json_values(n) sort by (n desc) limit 2", r#"[{"n":"x"},{"n":"10"}]"#),
        ("histogram(other)", "[]"),
        (
            "histogram(d)",
            r#"[{"vmrange":"4.642e+06...5.275e+06","hits":1},{"vmrange":"8.799e+05...1.000e+06","hits":1},{"vmrange":"8.799e+08...1.000e+09","hits":1}]"#,
        ),
    ] {
        assert_eq!(result(func, &rows), expected, "{func}");
    }
}

#[test]
fn row_any_picks_a_row_that_has_a_value() {
    let rows = rows(&[&[("a", "1")], &[("a", "2"), ("b", "3")]]);
    assert_eq!(result("row_any(b, c)", &rows), r#"{"b":"3"}"#);
}

#[test]
fn results_become_metric_values() {
    for (result, expected) in [
        ("5", Some("5")),
        ("-1.5", Some("-1.5")),
        ("1e9", Some("1e9")),
        ("NaN", Some("NaN")),
        ("5ms", Some("5000000")),
        ("1.5KiB", Some("1536")),
        ("0x10", Some("16")),
        ("1_000", Some("1000")),
        ("1970-01-01T00:00:01Z", Some("1000000000")),
        ("2026-12-21T20:32:13.798242919Z", Some("1797885133798242919")),
        ("", Some("NaN")),
        ("foo", None),
        ("[]", None),
        (r#"{"name":"foo"}"#, None),
    ] {
        assert_eq!(metric_value(&result.into()).as_deref(), expected, "{result}");
    }
}

#[test]
fn functions_return_a_result_for_empty_input() {
    for (func, expected) in [
        ("count()", "0"),
        ("count_uniq(a)", "0"),
        ("sum(a)", "NaN"),
        ("stddev(a)", "NaN"),
        ("min(a)", ""),
        ("median(a)", ""),
        ("row_any()", "{}"),
        ("values(a)", "[]"),
        ("json_values()", "[]"),
        ("histogram(a)", "[]"),
    ] {
        assert_eq!(result(func, &[]), expected, "{func}");
    }
}

#[test]
fn shared_values_count_once_per_row() {
    let values = ["2", "2", "4", "2", "", "", "2"];
    let mut shared = RowBlock::new(values.len());
    let texts: Vec<ArcStr> = ["", "2", "4"].iter().map(|value| (*value).into()).collect();
    let text = |value: &&str| {
        texts
            .iter()
            .find(|text| ***text == **value)
            .expect("one of the strings")
            .clone()
    };
    shared.set("a", values.iter().map(text).collect());
    let separate: Vec<TestRow> = values.iter().map(|value| vec![("a", (*value).to_owned())]).collect();
    for func in FUNCTIONS {
        let function = build_function(&parse(func));
        let mut state = function.new_state();
        function.update(&mut state, &function.bind(&shared), &[0, 1, 2, 3, 4, 5, 6]);
        assert_eq!(&*function.finish(state, 2.0), result(func, &separate), "{func}");
    }
}

#[test]
fn histogram_boundary_values_go_to_the_lower_bucket() {
    let mut histogram = states::LogHistogramState::default();
    for value in [0.0, 1e-10, 1.0, 1.05, 1e18, 1e19, f64::INFINITY, -1.0, f64::NAN] {
        histogram.update_f64(value);
    }
    let expected = [
        ("0...1.000e-09", 2),
        ("8.799e-01...1.000e+00", 1),
        ("1.000e+00...1.136e+00", 1),
        ("1.000e+18...+Inf", 3),
    ];
    let found: Vec<_> = histogram.buckets().collect();
    assert_eq!(found, expected.map(|(range, hits)| (range.to_owned(), hits)));
}

#[test]
fn memory_of_sorted_rows_is_bounded_by_the_limit() {
    let mut rows = states::JsonRowsState::new(vec![true], 2);
    for n in 0..1_000 {
        rows.update(states::JsonRow {
            keys: vec![common_plan::query::natural_order::OrderKey::integer(n)],
            json: n.to_string().into(),
        });
    }
    assert!(rows.clone().into_state().memory_bytes() < 20_000);
    assert_eq!(rows.finish(), ["999", "998"].map(ArcStr::from));
}

const FUNCTIONS: [&str; 24] = [
    "count()",
    "count(a)",
    "count_empty(a, b)",
    "count_uniq(a)",
    "count_uniq(a, b)",
    "count_uniq(a) limit 3",
    "count_uniq_hash(a, b)",
    "sum(a, b)",
    "avg(a)",
    "rate_sum(b)",
    "sum_len(a, b)",
    "min(a)",
    "max(*)",
    "quantile(0.3, a, b)",
    "median(a)",
    "histogram(a)",
    "row_any(a, b)",
    "row_min(a, b)",
    "row_max(b)",
    "uniq_values(a, b)",
    "values(a)",
    "json_values(a, b) sort by (a desc, b) limit 5",
    "field_max(a, b)",
    "any(b)",
];

fn value() -> impl Strategy<Value = String> {
    prop_oneof![
        Just(String::new()),
        "-?[0-9]{1,3}",
        "[1-9][0-9]{0,2}(ms|s|KB)",
        "[a-c]{1,2}",
        "2024-01-0[1-9]T00:00:00Z",
    ]
}

fn random_rows() -> impl Strategy<Value = Vec<TestRow>> {
    let row = (value(), value()).prop_map(|(a, b)| vec![("a", a), ("b", b)]);
    proptest::collection::vec(row, 0..60)
}

proptest! {
    #[test]
    fn result_is_independent_of_block_boundaries(rows in random_rows(), split_point in any::<prop::sample::Index>(), function_index in 0..FUNCTIONS.len()) {
        let func = FUNCTIONS[function_index];
        let (first, second) = rows.split_at(split_point.index(rows.len() + 1));
        let function = build_function(&parse(func));
        let in_blocks = function.finish(aggregate_blocks(&*function, &[first, second]), 3.0);
        let at_once = function.finish(aggregate_blocks(&*function, &[&rows]), 3.0);
        prop_assert_eq!(in_blocks, at_once, "{}", func);
    }
}
