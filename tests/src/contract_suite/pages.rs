//! Pages of Jaeger's searches: together they have each span and each trace once and in order, also where many start at the same time.

use super::bench::Bench;
use super::spans::{noon, span, trace_id};
use common::ids::TenantId;
use common::query::scalar::format_rfc3339;
use common::span::Span;
use serde_json::Value;
use std::cmp::Reverse;

/// Spans start at so many different times within the search's range, and at one behind it.
const TIMES: u64 = 6;

/// What `read` finds on all pages of a search.
async fn on_all_pages(bench: &Bench, path: &str, size: usize, read: fn(&Value) -> Vec<String>) -> Vec<String> {
    let [start, end] = [noon(), noon() + TIMES].map(|time| format_rfc3339(time.cast_signed()));
    let search = format!("query.startTimeMin={start}&query.startTimeMax={end}&query.pagination.pageSize={size}");
    let (mut all, mut token) = (Vec::new(), String::new());
    loop {
        let answer = bench
            .get(&format!(
                "/select/jaeger/api/v3/{path}?{search}&query.pagination.pageToken={token}"
            ))
            .await;
        let answer = answer.get("result").unwrap_or(&answer);
        let page = read(answer);
        assert!(page.len() <= size && all.len() < 100, "{answer}");
        all.extend(page);
        match answer["nextPageToken"].as_str() {
            Some(next) => token = next.to_owned(),
            None => return all,
        }
    }
}

fn each(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn text(value: &Value) -> String {
    value.as_str().unwrap().to_owned()
}

pub async fn have_each_span_and_trace_once(bench: &Bench) {
    let start = |trace: u64, number: u64| noon() + (trace * number + trace / 4) % (TIMES + 1);
    let of_trace =
        |trace: u64| (1..=3).map(move |number| span(trace.into(), trace * 10 + number, start(trace, number)));
    let mut spans: Vec<Span> = (1..=14).flat_map(of_trace).collect();
    // One part comes twice.
    for part in spans.chunks(16).chain([&spans[3..12]]) {
        bench.write_as(TenantId::default(), part).await;
    }
    spans.retain(|span| span.start.0 < noon() + TIMES);
    spans.sort_by_key(|span| (Reverse(span.start), span.trace_id, span.span_id));
    let span_ids: Vec<String> = spans.iter().map(|span| span.span_id.to_string()).collect();
    let mut traces: Vec<_> = (1..=14).map(trace_id).collect();
    traces.sort_by_key(|trace| spans.iter().position(|span| span.trace_id == *trace));
    let trace_ids: Vec<String> = traces.iter().map(ToString::to_string).collect();
    for size in [2, 7, 100] {
        let of_spans = |page: &Value| {
            let scopes = each(&page["spans"]["resourceSpans"]).flat_map(|resource| each(&resource["scopeSpans"]));
            scopes
                .flat_map(|scope| each(&scope["spans"]))
                .map(|span| text(&span["spanId"]))
                .collect()
        };
        assert_eq!(on_all_pages(bench, "spans", size, of_spans).await, span_ids);
        let of_traces = |page: &Value| each(&page["summaries"]).map(|trace| text(&trace["traceId"])).collect();
        assert_eq!(on_all_pages(bench, "trace-summaries", size, of_traces).await, trace_ids);
    }
}
