//! No client can let a span count for more than one.

use crate::other_protocols::{now_micros, number, post, text, thrift_batch_with};
use common::span::weight::STANDS_FOR;
use serde_json::{Value, json};
use tests::process::{Options, Server};

const JSON: &str = "application/json";

/// Two spans with a weight in each place that has attributes, and a log record for one of them.
fn send_otlp(server: &Server) {
    let weight = |key: &str| json!([{"key": key, "value": {"intValue": "20"}}]);
    let in_map = json!([{"key": "vt", "value": {"kvlistValue": {"values": weight("stands_for")}}}]);
    let (weight, now) = (weight(STANDS_FOR), (now_micros() * 1_000).to_string());
    let (trace, id) = ("01".repeat(16), |span: &str| span.repeat(8));
    let span = |span: &str, attributes: &Value| {
        json!({
            "traceId": trace, "spanId": id(span), "name": "otlp", "startTimeUnixNano": now, "endTimeUnixNano": now,
            "attributes": attributes, "events": [{"name": "event", "attributes": weight}],
        })
    };
    let of = json!({"attributes": weight});
    let spans = json!([{"scope": of, "spans": [span("01", &weight), span("02", &in_map)]}]);
    let request = json!({"resourceSpans": [{"resource": of, "scopeSpans": spans}]});
    let (status, said) = server.post("/v1/traces", JSON, request.to_string().as_bytes());
    assert!(status == 200 && said.contains(STANDS_FOR), "{status}: {said}");
    let record = json!({"traceId": trace, "spanId": id("01"), "eventName": "gen_ai.choice", "attributes": weight});
    let request = json!({"resourceLogs": [{"resource": of, "scopeLogs": [{"logRecords": [record]}]}]});
    assert_eq!(server.post("/v1/logs", JSON, request.to_string().as_bytes()).0, 200);
}

#[test]
fn a_span_counts_once_whichever_way_it_comes_in() {
    let server = Options::default()
        .flag("--jaeger.httpListenAddr=127.0.0.1:0")
        .flag("--zipkin.listenAddr=127.0.0.1:0")
        .start();
    send_otlp(&server);
    let (list_of_one, is_long) = (vec![15, 0, 10, 12, 0, 0, 0, 1], vec![8, 0, 2, 0, 0, 0, 3]);
    let tags = [list_of_one, text(1, STANDS_FOR), is_long, number(6, 20), vec![0]].concat();
    let batch = thrift_batch_with(2, "jaeger", tags);
    let (status, said) = post(&server, "jaeger-http", "/api/traces", "application/x-thrift", &batch);
    assert_eq!(status, 202, "{said}");
    let spans =
        json!([{"traceId": "3", "id": "3", "name": "zipkin", "timestamp": now_micros(), "tags": {STANDS_FOR: "20"}}]);
    let (status, said) = post(&server, "zipkin", "/api/v2/spans", JSON, spans.to_string().as_bytes());
    assert_eq!(status, 202, "{said}");

    let stats = format!("stats+count()+spans,count(%22span_attr:{STANDS_FOR}%22)+weights");
    let assert_counted_once = || {
        for front in ["*", "*%7Cmath+1+as+one"] {
            let found = server.get_json(&format!("/select/logsql/query?query={front}%7C{stats}"));
            assert_eq!(found, json!({"spans": "4", "weights": "0"}), "{front}");
        }
    };
    assert_counted_once();
    assert_eq!(server.order("/internal/force_flush", JSON, b"").0, 200);
    assert_counted_once();
}
