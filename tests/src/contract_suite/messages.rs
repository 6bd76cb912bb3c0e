//! How each API reports messages whose consumers link to their producers.

use super::harness::StoreHarness;
use super::spans::{SECOND, attr, noon, service, span, span_id};
use common_model::ids::TenantId;
use common_model::span::{Span, SpanKind, SpanLink, StatusCode};
use common_model::time::{NANOS_PER_DAY, UnixNanos};
use serde_json::Value;
use std::collections::BTreeMap;

/// Call counts, keyed by `client>server`.
type CallCounts = BTreeMap<String, u64>;

fn service_span(name: &str, kind: SpanKind, trace: u128, number: u64) -> Span {
    Span {
        kind,
        resource: service(name),
        ..span(trace, number, noon())
    }
}

fn producer(name: &str, trace: u128, number: u64) -> Span {
    service_span(name, SpanKind::PRODUCER, trace, number)
}

fn consumer(name: &str, trace: u128, number: u64, messages: &[&Span]) -> Span {
    let link = |message: &&Span| SpanLink {
        trace_id: message.trace_id,
        span_id: message.span_id,
        ..SpanLink::default()
    };
    Span {
        links: messages.iter().map(link).collect(),
        ..service_span(name, SpanKind::CONSUMER, trace, number)
    }
}

fn with_parent(parent: u64, span: Span) -> Span {
    Span {
        parent_span_id: Some(span_id(parent)),
        ..span
    }
}

fn client(operation: &str, span: Span) -> Span {
    Span {
        kind: SpanKind::CLIENT,
        attributes: vec![attr("messaging.operation.type", operation)],
        ..span
    }
}

/// Returns producer spans and consumer spans. Each consumer service is named after its behavior.
fn spans() -> [Vec<Span>; 2] {
    let mut many: Vec<Span> = (100..300)
        .map(|number| producer("shop", number.into(), number))
        .collect();
    let first = producer("shop", 1, 1);
    let second = producer("shop", 1, 2);
    let old = Span {
        status_code: StatusCode::ERROR,
        attributes: vec![attr("topic", "old")],
        kind: SpanKind::PRODUCER,
        resource: service("bank"),
        ..span(2, 3, noon() - NANOS_PER_DAY)
    };
    let busy = service_span("pushed", SpanKind::INTERNAL, 3, 4);
    let batch: Vec<&Span> = many.iter().chain([&old, &old]).collect();
    let consumers = vec![
        consumer("single", 10, 10, &[&first]),
        consumer("again", 11, 11, &[&first]),
        consumer("again", 12, 12, &[&first]),
        consumer("batch", 13, 13, &batch),
        consumer("lost", 14, 14, &[&producer("shop", 4, 5), &producer("shop", 1, 6)]),
        consumer("unlinked", 15, 15, &[]),
        with_parent(1, consumer("child", 1, 16, &[&first])),
        with_parent(1, consumer("child-of-one", 1, 17, &[&first, &second, &old])),
        with_parent(1, consumer("grandchild", 1, 18, &[])),
        with_parent(18, consumer("grandchild", 1, 19, &[&first])),
        consumer("polls", 16, 20, &[]),
        with_parent(20, consumer("polls", 16, 21, &[&first])),
        client("receive", consumer("twice", 17, 22, &[&first])),
        Span {
            start: UnixNanos(noon() + SECOND),
            ..with_parent(22, consumer("twice", 17, 23, &[&first]))
        },
        client("receive", consumer("pulls", 18, 24, &[&first])),
        client("settle", consumer("settles", 19, 25, &[&first])),
        with_parent(2, consumer("pushed", 1, 26, &[&busy])),
    ];
    many.extend([first, second, old, busy]);
    [many, consumers]
}

