//! Messages whose consumers link to their producers, as each API tells them.

use super::bench::Bench;
use super::spans::{SECOND, attr, noon, service, span, span_id};
use common::ids::TenantId;
use common::span::{Link, Span, SpanKind, StatusCode};
use common::time::{NANOS_PER_DAY, UnixNanos};
use serde_json::Value;
use std::collections::BTreeMap;

/// Numbers of calls by `client>server`.
type Calls = BTreeMap<String, u64>;

fn of(name: &str, kind: SpanKind, trace: u128, number: u64) -> Span {
    Span {
        kind,
        resource: service(name),
        ..span(trace, number, noon())
    }
}

fn producer(name: &str, trace: u128, number: u64) -> Span {
    of(name, SpanKind::PRODUCER, trace, number)
}

fn consumer(name: &str, trace: u128, number: u64, messages: &[&Span]) -> Span {
    let link = |message: &&Span| Link {
        trace_id: message.trace_id,
        span_id: message.span_id,
        ..Link::default()
    };
    Span {
        links: messages.iter().map(link).collect(),
        ..of(name, SpanKind::CONSUMER, trace, number)
    }
}

fn below(parent: u64, span: Span) -> Span {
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

/// Producers, and consumers that are named after what they do.
fn spans() -> [Vec<Span>; 2] {
    let mut many: Vec<Span> = (100..300)
        .map(|number| producer("shop", number.into(), number))
        .collect();
    let (first, second) = (producer("shop", 1, 1), producer("shop", 1, 2));
    let old = Span {
        status_code: StatusCode::ERROR,
        attributes: vec![attr("topic", "old")],
        kind: SpanKind::PRODUCER,
        resource: service("bank"),
        ..span(2, 3, noon() - NANOS_PER_DAY)
    };
    let busy = of("pushed", SpanKind::INTERNAL, 3, 4);
    let batch: Vec<&Span> = many.iter().chain([&old, &old]).collect();
    let consumers = vec![
        consumer("single", 10, 10, &[&first]),
        consumer("again", 11, 11, &[&first]),
        consumer("again", 12, 12, &[&first]),
        consumer("batch", 13, 13, &batch),
        consumer("lost", 14, 14, &[&producer("shop", 4, 5), &producer("shop", 1, 6)]),
        consumer("unlinked", 15, 15, &[]),
        below(1, consumer("child", 1, 16, &[&first])),
        below(1, consumer("child-of-one", 1, 17, &[&first, &second, &old])),
        below(1, consumer("grandchild", 1, 18, &[])),
        below(18, consumer("grandchild", 1, 19, &[&first])),
        consumer("polls", 16, 20, &[]),
        below(20, consumer("polls", 16, 21, &[&first])),
        client("receive", consumer("twice", 17, 22, &[&first])),
        Span {
            start: UnixNanos(noon() + SECOND),
            ..below(22, consumer("twice", 17, 23, &[&first]))
        },
        client("receive", consumer("pulls", 18, 24, &[&first])),
        client("settle", consumer("settles", 19, 25, &[&first])),
        below(2, consumer("pushed", 1, 26, &[&busy])),
    ];
    many.extend([first, second, old, busy]);
    [many, consumers]
}

const BETWEEN_SERVICES: [(&str, u64); 12] = [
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

fn calls<const N: usize>(calls: [(&str, u64); N]) -> Calls {
    calls.map(|(edge, calls)| (edge.to_owned(), calls)).into()
}

/// The calls in the list of an answer. `at` has the places of that list, and in its items of client, server and number.
async fn ask(bench: &Bench, path: &str, at: [&str; 4]) -> Calls {
    let answer = bench.get(path).await;
    let items = answer.pointer(at[0]).and_then(Value::as_array);
    let call = |item: &Value| {
        let text = |at: &str| item.pointer(at).unwrap().to_string().replace('"', "");
        (format!("{}>{}", text(at[1]), text(at[2])), text(at[3]).parse().unwrap())
    };
    items
        .unwrap_or_else(|| panic!("{path}: {answer}"))
        .iter()
        .map(call)
        .collect()
}

pub async fn all_apis_know_messages_by_links(bench: &Bench) {
    for spans in spans() {
        // In halves, so that some traces lie in several places.
        for half in spans.chunks(spans.len() / 2 + 3) {
            bench.write_as(TenantId::default(), half).await;
        }
    }
    let end = noon() / SECOND + 60;
    let mut all = calls(BETWEEN_SERVICES);

    let dependencies = format!("dependencies?endTs={end}000&lookback=3600000");
    let of_jaeger = |list| [list, "/parent", "/child", "/callCount"];
    let v3 = "v3/dependencies?start_time=2000-01-01T00:00:00Z&end_time=2200-01-01T00:00:00Z";
    for (path, list) in [
        (format!("/select/jaeger/api/{dependencies}"), "/data"),
        (format!("/select/jaeger/api/{v3}"), "/dependencies"),
        (format!("/select/zipkin/api/v2/{dependencies}"), ""),
    ] {
        assert_eq!(ask(bench, &path, of_jaeger(list)).await, all, "{path}");
    }

    // What was received by then, and processed later, counts later.
    let until_noon = format!("/select/jaeger/api/dependencies?endTs={}000", noon() / SECOND);
    let mut so_far = all.clone();
    so_far.remove("shop>twice");
    assert_eq!(ask(bench, &until_noon, of_jaeger("/data")).await, so_far);

    all.insert("user>unlinked".to_owned(), 1);
    let map = format!("/select/logsql/calls?query=*&start={}&end={end}", end - 3600);
    assert_eq!(ask(bench, &map, ["/calls", "/client", "/server", "/calls"]).await, all);
    let promql = async |selector: &str| {
        let query = format!("sum by (client, server) (increase(traces_service_graph_request_{selector}[1h])) > 0");
        let query: String = url::form_urlencoded::byte_serialize(query.as_bytes()).collect();
        let path = format!("/select/prometheus/api/v1/query?time={end}&query={query}");
        ask(
            bench,
            &path,
            ["/data/result", "/metric/client", "/metric/server", "/value/1"],
        )
        .await
    };
    assert_eq!(promql("total").await, all);
    let by_queues = r#"server_seconds_bucket{le="0.1", connection_type="messaging_system"}"#;
    assert_eq!(promql(by_queues).await, calls(BETWEEN_SERVICES));
    let of_old = calls([("bank>batch", 1), ("bank>child-of-one", 1)]);
    assert_eq!(promql("failed_total").await, of_old);
    assert_eq!(promql(r#"total{client_topic="old"}"#).await, of_old);
}
