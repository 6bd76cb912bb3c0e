//! One trace is far larger than the memory of a query. All APIs still work, and each marks the trace in its own way.

use common_model::ids::{SpanId, TraceId};
use common_model::otlp::encode::protobuf;
use common_model::span::{Resource, SERVICE_NAME, Span, SpanKind};
use common_model::time::UnixNanos;
use common_model::value::Attribute;
use serde_json::{Value, json};
use std::sync::Arc;
use tests::cluster::{ClusterLayout, acquire_cluster_permit};
use tests::process::{Client, ServerOptions};

const HUGE: TraceId = TraceId([0xaa; 16]);
const SMALL: TraceId = TraceId([0xbb; 16]);
const SPANS_PER_REQUEST: u64 = 5_000;

fn huge_spans() -> u64 {
    tests::short_or_long(30_000, 60_000)
}

fn warning() -> String {
    format!("is too large to process in full ({} spans)", huge_spans())
}

fn flags() -> [String; 2] {
    let memory = format!("--search.maxMemoryPerQuery={}MiB", tests::short_or_long(4, 6));
    [memory, "--search.maxQueryDuration=5m".to_owned()]
}

/// Sends both traces, and returns a time range around them as URL parameters. Each client span has one server span.
fn send_traces(client: &Client) -> String {
    let seconds = UnixNanos::now().0 / 1_000_000_000 - 600;
    let resource = Arc::new(Resource {
        attributes: vec![Attribute::new(SERVICE_NAME, "shop")],
        ..Resource::default()
    });
    let span = |trace_id: TraceId, number: u64| {
        let is_server = number.is_multiple_of(2);
        let parent = if is_server { number - 1 } else { 2 };
        let start = UnixNanos::from_secs(seconds).0 + number * 1_000;
        Span {
            trace_id,
            span_id: SpanId(number.to_be_bytes()),
            parent_span_id: (number > 1).then_some(SpanId(parent.to_be_bytes())),
            name: "GET /cart".into(),
            kind: if is_server { SpanKind::SERVER } else { SpanKind::CLIENT },
            start: UnixNanos(start),
            end: UnixNanos(start + 1_000_000),
            resource: resource.clone(),
            ..Span::default()
        }
    };
    let send = |spans: Vec<Span>| assert_eq!(client.post_protobuf("/v1/traces", &protobuf(&spans)).0, 200);
    for first in (1..=huge_spans()).step_by(SPANS_PER_REQUEST as usize) {
        send(Vec::from_iter(
            (first..first + SPANS_PER_REQUEST).map(|number| span(HUGE, number)),
        ));
    }
    send(vec![span(SMALL, 1), span(SMALL, 2)]);
    format!("start={}&end={}", seconds - 60, seconds + 60)
}

fn find<'j>(list: &'j Value, key: &str, id: TraceId) -> &'j Value {
    let mut traces = list.as_array().unwrap().iter();
    traces.find(|trace| trace[key] == id.to_string()).expect("the trace")
}

fn check_lists(client: &Client, range: &str) {
    let list = client.get_json(&format!("/select/logsql/traces?query=*&order=newest&{range}"));
    let huge = find(&list["traces"], "trace_id", HUGE);
    assert_eq!((&huge["spans"], &huge["orphans"]), (&json!(huge_spans()), &json!(0)));
    // Grafana would not show that the relations of the huge trace are inexact.
    let structural = "%7Bkind%3Dclient%7D%3E%7Bkind%3Dserver%7D";
    let (status, error) = client.get(&format!("/select/tempo/api/search?q={structural}&{range}"));
    assert!(status == 502 && error.contains(&warning()), "{status} {error}");
    for query in ["%7B%7D".to_owned(), format!("{structural}&allow_partial_response=1")] {
        let found = client.get_json(&format!("/select/tempo/api/search?q={query}&{range}"));
        find(&found["traces"], "traceID", SMALL);
        let huge = find(&found["traces"], "traceID", HUGE);
        assert_eq!(huge["serviceStats"]["shop"]["spanCount"], huge_spans());
    }
    let graph = client.get_json(&format!("/select/logsql/calls?query=*&{range}"));
    assert!(graph["calls"].is_array());
    client.get_json(&format!("/select/logsql/findings?query=*&{range}"));

    let found = client.get_json("/select/jaeger/api/traces?service=shop&limit=20");
    assert!(
        find(&found["data"], "traceID", HUGE)["warnings"]
            .to_string()
            .contains(&warning())
    );
    assert!(!find(&found["data"], "traceID", SMALL).to_string().contains(&warning()));
    assert!(client.is_partial("/select/zipkin/api/v2/traces?serviceName=shop"));
}

