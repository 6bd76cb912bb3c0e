//! Tests the queries of Traces Drilldown, over HTTP and gRPC.

use super::client::{GrafanaRangeRequest, GrafanaRangeResponse, call_streaming, search};
use super::server;
use std::time::{SystemTime, UNIX_EPOCH};

/// The primary signals that the app starts from: root spans, all spans, or spans of one kind.
const PRIMARY_SIGNALS: [&str; 5] = [
    "nestedSetParent<0",
    "true",
    "kind=server",
    "kind=consumer",
    "span.db.system.name!=\"\"",
];

#[tokio::test(flavor = "multi_thread")]
async fn lists_of_traces_and_their_structure_are_found() {
    let server = server();
    for signal in PRIMARY_SIGNALS {
        let columns = "select(status, resource.service.name, name, nestedSetParent, nestedSetLeft, nestedSetRight)";
        let expects_traces = !matches!(signal, "kind=consumer" | "span.db.system.name!=\"\"");
        for query in [
            format!("{{{signal} && status=error}} | select(status) with(most_recent=true)"),
            format!("{{{signal}}} | select(resource.service.name, span.http.status_code) with(most_recent=true)"),
            format!("({{{signal}}} &>> {{ kind = server }}) || ({{{signal}}}) | {columns}"),
            format!("({{{signal} && status=error}} &>> {{ status = error }}) | {columns}"),
        ] {
            let text: String = url::form_urlencoded::byte_serialize(query.as_bytes()).collect();
            let response = server.get_json(&format!("/select/tempo/api/search?limit=200&spss=20&q={text}"));
            let over_grpc = search(&server, &[], &query, 200).await.unwrap();
            let traces = over_grpc.iter().map(|part| part.traces.len()).sum::<usize>();
            assert_eq!(response["traces"].as_array().unwrap().len(), traces, "{query}");
            if query.starts_with("({") && query.contains("||") {
                assert_eq!(traces > 0, expects_traces, "{query}");
            }
        }
    }
    let structure = "({nestedSetParent<0} &>> { kind = server }) || ({nestedSetParent<0}) | select(nestedSetLeft)";
    let responses = search(&server, &[], structure, 1).await.unwrap();
    let trace = responses.iter().flat_map(|part| &part.traces).next().unwrap();
    let spans = &trace.span_sets[0].spans;
    let left = |span: usize| {
        let attributes = spans[span].attributes.iter();
        let mut left = attributes.filter(|attribute| attribute.key == "nestedSetLeft");
        left.next().and_then(|left| left.value.as_ref()?.int)
    };
    assert_eq!((spans.len(), left(0), left(1)), (2, Some(1), Some(3)));
}

#[tokio::test(flavor = "multi_thread")]
async fn metrics_are_the_same_over_http_and_grpc() {
    let server = server();
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs();
    let start = now / 60 * 60 - 7_200;
    let end = now / 60 * 60 + 60;
    let nanos = |seconds: u64| seconds * 1_000_000_000;
    let compared = format!("compare({{status = error}}, 10, {}, {})", nanos(start), nanos(end));
    for signal in PRIMARY_SIGNALS {
        for function in [
            "rate()",
            "rate() by (resource.service.name)",
            "quantile_over_time(duration, 0.9) by (name)",
            "histogram_over_time(duration) with(sample=true)",
            &compared,
        ] {
            let query = format!("{{{signal} && true}} | {function}");
            let text: String = url::form_urlencoded::byte_serialize(query.as_bytes()).collect();
            let path = format!("/select/tempo/api/metrics/query_range?q={text}&start={start}&end={end}&step=60s");
            let response = server.get_json(&path);
            let request = GrafanaRangeRequest {
                query: query.clone(),
                start: nanos(start),
                end: nanos(end),
                step: nanos(60),
                exemplars: 0,
            };
            let over_grpc: Vec<GrafanaRangeResponse> = call_streaming(&server, &[], "MetricsQueryRange", request)
                .await
                .unwrap();
            let series = &over_grpc.last().unwrap().series;
            assert_eq!(response["series"].as_array().unwrap().len(), series.len(), "{query}");
            let has_values = series
                .iter()
                .flat_map(|one_series| &one_series.samples)
                .any(|sample| sample.value > 0.0);
            let expects_values = !matches!(signal, "kind=consumer" | "span.db.system.name!=\"\"");
            assert_eq!(has_values, expects_values, "{query}: {series:?}");
        }
    }
}
