//! Traces cross between a `vtsingle` and a rebalancing cluster, and between the nodes of that cluster. Every API must
//! respond like one `vtsingle` that has all spans.

use super::{SECOND, member_config, response_header, send, start_federation};
use crate::node_join::fast_rebalancing_layout;
use common_base::config::Period;
use common_model::ids::TraceId;
use common_model::otlp::decode;
use common_model::span::Span;
use common_model::time::UnixNanos;
use prost::Message as _;
use serde_json::{Value, json};
use std::time::Duration;
use tests::cluster::{Cluster, acquire_cluster_permit};
use tests::process::Server;
use tests::vtgen::{Schedule, Traffic, TrafficOptions};
use url::form_urlencoded::byte_serialize;

/// Paths that end with a parameter, each with values for it.
const QUERIES: &[(&str, &[&str])] = &[
    (
        "tempo/api/search?limit=20&q",
        &[
            r#"{resource.service.name="cart" && duration>10ms}"#,
            r#"{resource.service.name="gateway"} >> {resource.service.name="price"}"#,
            "{kind=client} !> {kind=server}",
            "{kind=server} | count() > 3",
        ],
    ),
    (
        "tempo/api/metrics/query_range?step=10s&q",
        &[
            "{} | count_over_time() by (resource.service.name)",
            "{} | count_over_time() by (rootName)",
            r#"{resource.service.name="checkout"} >> {kind=client} | max_over_time(duration) by (name)"#,
        ],
    ),
    (
        "prometheus/api/v1/query_range?step=10s&query",
        &[
            "sum by (service) (increase(traces_spanmetrics_calls_total[10s]))",
            "sum by (client, server, connection_type) (increase(traces_service_graph_request_total[10s]))",
        ],
    ),
    (
        "logsql/query?query",
        &[
            "* | sort by (duration desc, span_id) limit 20 | fields span_id, duration",
            "* | stats count_uniq(trace_id) traces",
            "* | stats by (name) count() spans, count_uniq(trace_id) traces, sum(duration) time",
        ],
    ),
];

/// Returns the minute of traffic before `end`, which is in seconds.
fn traffic(end: u64) -> Vec<Span> {
    let options = TrafficOptions {
        batch: 500,
        flush_delay: Period::from_secs(5),
        attribute_keys: 0,
        seed: Some(1),
    };
    let schedule = Schedule::History {
        spans: 3_000,
        length: Duration::from_secs(60),
        end: end * SECOND,
    };
    Traffic::new(&options, schedule)
        .flat_map(|export| decode::spans(&export.request.encode_to_vec()).unwrap())
        .collect()
}

fn is_in_single(span: &Span) -> bool {
    match span.trace_id.0[15] % 3 {
        0 => true,
        1 => false,
        _ => span.service_name() == "gateway",
    }
}

/// Stores half of the spans of each trace before a node joins, and half afterward. Transfers stay paused.
fn start_cluster_with_split_slots(spans: Vec<Span>) -> Cluster {
    let (before, after): (Vec<Span>, Vec<Span>) = spans.into_iter().partition(|span| span.span_id.0[7] < 128);
    // With more replicas, one of them would still have the whole slot.
    let mut layout = fast_rebalancing_layout().replication_factor(1);
    layout.storage = 1;
    let mut cluster = layout.clone().start();
    send(&cluster.insert[0], &before);
    cluster.admin_request("/cluster/transfers/pause", &json!({}));
    cluster.join(&layout);
    cluster.wait("only the new placement accepts writes", || {
        let transfers = cluster.status("/cluster/transfers");
        transfers["slots_left"].as_u64() > Some(0) && transfers["sealed"].as_u64() >= Some(1)
    });
    send(&cluster.insert[0], &after);
    assert!(cluster.span_counts()[1] > 0, "no slot is split");
    cluster
}

fn paths(start: u64, end: u64, trace: TraceId) -> Vec<String> {
    let lookback = format!("endTs={end}000&lookback={}000", end - start);
    let mut paths = vec![
        format!("/select/jaeger/api/traces/{trace}"),
        format!("/select/tempo/api/v2/traces/{trace}"),
        format!("/select/zipkin/api/v2/trace/{trace}"),
        "/select/jaeger/api/services".to_owned(),
        format!("/select/jaeger/api/traces?service=checkout&limit=5&start={start}000000&end={end}000000"),
        format!("/select/zipkin/api/v2/traces?serviceName=checkout&{lookback}"),
        format!("/select/jaeger/api/dependencies?{lookback}"),
    ];
    for (path, queries) in QUERIES {
        for query in *queries {
            let query: String = byte_serialize(query.as_bytes()).collect();
            paths.push(format!("/select/{path}={query}&start={start}&end={end}"));
        }
    }
    paths
}

/// Returns the JSON values of a complete response: a single value, or one per line.
fn get(server: &Server, path: &str) -> Value {
    let body = server.try_get_complete(path).expect("a response");
    let values = serde_json::Deserializer::from_str(&body).into_iter::<Value>();
    let mut values = Value::Array(values.map(Result::unwrap).collect());
    normalize(&mut values);
    values
}

/// Removes what may differ: scan statistics, the choice of exemplars, and the order of attributes and series.
fn normalize(value: &mut Value) {
    match value {
        Value::Object(fields) => {
            fields.remove("metrics");
            fields.remove("exemplars");
            fields.values_mut().for_each(normalize);
        }
        Value::Array(items) => {
            items.iter_mut().for_each(normalize);
            if items.iter().all(Value::is_object) {
                items.sort_by_cached_key(Value::to_string);
            }
        }
        _ => {}
    }
}

#[test]
fn a_single_node_and_a_rebalancing_cluster_respond_like_one_store() {
    let _permit = acquire_cluster_permit();
    let end = UnixNanos::now().0 / SECOND - 600;
    let spans = traffic(end);
    let reference = Server::new();
    send(&reference, &spans);

    let (in_single, in_cluster): (Vec<Span>, Vec<Span>) = spans.into_iter().partition(is_in_single);
    let mut traces = in_single.iter().map(|span| span.trace_id);
    let crossing = traces.find(|trace| in_cluster.iter().any(|span| span.trace_id == *trace));
    // The time range cuts through traces at both ends.
    let paths = paths(end - 50, end - 10, crossing.expect("a crossing trace"));

    let single = Server::new();
    send(&single, &in_single);
    let cluster = start_cluster_with_split_slots(in_cluster);
    let directory = tempfile::tempdir().unwrap();
    let members = [
        member_config("eu", &[&single]),
        member_config("us", &[&cluster.select[0]]),
    ];
    let select = start_federation(&directory.path().join("federation.toml"), &members);

    let compare = |phase: &str| {
        for path in &paths {
            let expected = get(&reference, path);
            let is_empty = expected == json!([]) || expected[0]["traces"] == json!([]);
            assert!(!is_empty, "{path} must find something");
            assert_eq!(get(&select, path), expected, "{phase}: {path}");
            let warning = |server: &Server| response_header(server, path, "x-query-warning");
            assert_eq!(warning(&select), warning(&reference), "{phase}: {path}");
        }
    };
    compare("split slots");
    for node in cluster.storage.iter().chain([&single]) {
        assert_eq!(node.admin_request("/internal/force_flush", "text/plain", b"").0, 200);
    }
    compare("flushed");
    cluster.admin_request("/cluster/transfers/resume", &json!({}));
    compare("transferring");
    cluster.wait_until_rebalanced();
    compare("rebalanced");
}