const CALLS_BETWEEN_SERVICES: [(&str, u64); 12] = [
    ("shop>single", 1),
    ("shop>again", 2),
    ("shop>batch", 200),
    ("bank>batch", 1),
    ("shop>child", 1),
    ("shop>child-of-one", 2),
    ("bank>child-of-one", 1),
    ("shop>grandchild", 1),
    ("shop>polls", 1),
    ("shop>twice", 1),
    ("shop>pulls", 1),
    ("shop>pushed", 1),
];

fn calls<const N: usize>(calls: [(&str, u64); N]) -> CallCounts {
    calls.map(|(edge, calls)| (edge.to_owned(), calls)).into()
}

/// Extracts call counts from the response for `path`. `pointers` has the JSON pointers to the list and, within each
/// item, to the client, the server and the count.
async fn query_calls(harness: &StoreHarness, path: &str, pointers: [&str; 4]) -> CallCounts {
    let response = harness.get(path).await;
    let items = response.pointer(pointers[0]).and_then(Value::as_array);
    let call = |item: &Value| {
        let text = |pointer: &str| item.pointer(pointer).unwrap().to_string().replace('"', "");
        (
            format!("{}>{}", text(pointers[1]), text(pointers[2])),
            text(pointers[3]).parse().unwrap(),
        )
    };
    items
        .unwrap_or_else(|| panic!("{path}: {response}"))
        .iter()
        .map(call)
        .collect()
}

pub async fn all_apis_derive_message_calls_from_links(harness: &StoreHarness) {
    for spans in spans() {
        // Write in halves, so that some traces are split across batches.
        for half in spans.chunks(spans.len() / 2 + 3) {
            harness.write_as(TenantId::default(), half).await;
        }
    }
    let end = noon() / SECOND + 60;
    let mut all = calls(CALLS_BETWEEN_SERVICES);

    let dependencies = format!("dependencies?endTs={end}000&lookback=3600000");
    let jaeger_pointers = |list| [list, "/parent", "/child", "/callCount"];
    let v3 = "v3/dependencies?start_time=2000-01-01T00:00:00Z&end_time=2200-01-01T00:00:00Z";
    for (path, list) in [
        (format!("/select/jaeger/api/{dependencies}"), "/data"),
        (format!("/select/jaeger/api/{v3}"), "/dependencies"),
        (format!("/select/zipkin/api/v2/{dependencies}"), ""),
    ] {
        assert_eq!(query_calls(harness, &path, jaeger_pointers(list)).await, all, "{path}");
    }

    // A message that is received by noon but processed later counts at the later time.
    let until_noon = format!("/select/jaeger/api/dependencies?endTs={}000", noon() / SECOND);
    let mut so_far = all.clone();
    so_far.remove("shop>twice");
    assert_eq!(
        query_calls(harness, &until_noon, jaeger_pointers("/data")).await,
        so_far
    );

    all.insert("user>unlinked".to_owned(), 1);
    let map = format!("/select/logsql/calls?query=*&start={}&end={end}", end - 3600);
    assert_eq!(
        query_calls(harness, &map, ["/calls", "/client", "/server", "/calls"]).await,
        all
    );
    let promql = async |selector: &str| {
        let query = format!("sum by (client, server) (increase(traces_service_graph_request_{selector}[1h])) > 0");
        let query: String = url::form_urlencoded::byte_serialize(query.as_bytes()).collect();
        let path = format!("/select/prometheus/api/v1/query?time={end}&query={query}");
        query_calls(
            harness,
            &path,
            ["/data/result", "/metric/client", "/metric/server", "/value/1"],
        )
        .await
    };
    assert_eq!(promql("total").await, all);
    let by_queues = r#"server_seconds_bucket{le="0.1", connection_type="messaging_system"}"#;
    assert_eq!(promql(by_queues).await, calls(CALLS_BETWEEN_SERVICES));
    let old_topic_calls = calls([("bank>batch", 1), ("bank>child-of-one", 1)]);
    assert_eq!(promql("failed_total").await, old_topic_calls);
    assert_eq!(promql(r#"total{client_topic="old"}"#).await, old_topic_calls);
}
