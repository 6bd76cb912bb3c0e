//! Pagination of Jaeger searches. The pages together contain each span and each trace once and in order, even if many
//! have the same start time.

use super::harness::StoreHarness;
use super::spans::{noon, span, trace_id};
use common_model::ids::TenantId;
use common_model::span::Span;
use common_plan::query::scalar::format_rfc3339;
use serde_json::Value;
use std::cmp::Reverse;

/// Number of distinct span start times within the search range. One more lies after the range.
const START_TIMES: u64 = 6;

/// Applies `read` to every page of a search and concatenates the results.
async fn read_all_pages(
    harness: &StoreHarness,
    path: &str,
    size: usize,
    read: fn(&Value) -> Vec<String>,
) -> Vec<String> {
    let [start, end] = [noon(), noon() + START_TIMES].map(|time| format_rfc3339(time.cast_signed()));
    let search = format!("query.startTimeMin={start}&query.startTimeMax={end}&query.pagination.pageSize={size}");
    let mut all = Vec::new();
    let mut token = String::new();
    loop {
        let response = harness
            .get(&format!(
                "/select/jaeger/api/v3/{path}?{search}&query.pagination.pageToken={token}"
            ))
            .await;
        let response = response.get("result").unwrap_or(&response);
        let page = read(response);
        assert!(page.len() <= size && all.len() < 100, "{response}");
        all.extend(page);
        match response["nextPageToken"].as_str() {
            Some(next) => token = next.to_owned(),
            None => return all,
        }
    }
}

fn array_items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn text(value: &Value) -> String {
    value.as_str().unwrap().to_owned()
}

pub async fn pages_have_each_span_and_trace_once(harness: &StoreHarness) {
    let start = |trace: u64, number: u64| noon() + (trace * number + trace / 4) % (START_TIMES + 1);
    let trace_spans =
        |trace: u64| (1..=3).map(move |number| span(trace.into(), trace * 10 + number, start(trace, number)));
    let mut spans: Vec<Span> = (1..=14).flat_map(trace_spans).collect();
    // Some of the spans are sent twice.
    for part in spans.chunks(16).chain([&spans[3..12]]) {
        harness.write_as(TenantId::default(), part).await;
    }
    spans.retain(|span| span.start.0 < noon() + START_TIMES);
    spans.sort_by_key(|span| (Reverse(span.start), span.trace_id, span.span_id));
    let span_ids: Vec<String> = spans.iter().map(|span| span.span_id.to_string()).collect();
    let mut traces: Vec<_> = (1..=14).map(trace_id).collect();
    traces.sort_by_key(|trace| spans.iter().position(|span| span.trace_id == *trace));
    let trace_ids: Vec<String> = traces.iter().map(ToString::to_string).collect();
    for size in [2, 7, 100] {
        let read_span_ids = |page: &Value| {
            let scopes =
                array_items(&page["spans"]["resourceSpans"]).flat_map(|resource| array_items(&resource["scopeSpans"]));
            scopes
                .flat_map(|scope| array_items(&scope["spans"]))
                .map(|span| text(&span["spanId"]))
                .collect()
        };
        assert_eq!(read_all_pages(harness, "spans", size, read_span_ids).await, span_ids);
        let read_trace_ids = |page: &Value| {
            array_items(&page["summaries"])
                .map(|trace| text(&trace["traceId"]))
                .collect()
        };
        assert_eq!(
            read_all_pages(harness, "trace-summaries", size, read_trace_ids).await,
            trace_ids
        );
    }
}
