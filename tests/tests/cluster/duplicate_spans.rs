//! Senders repeat spans in different requests, send them both at their start and at their end, or split them into two
//! parts. Every API must count as if each span had arrived once and complete. A second tenant receives them that way,
//! as the reference.

use common_model::ids::{SpanId, TraceId};
use common_model::span::{Resource, SERVICE_NAME, Span, SpanKind, StatusCode};
use common_model::time::UnixNanos;
use common_model::value::Attribute;
use serde_json::{Value, json};
use std::sync::Arc;
use tests::cluster::{ClusterLayout, acquire_cluster_permit};
use tests::contract_suite::{UnreliableSender, encode};
use tests::process::{Client, Server, ServerOptions};

const TRACES: u8 = 120;
const SECOND: u64 = 1_000_000_000;

/// Returns the trace of a request to `web`, which calls `shop`.
fn trace(number: u8, start: u64) -> Vec<Span> {
    let span = |id: u8, service: &str, kind| Span {
        trace_id: TraceId([number; 16]),
        span_id: SpanId([id; 8]),
        parent_span_id: (id > 1).then(|| SpanId([id - 1; 8])),
        name: format!("step {id}").into(),
        kind,
        start: UnixNanos(start + u64::from(id)),
        end: UnixNanos(start + u64::from(4 - id) * u64::from(number) * 1_000_000),
        attributes: vec![
            Attribute::new("path", "/cart"),
            Attribute::new("rows", 1),
            Attribute::new("bytes", 2),
        ],
        status_code: if number.is_multiple_of(7) {
            StatusCode::ERROR
        } else {
            StatusCode::UNSET
        },
        resource: Arc::new(Resource {
            attributes: vec![Attribute::new(SERVICE_NAME, service)],
            ..Resource::default()
        }),
        ..Span::default()
    };
    vec![
        span(1, "web", SpanKind::SERVER),
        span(2, "web", SpanKind::CLIENT),
        span(3, "shop", SpanKind::SERVER),
    ]
}

fn tenant_client(server: &Server, account: &str) -> Client {
    server.with_headers(&[("AccountID", account)])
}

fn send(client: &Client, spans: &[Span]) {
    let (status, body) = client.post("/v1/traces", "application/x-protobuf", &encode(spans));
    assert_eq!(status, 200, "{body}");
}

fn sorted(list: &Value) -> Vec<String> {
    let mut items: Vec<String> = list.as_array().expect("a list").iter().map(Value::to_string).collect();
    items.sort();
    assert!(!items.is_empty());
    items
}

/// Returns the results of each query API for the hour before `now`, which is in seconds.
fn query_results(reader: &Client, now: u64) -> Value {
    let run_query = |path: &str, name: &str, query: &str| {
        let query: String = url::form_urlencoded::byte_serialize(query.as_bytes()).collect();
        reader.get_json(&format!("/select/{path}{name}={query}"))
    };
    let hour = format!("start={}&end={now}&", now - 3_600);
    let logsql = |query| run_query("logsql/query?", "query", query);
    let traceql = |query| sorted(&run_query(&format!("tempo/api/metrics/query?{hour}"), "q", query)["series"]);
    let promql =
        |query| sorted(&run_query(&format!("prometheus/api/v1/query?time={now}&"), "query", query)["data"]["result"]);
    let search = |query| {
        let found = run_query(&format!("tempo/api/search?{hour}limit=999&"), "q", query);
        found["traces"].as_array().expect("traces").len()
    };
    let traces = reader.get_json("/select/jaeger/api/traces?service=shop&limit=999");
    let spans = traces["data"].as_array().expect("traces").iter();
    let spans: Value = spans
        .map(|trace| json!([trace["traceID"], trace["spans"].as_array().map(Vec::len)]))
        .collect();
    json!({
        "spans": logsql("* | stats count() n"),
        "sums": logsql("* | stats sum(duration) a, sum(\"span_attr:rows\") b, sum(\"span_attr:bytes\") c"),
        "by name": traceql("{} | count_over_time() by (name, status, kind)"),
        "related": traceql("{ name = `step 1` } >> { status = error } | count_over_time()"),
        "three spans": search("{} | count() = 3"),
        "roots": search("{ rootName = `step 1` && duration > 100ms }"),
        "calls": promql("sum by (span_name, status_code) (increase(traces_spanmetrics_calls_total[1h]))"),
        "graph": promql("sum by (client, server) (increase(traces_service_graph_request_total[1h]))"),
        "failed calls": promql("sum by (client, server) (increase(traces_service_graph_request_failed_total[1h]))"),
        "dependencies": reader.get_json(&format!("/select/jaeger/api/dependencies?endTs={now}000&lookback=3600000"))["data"],
        "traces": sorted(&spans),
    })
}

