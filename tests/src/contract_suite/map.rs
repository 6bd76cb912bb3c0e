//! What the map of services is told: failures, addresses and waits.

use super::bench::Bench;
use super::spans::{SECOND, attr, noon, service, span, span_id};
use common::ids::TenantId;
use common::span::{Link, Span, SpanKind, StatusCode};
use common::time::UnixNanos;
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// A span of one second. Number 1 is the root.
fn of(name: &str, kind: SpanKind, trace: u128, [number, parent]: [u64; 2]) -> Span {
    Span {
        kind,
        resource: service(name),
        parent_span_id: (parent > 0).then(|| span_id(parent)),
        end: UnixNanos(noon() + SECOND),
        ..span(trace, number, noon())
    }
}

fn failed(span: Span) -> Span {
    Span {
        status_code: StatusCode::ERROR,
        ..span
    }
}

/// A client of `shop`.
fn client(address: &str, trace: u128, ids: [u64; 2]) -> Span {
    Span {
        attributes: vec![attr("server.address", address)],
        ..of("shop", SpanKind::CLIENT, trace, ids)
    }
}

/// Stores the spans, in two requests, and gives the edges by `client>server`.
async fn map(bench: &Bench, spans: &[Span]) -> BTreeMap<String, Value> {
    for half in spans.chunks(spans.len() / 2 + 1) {
        bench.write_as(TenantId::default(), half).await;
    }
    let end = noon() / SECOND + 60;
    let path = format!("/select/logsql/calls?query=*&start={}&end={end}", end - 3600);
    let answer = bench.get(&path).await;
    let named = |edge: &Value| {
        (
            format!("{}>{}", edge["client"], edge["server"]).replace('"', ""),
            edge.clone(),
        )
    };
    answer["calls"].as_array().unwrap().iter().map(named).collect()
}

/// Calls and failures of an edge.
fn numbers(edge: &Value) -> [u64; 2] {
    ["calls", "failed"].map(|name| edge[name].as_u64().unwrap())
}

/// A request that fails is no failure of all that it has called.
pub async fn failures_are_those_of_the_call(bench: &Bench) {
    let spans = [
        failed(of("shop", SpanKind::SERVER, 1, [1, 0])),
        of("cart", SpanKind::SERVER, 1, [2, 1]),
        failed(of("bank", SpanKind::SERVER, 1, [3, 1])),
        failed(of("shop", SpanKind::CLIENT, 1, [4, 1])),
        of("late", SpanKind::SERVER, 1, [5, 4]),
    ];
    let map = map(bench, &spans).await;
    let found = ["shop>cart", "shop>bank", "shop>late"].map(|edge| numbers(&map[edge]));
    assert_eq!(found, [[1, 0], [1, 1], [1, 1]]);
}

pub async fn addresses_name_what_records_no_spans(bench: &Bench) {
    let mut database = client("search", 1, [20, 1]);
    database.attributes.push(attr("db.system", "elasticsearch"));
    let mut spans = vec![
        of("shop", SpanKind::SERVER, 1, [1, 0]),
        // One call with two attempts.
        client("fraud", 1, [2, 1]),
        failed(client("fraud", 1, [3, 2])),
        client("fraud", 1, [4, 2]),
        // A service that answers one of two calls.
        client("cart.svc", 1, [5, 1]),
        of("cart", SpanKind::SERVER, 1, [6, 5]),
        failed(client("cart.svc", 1, [7, 1])),
        // Two services behind one address.
        client("proxy", 1, [8, 1]),
        of("mail", SpanKind::SERVER, 1, [9, 8]),
        client("proxy", 1, [10, 1]),
        of("stock", SpanKind::SERVER, 1, [11, 10]),
        failed(client("proxy", 1, [12, 1])),
        database,
        client("search", 1, [21, 20]),
    ];
    spans.extend((100..160).map(|number| Span {
        resource: service("crawler"),
        ..client(&format!("site-{number}"), 2, [number, 0])
    }));
    let (of_shop, others): (BTreeMap<_, _>, BTreeMap<_, _>) =
        (map(bench, &spans).await.into_iter()).partition(|(ends, _)| ends.starts_with("shop>"));
    let found: Vec<_> = of_shop.iter().map(|(ends, edge)| (&ends[5..], numbers(edge))).collect();
    let expected = [
        ("cart", [2, 1]),
        ("fraud", [2, 1]),
        ("mail", [1, 0]),
        ("proxy", [1, 1]),
        ("search", [1, 0]),
        ("stock", [1, 0]),
    ];
    assert_eq!(found, expected);
    assert_eq!(of_shop["shop>search"]["connection"], "database");
    assert_eq!(
        of_shop["shop>cart"]["unanswered"],
        json!({"calls": 1, "address": "cart.svc"})
    );
    // 50 addresses, the others, and the user of the shop.
    assert_eq!((others.len(), numbers(&others["crawler>*"])), (52, [10, 0]));

    let series = "count(increase(traces_service_graph_request_total{virtual_node='server'}[1h]))";
    let series: String = url::form_urlencoded::byte_serialize(series.as_bytes()).collect();
    let path = format!(
        "/select/prometheus/api/v1/query?time={}&query={series}",
        noon() / SECOND + 60
    );
    assert_eq!(
        bench.get(&path).await["data"]["result"],
        json!([]),
        "addresses are no series"
    );
}

/// From the end of the producer to the start of the consumer, be that its child or linked to it.
pub async fn messages_wait(bench: &Bench) {
    let after = |seconds: u64, span: Span| Span {
        start: UnixNanos(noon() + seconds * SECOND),
        end: UnixNanos(noon() + (seconds + 1) * SECOND),
        ..span
    };
    let producer = of("shop", SpanKind::PRODUCER, 1, [2, 1]);
    let mut linked = after(31, of("linked", SpanKind::CONSUMER, 2, [1, 0]));
    linked.links.push(Link {
        trace_id: producer.trace_id,
        span_id: producer.span_id,
        ..Link::default()
    });
    let spans = [
        of("shop", SpanKind::SERVER, 1, [1, 0]),
        producer,
        after(5, of("direct", SpanKind::SERVER, 1, [3, 1])),
        after(21, of("child", SpanKind::CONSUMER, 1, [4, 2])),
        of("eager", SpanKind::CONSUMER, 1, [5, 2]),
        linked,
    ];
    let map = map(bench, &spans).await;
    let waits = ["shop>child", "shop>linked", "shop>eager", "shop>direct"].map(|edge| map[edge]["wait_p95"].as_f64());
    assert_eq!(waits, [Some(20e9), Some(30e9), Some(0.0), None]);
}
