//! Searches for and counts the spans of a selection in every API that can express it.

use super::selection::SpanSelection;
use super::store::{ApiResponse, QueriedStore};
use crate::languages::runner::{json, list, text};
use common_model::ids::TraceId;
use serde_json::Value;
use std::collections::BTreeSet;

#[derive(PartialEq, Debug)]
pub enum ApiResult {
    /// The traces with a matching span that overlaps the range.
    OverlappingTraces(BTreeSet<TraceId>),
    /// The traces with a matching span that starts in the range.
    StartingTraces(BTreeSet<TraceId>),
    StoredCount(u32),
    WeightedCount(u32),
}

pub async fn search(store: &QueriedStore, selection: &SpanSelection) -> Vec<(ApiResult, ApiResponse)> {
    let SpanSelection { start, end, .. } = selection;
    let path = format!("tempo/api/search?limit=500&start={start}&end={end}");
    let response = store.get(&path, &[("q", selection.traceql())]).await;
    let ids = trace_ids(&json(&response.body)["traces"], "/traceID");
    let mut results = vec![(ApiResult::OverlappingTraces(ids), response)];
    if let Some(filter) = selection.logsql() {
        let path = format!("logsql/query?start={start}&end={end}");
        let response = store.get(&path, &[("query", filter)]).await;
        let ids = trace_ids(&response.body.lines().map(json).collect(), "/trace_id");
        results.push((ApiResult::StartingTraces(ids), response));
    }
    if let Some(params) = selection.jaeger() {
        let path = format!("jaeger/api/traces?limit=500&start={start}000000&end={end}000000");
        let response = store.get(&path, &params).await;
        let ids = trace_ids(&json(&response.body)["data"], "/traceID");
        results.push((ApiResult::StartingTraces(ids), response));
    }
    if let Some(params) = selection.zipkin() {
        let path = format!(
            "zipkin/api/v2/traces?limit=500&endTs={end}000&lookback={}000",
            end - start
        );
        let response = store.get(&path, &params).await;
        let ids = trace_ids(&json(&response.body), "/0/traceId");
        results.push((ApiResult::StartingTraces(ids), response));
    }
    results
}

pub async fn count(store: &QueriedStore, selection: &SpanSelection) -> Vec<(ApiResult, ApiResponse)> {
    let SpanSelection { start, end, .. } = selection;
    let mut results = Vec::new();
    for is_weighted in [false, true] {
        let to_result = if is_weighted {
            ApiResult::WeightedCount
        } else {
            ApiResult::StoredCount
        };
        let hint = if is_weighted { "with(extrapolate=true)" } else { "" };
        let path = format!("tempo/api/metrics/query?start={start}&end={end}");
        let query = format!("{} | count_over_time() {hint}", selection.traceql());
        let response = store.get(&path, &[("q", query)]).await;
        results.push((to_result(number(&response, "/series/0/value")), response));
        if let Some(filter) = selection.logsql() {
            let option = if is_weighted { "&extrapolate=1" } else { "" };
            let path = format!("logsql/stats_query?time={end}{option}");
            let query = format!("_time:{}s {filter} | stats count()", end - start);
            let response = store.get(&path, &[("query", query)]).await;
            results.push((to_result(number(&response, "/data/result/0/value/1")), response));
        }
    }
    if let Some(selector) = selection.promql() {
        let path = format!("prometheus/api/v1/query?time={end}");
        let query = format!("sum(increase(traces_spanmetrics_calls_total{selector}))");
        let response = store.get(&path, &[("query", query)]).await;
        results.push((
            ApiResult::WeightedCount(number(&response, "/data/result/0/value/1")),
            response,
        ));
    }
    results
}

fn trace_ids(items: &Value, pointer: &str) -> BTreeSet<TraceId> {
    let ids = list(items).map(|item| text(item.pointer(pointer).expect("an id")));
    ids.map(|id| id.parse().expect("a trace id")).collect()
}

/// A missing series counts as 0.
fn number(response: &ApiResponse, pointer: &str) -> u32 {
    let parse = |value: &Value| text(value).parse::<f64>().expect("a number").round() as u32;
    json(&response.body).pointer(pointer).map_or(0, parse)
}