fn assert_each_span_counts_once(writer: &Server, reader: &Server, storage: &[&Server]) {
    let force = |action: &str| {
        for node in storage {
            assert_eq!(
                node.post(&format!("/internal/force_{action}"), "text/plain", b"").0,
                200
            );
        }
    };
    let now = UnixNanos::now().0 / SECOND;
    let traces = (1..=TRACES).map(|number| trace(number, (now - 900 + u64::from(number)) * SECOND));
    let spans: Vec<Span> = traces.flatten().collect();
    send(&tenant_client(writer, "1"), &spans);
    let expected = query_results(&tenant_client(reader, "1"), now);
    assert_eq!(expected["spans"]["n"], spans.len().to_string());

    let mut mixture = UnreliableSender::new(now);
    println!("random seed: {now}");
    for (number, chunk) in spans.chunks(25).enumerate() {
        send(&tenant_client(writer, "2"), &mixture.request(chunk.to_vec()));
        if number % 6 == 5 {
            force("flush");
        }
    }
    send(&tenant_client(writer, "2"), &mixture.take_held_back());
    assert_eq!(
        query_results(&tenant_client(reader, "2"), now),
        expected,
        "before a flush"
    );
    for action in ["flush", "merge"] {
        force(action);
        assert_eq!(
            query_results(&tenant_client(reader, "2"), now),
            expected,
            "after a {action}"
        );
    }
}

#[test]
fn each_span_counts_once_on_a_single_node() {
    let node = Server::new();
    assert_each_span_counts_once(&node, &node, &[&node]);
}

#[test]
fn each_span_counts_once_in_a_cluster_and_replicas_agree() {
    let _turn = acquire_cluster_permit();
    let cluster = ClusterLayout::default().start();
    cluster.wait_in_sync();
    let storage: Vec<&Server> = cluster.storage.iter().collect();
    assert_each_span_counts_once(&cluster.insert[0], &cluster.select[0], &storage);
    cluster.wait_for_equal_digests();
}

#[test]
fn slow_zipkin_spans_sent_in_two_parts_are_merged() {
    let node = ServerOptions::default().flag("--zipkin.listenAddr=127.0.0.1:0").start();
    let send = |version: u8, span: Value| {
        let url = format!("http://{}/api/v{version}/spans", node.listener("zipkin"));
        let request = tests::http::client()
            .post(url)
            .header("Content-Type", "application/json");
        request
            .body(json!([span]).to_string())
            .send()
            .unwrap()
            .error_for_status()
            .unwrap();
    };
    let start = UnixNanos::now().0 / 1_000 - 100_000_000;
    let shop = json!({ "serviceName": "shop" });
    let end = start + 95_000_000;
    let ids = ["1".repeat(16), "2".repeat(16)];

    let id = &ids[0];
    send(
        2,
        json!({ "traceId": id, "id": id, "name": "get", "kind": "CLIENT", "timestamp": start, "localEndpoint": shop,
        "tags": { "path": "/slow" } }),
    );
    send(
        2,
        json!({ "traceId": id, "id": id, "kind": "CLIENT", "localEndpoint": { "serviceName": "unknown" },
        "annotations": [{ "timestamp": end, "value": "finish" }], "tags": { "answer": "late" } }),
    );
    let id = &ids[1];
    send(
        1,
        json!({ "traceId": id, "id": id, "name": "get", "timestamp": start,
        "annotations": [{ "timestamp": start, "value": "cs", "endpoint": shop }],
        "binaryAnnotations": [{ "key": "path", "value": "/slow" }] }),
    );
    send(
        1,
        json!({ "traceId": id, "id": id, "annotations": [{ "timestamp": end, "value": "cr" }],
        "binaryAnnotations": [{ "key": "answer", "value": "late" }] }),
    );

    let (_, rows) = node.get("/select/logsql/query?query=*");
    let rows: Vec<Value> = rows.lines().map(|row| serde_json::from_str(row).unwrap()).collect();
    assert_eq!(rows.len(), ids.len(), "{rows:?}");
    for row in rows {
        let fields = [
            "name",
            "duration",
            "resource_attr:service.name",
            "span_attr:path",
            "span_attr:answer",
        ];
        assert_eq!(
            fields.map(|field| &row[field]),
            ["get", "95000000000", "shop", "/slow", "late"]
        );
    }
}
