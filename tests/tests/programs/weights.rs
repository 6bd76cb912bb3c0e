//! No client can set a sampling weight that makes a span count as more than one.

use crate::jaeger_and_zipkin::{now_micros, post, thrift_batch_with, thrift_i64_field, thrift_string_field};
use common_model::span::weight::WEIGHT_KEY;
use serde_json::{Value, json};
use tests::process::{Server, ServerOptions};

const JSON: &str = "application/json";

/// Sends two spans with a weight at every attribute level, and a log record for one of them.
fn send_otlp(server: &Server) {
    let weight = |key: &str| json!([{"key": key, "value": {"intValue": "20"}}]);
    let in_map = json!([{"key": "vt", "value": {"kvlistValue": {"values": weight("stands_for")}}}]);
    let weight = weight(WEIGHT_KEY);
    let now = (now_micros() * 1_000).to_string();
    let trace = "01".repeat(16);
    let id = |span: &str| span.repeat(8);
    let span = |span: &str, attributes: &Value| {
        json!({
            "traceId": trace, "spanId": id(span), "name": "otlp", "startTimeUnixNano": now, "endTimeUnixNano": now,
            "attributes": attributes, "events": [{"name": "event", "attributes": weight}],
        })
    };
    let with_weight = json!({"attributes": weight});
    let spans = json!([{"scope": with_weight, "spans": [span("01", &weight), span("02", &in_map)]}]);
    let request = json!({"resourceSpans": [{"resource": with_weight, "scopeSpans": spans}]});
    let (status, body) = server.post("/v1/traces", JSON, request.to_string().as_bytes());
    assert!(status == 200 && body.contains(WEIGHT_KEY), "{status}: {body}");
    let record = json!({"traceId": trace, "spanId": id("01"), "eventName": "gen_ai.choice", "attributes": weight});
    let request = json!({"resourceLogs": [{"resource": with_weight, "scopeLogs": [{"logRecords": [record]}]}]});
    assert_eq!(server.post("/v1/logs", JSON, request.to_string().as_bytes()).0, 200);
}

#[test]
fn a_span_counts_once_on_every_ingestion_path() {
    let server = ServerOptions::default()
        .flag("--jaeger.httpListenAddr=127.0.0.1:0")
        .flag("--zipkin.listenAddr=127.0.0.1:0")
        .start();
    send_otlp(&server);
    let tag_list_header = vec![15, 0, 10, 12, 0, 0, 0, 1];
    let long_type_field = vec![8, 0, 2, 0, 0, 0, 3];
    let tags = [
        tag_list_header,
        thrift_string_field(1, WEIGHT_KEY),
        long_type_field,
        thrift_i64_field(6, 20),
        vec![0],
    ]
    .concat();
    let batch = thrift_batch_with(2, "jaeger", tags);
    let (status, body) = post(&server, "jaeger-http", "/api/traces", "application/x-thrift", &batch);
    assert_eq!(status, 202, "{body}");
    let spans =
        json!([{"traceId": "3", "id": "3", "name": "zipkin", "timestamp": now_micros(), "tags": {WEIGHT_KEY: "20"}}]);
    let (status, body) = post(&server, "zipkin", "/api/v2/spans", JSON, spans.to_string().as_bytes());
    assert_eq!(status, 202, "{body}");

    let stats = format!("stats+count()+spans,count(%22span_attr:{WEIGHT_KEY}%22)+weights");
    let assert_counted_once = || {
        for query_prefix in ["*", "*%7Cmath+1+as+one"] {
            let found = server.get_json(&format!("/select/logsql/query?query={query_prefix}%7C{stats}"));
            assert_eq!(found, json!({"spans": "4", "weights": "0"}), "{query_prefix}");
        }
    };
    assert_counted_once();
    assert_eq!(server.admin_request("/internal/force_flush", JSON, b"").0, 200);
    assert_counted_once();
}