fn check_lookups(client: &Client) {
    for (path, has_header) in [
        ("jaeger/api/traces/", false),
        ("jaeger/api/v3/traces/", false),
        ("tempo/api/v2/traces/", true),
        ("zipkin/api/v2/trace/", true),
        ("ui/outline?explain=1&trace_id=", true),
    ] {
        let huge = format!("/select/{path}{HUGE}");
        assert!(client.get_json(&huge).to_string().contains(&warning()), "{path}");
        assert_eq!(client.is_partial(&huge), has_header, "{path}");
        let small = client.try_get_complete(&format!("/select/{path}{SMALL}")).unwrap();
        assert!(!small.contains(&warning()), "{path}");
    }
    let tempo = client.get_json(&format!("/select/tempo/api/v2/traces/{HUGE}"));
    assert_eq!(tempo["status"], "PARTIAL");
    let strict = format!("/select/jaeger/api/traces/{HUGE}?allow_partial_response=0");
    assert_eq!(client.get(&strict).0, 422);

    let explain = json!({
        "jsonrpc": "2.0",
        "id": 1,
        "method": "tools/call",
        "params": {"name": "explain_trace", "arguments": {"trace_id": HUGE.to_string()}},
    });
    let (_, report) = client.post("/select/mcp", "application/json", explain.to_string().as_bytes());
    assert!(
        report.contains("PARTIAL RESULT") && report.contains(&warning()),
        "{report}"
    );

    let rows = client.try_get_complete(&format!("/select/logsql/query?query=trace_id:={HUGE}|fields+span_id"));
    assert_eq!(rows.unwrap().lines().count() as u64, huge_spans());
}

/// Clients request raw traces to copy them, so they get the whole trace or an error.
fn check_raw_lookups(client: &Client) {
    for (path, parameter) in [("traces", "raw"), ("v3/traces", "rawTraces")] {
        let status = |id: TraceId| {
            client
                .get(&format!("/select/jaeger/api/{path}/{id}?{parameter}=true"))
                .0
        };
        assert_eq!((status(HUGE), status(SMALL)), (422, 200), "{path}");
    }
    assert_eq!(client.get("/select/jaeger/api/traces?service=shop&raw=true").0, 422);
}

#[test]
fn a_huge_trace_harms_only_itself_in_vtsingle() {
    let server = flags()
        .into_iter()
        .fold(ServerOptions::default(), ServerOptions::flag)
        .start();
    let range = send_traces(&server);
    check_lists(&server, &range);
    check_lookups(&server);
    check_raw_lookups(&server);
}

#[test]
fn a_huge_trace_harms_only_itself_in_a_cluster() {
    let _turn = acquire_cluster_permit();
    let mut layout = ClusterLayout::default();
    layout.select_flags.extend(flags());
    let cluster = layout.start();
    let range = send_traces(&cluster.insert[0]);
    for node in &cluster.storage {
        assert_eq!(node.admin_request("/internal/force_flush", "text/plain", b"").0, 200);
    }
    check_lists(&cluster.select[0], &range);
    check_lookups(&cluster.select[0]);
    check_raw_lookups(&cluster.select[0]);
}
