//! Tests of the exact suggestions for invalid queries.

use super::*;
use proptest::prelude::*;

/// One case per line: the input, ` => `, and the expected suggestion.
const SUGGESTION_CASES: &str = r#"
{ status = error } | rate()[5m] => { status = error } | rate()
{ status = error }[5m] | count_over_time() by (name) => { status = error } | count_over_time() by (name)
{ } | where duration > 1s => { duration > 1s }
{ .a = 1 || .a = 2 } | rate() where name = 'x' => { (.a = 1 || .a = 2) && name = "x" } | rate()
{ } by (service) | rate() => { } | rate() by (resource.service.name)
{ } | count() by (name) => { } | count_over_time() by (name)
{ } | count() group by http.route, kind => { } | count_over_time() by (.http.route, kind)
{ } | avg(duration) by (name) => { } | avg_over_time(duration) by (name)
{ } | duration => { } | quantile_over_time(duration, 0.5, 0.95)
{ } | p99(duration) => { } | quantile_over_time(duration, 0.99)
{ } | p100(duration) => { } | quantile_over_time(duration, 1)
{ } | quantile_over_time(0.9, duration) => { } | quantile_over_time(duration, 0.9)
topk(3, sum by (span_name) (rate({ }[1m]))) => { } | rate() by (name) | topk(3)
sum(rate(traces_spanmetrics_calls_total{service="a",status_code="STATUS_CODE_ERROR"}[5m])) => { resource.service.name = "a" && status = error } | rate()
histogram_quantile(0.95, sum by (le, service) (rate(traces_spanmetrics_latency_bucket[5m]))) => { } | quantile_over_time(duration, 0.95) by (resource.service.name)
{ name = 'it\'s "x"' } >> { status == "ERROR" } => { name = "it's \"x\"" } >> { status = error }
status = error and duration > 500 ms => { status = error && duration > 500ms }
{ http.method = GET, http.status_code <> 200, duration > "1s" => { .http.method = "GET" && .http.status_code != 200 && duration > 1s }
{ .code in [500, 503] and not name like '%a.b%' } => { (.code = 500 || .code = 503) && !(name =~ ".*a\\.b.*") }
{ span."a key" is not null && name =~ "\d+" } => { span."a key" != nil && name =~ "\\d+" }
{ error = true, span_kind = 'SPAN_KIND_SERVER' } => { status = error && kind = server }
{derived.peer="x"} => { derived:peer = "x" }
{ derived:peers = "x" } => { derived:peer = "x" }
{ duraton > 1s } => { duration > 1s }
{ service.name = "shop" } => { resource.service.name = "shop" }
{ name = "x" } | rat() => { name = "x" } | rate()
{ stauts = eror && span:knd = sever } => { status = error && span:kind = server }
{ resouce.service.name = "shop" && rootname = "x" } => { resource.service.name = "shop" && rootName = "x" }
{ } | quantile_overtime(duraton, 0.9) by (nme) => { } | quantile_over_time(duration, 0.9) by (name)
{ } | selct(status_message) => { } | select(statusMessage)
{ hostname = game && db.duration in (kid, 5) } => { .hostname = "game" && (.db.duration = "kid" || .db.duration = 5) }
"#;

#[test]
fn an_unknown_computed_field_is_not_taken_for_an_attribute() {
    for text in [r#"{derived:partner="x"}"#, r#"{genai:engine="x"}"#] {
        assert_eq!(suggest_query(text), None, "{text}");
    }
}

#[test]
fn syntax_of_other_languages_is_translated() {
    for (text, suggestion) in SUGGESTION_CASES.lines().filter_map(|line| line.split_once(" => ")) {
        assert!(parse(text).is_err(), "{text}");
        assert_eq!(suggest_query(text).as_deref(), Some(suggestion), "{text}");
    }
}

#[test]
fn no_suggestion_drops_part_of_the_query() {
    for text in [
        "",
        "hello",
        "rate(node_cpu_seconds_total[5m])",
        "rate({ .a = 1 }[5m]) / rate({ }[5m])",
        "{ } | rate() offset 1h",
        "{ } | sort by (duration)",
        "{ name = 'open }",
    ] {
        assert_eq!(suggest_query(text), None, "{text}");
    }
}

#[test]
fn searches_are_turned_into_metrics_queries() {
    for (text, suggestion) in [
        ("{ status = error }", "{ status = error } | count_over_time()"),
        ("{ } | by(name) | rate()", "{ } | rate() by (name)"),
        ("{ .a = 'x' } > { }", "{ .a = \"x\" } > { } | count_over_time()"),
    ] {
        assert_eq!(suggest_metrics_query(text).as_deref(), Some(suggestion), "{text}");
    }
}

proptest! {
    #[test]
    fn every_suggestion_parses(text in r#"([{}()\[\]|,'"=!é.]| |by|in|where|not|is|topk|rate|p95|name|duration|5m|1){0,16}"#) {
        for suggestion in suggest_query(&text).into_iter().chain(suggest_metrics_query(&text)) {
            prop_assert!(parse(&suggestion).is_ok(), "{suggestion}");
        }
    }
}

#[test]
fn a_pasted_trace_id_becomes_a_condition() {
    let id = "5b8efff798038103d269b633813fc60c";
    for text in [id.to_owned(), format!("00-{id}-eee19b7ec3c1b174-01")] {
        assert_eq!(suggest_query(&text), Some(format!("{{ trace:id = \"{id}\" }}")));
    }
    assert_eq!([pasted_trace_id("500"), pasted_trace_id("serviceNamE")], [None, None]);
}
