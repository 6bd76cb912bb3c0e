//! Tests roots, durations, lists and duplicates in the responses that the generated queries do not cover.

use super::store::QueriedStore;
use super::traces::{add_parallel_job, skip_jobs, tidy_trace};
use crate::languages::runner::{json, list, text};
use crate::languages::spans::NOW;
use common_model::span::Span;
use common_model::value::{AttrValue, Attribute};
use serde_json::{Value, json};
use tests::contract_suite::Random;

const JAEGER_SPANS: &str =
    "jaeger/api/v3/spans?query.startTimeMin=2026-01-05T00:00:00Z&query.startTimeMax=2026-01-06T00:00:00Z";

async fn store_with(change: impl FnOnce(&mut Vec<Span>)) -> QueriedStore {
    let mut trace = tidy_trace(&mut Random::new(1), 1, "build");
    change(&mut trace);
    QueriedStore::new(&trace, 1).await
}

async fn tempo(store: &QueriedStore, path: &str, param: (&str, &str)) -> Value {
    let path = format!("tempo/api/{path}?start={}&end={NOW}", NOW - 7_200);
    json(&store.get(&path, &[param]).await.body)
}

fn otlp_spans(resources: &Value) -> impl Iterator<Item = &Value> {
    list(resources)
        .flat_map(|resource| list(&resource["scopeSpans"]))
        .flat_map(|scope| list(&scope["spans"]))
}

#[tokio::test(flavor = "multi_thread")]
async fn an_orphan_is_not_a_root() {
    let store = store_with(|trace| trace.retain(|span| span.parent_span_id.is_some())).await;
    for (filter, count) in [
        ("{ nestedSetParent < 0 }", 0),
        ("{ nestedSetParent + 1 = 0 }", 0),
        ("{ nestedSetParent = 0 }", 1),
        ("{ nestedSetParent = -1 && span:parentID != nil }", 1),
    ] {
        let found = tempo(&store, "search", ("q", filter)).await;
        let roots: Vec<String> = list(&found["traces"])
            .map(|trace| text(&trace["rootServiceName"]))
            .collect();
        assert_eq!(roots, vec!["<root span not yet received>"; count], "{filter}");
        let query = format!("{filter} | count_over_time() by (nestedSetParent)");
        let counted = tempo(&store, "metrics/query", ("q", &query)).await;
        let groups: Vec<String> = list(&counted["series"])
            .map(|series| text(&series["labels"][0]["value"]["intValue"]))
            .collect();
        assert_eq!(groups, vec!["0"; count], "{counted}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_skipped_job_ends_at_its_start_unless_the_trace_is_raw() {
    let store = store_with(|trace| skip_jobs(trace)).await;
    for (path, raw, pointer, expected) in [
        ("tempo/api/traces", "false", "/batches", 2),
        ("tempo/api/v2/traces", "false", "/trace/resourceSpans", 2),
        ("jaeger/api/v3/traces", "false", "/result/resourceSpans", 2),
        ("jaeger/api/v3/traces", "true", "/result/resourceSpans", 0),
    ] {
        let trace = json(
            &store
                .get(&format!("{path}/{:032x}?", 1), &[("rawTraces", raw)])
                .await
                .body,
        );
        let spans = otlp_spans(trace.pointer(pointer).expect("spans"));
        let skipped = spans.filter(|span| span["endTimeUnixNano"] == span["startTimeUnixNano"]);
        assert_eq!(skipped.count(), expected, "{path}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn tag_searches_and_jaeger_expressions_match_list_elements() {
    let paths = AttrValue::Array(vec![r"c:\tmp".into()]);
    let store = store_with(|trace| trace[0].attributes.push(Attribute::new("paths", paths))).await;
    let found = tempo(&store, "search", ("tags", r"paths=c:\tmp")).await;
    assert_eq!(list(&found["traces"]).count(), 1);
    for (op, value, expected) in [("eq", "any", 3), ("ne", "any", 0), ("regex", "^an", 3), ("eq", "an", 0)] {
        let filter = json!({"op": op, "args": [{"attr": {"key": "header"}}, {"scalar": {"value": value}}]});
        let page = json(
            &store
                .get(JAEGER_SPANS, &[("query.filter", filter.to_string())])
                .await
                .body,
        );
        assert_eq!(
            otlp_spans(&page["result"]["spans"]["resourceSpans"]).count(),
            expected,
            "{filter}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn pages_of_spans_include_all_parallel_jobs() {
    let store = store_with(add_parallel_job).await;
    let mut token = String::new();
    for name in ["job", "job", "step", "request"] {
        let params = [
            ("query.pagination.pageSize", "1"),
            ("query.pagination.pageToken", &token),
        ];
        let page = json(&store.get(JAEGER_SPANS, &params).await.body);
        let names: Vec<String> = otlp_spans(&page["result"]["spans"]["resourceSpans"])
            .map(|span| text(&span["name"]))
            .collect();
        assert_eq!(names, [name]);
        token = text(&page["result"]["nextPageToken"]);
    }
}
