//! The data behind the service map: failures, peer addresses and message wait times.

use super::harness::StoreHarness;
use super::spans::{SECOND, attr, noon, resource, service, span, span_id};
use common_model::ids::TenantId;
use common_model::span::{SERVICE_NAME, Span, SpanKind, SpanLink, StatusCode};
use common_model::time::UnixNanos;
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// Creates a span that lasts one second. Span number 1 is the root.
fn service_span(name: &str, kind: SpanKind, trace: u128, [number, parent]: [u64; 2]) -> Span {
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

/// Creates a client span of the service `shop`.
fn client(address: &str, trace: u128, ids: [u64; 2]) -> Span {
    Span {
        attributes: vec![attr("server.address", address)],
        ..service_span("shop", SpanKind::CLIENT, trace, ids)
    }
}

/// Stores the spans in two requests and returns the edges, keyed by `client>server`.
async fn write_and_query_edges(harness: &StoreHarness, spans: &[Span]) -> BTreeMap<String, Value> {
    for half in spans.chunks(spans.len() / 2 + 1) {
        harness.write_as(TenantId::default(), half).await;
    }
    query_edges(harness, "*").await
}

fn encode(text: &str) -> String {
    url::form_urlencoded::byte_serialize(text.as_bytes()).collect()
}

/// Returns the number of calls of each series of the service graph that has these labels, keyed by `client>server`.
async fn metric_edges(harness: &StoreHarness, labels: &str) -> BTreeMap<String, u64> {
    let query = format!("sum by (client, server) (increase(traces_service_graph_request_total{{{labels}}}[1h]))");
    let time = noon() / SECOND + 60;
    let response = harness
        .get(&format!(
            "/select/prometheus/api/v1/query?time={time}&query={}",
            encode(&query)
        ))
        .await;
    let with_key = |series: &Value| {
        let key = format!("{}>{}", series["metric"]["client"], series["metric"]["server"]);
        (
            key.replace('"', ""),
            series["value"][1].as_str().unwrap().parse().unwrap(),
        )
    };
    response["data"]["result"]
        .as_array()
        .unwrap()
        .iter()
        .map(with_key)
        .collect()
}

async fn query_edges(harness: &StoreHarness, filter: &str) -> BTreeMap<String, Value> {
    let end = noon() / SECOND + 60;
    let path = format!(
        "/select/logsql/calls?query={}&start={}&end={end}",
        encode(filter),
        end - 3600
    );
    let response = harness.get(&path).await;
    let with_key = |edge: &Value| {
        (
            format!("{}>{}", edge["client"], edge["server"]).replace('"', ""),
            edge.clone(),
        )
    };
    response["calls"].as_array().unwrap().iter().map(with_key).collect()
}

/// Returns the numbers of calls and failures of an edge.
fn call_counts(edge: &Value) -> [u64; 2] {
    ["calls", "failed"].map(|name| edge[name].as_u64().unwrap())
}

/// A failed request does not count as a failure of every call that it made.
pub async fn failures_are_counted_per_call(harness: &StoreHarness) {
    let failed_with = |status: &str, number: u64| Span {
        attributes: vec![attr("http.status_code", status)],
        ..failed(service_span("shop", SpanKind::CLIENT, 1, [number, 1]))
    };
    let spans = [
        failed(service_span("shop", SpanKind::SERVER, 1, [1, 0])),
        service_span("cart", SpanKind::SERVER, 1, [2, 1]),
        failed(service_span("bank", SpanKind::SERVER, 1, [3, 1])),
        failed(service_span("shop", SpanKind::CLIENT, 1, [4, 1])),
        service_span("late", SpanKind::SERVER, 1, [5, 4]),
        failed_with("404", 6),
        service_span("items", SpanKind::SERVER, 1, [7, 6]),
        failed_with("404", 8),
        failed(service_span("items", SpanKind::SERVER, 1, [9, 8])),
        failed_with("502", 10),
        service_span("items", SpanKind::SERVER, 1, [11, 10]),
    ];
    let map = write_and_query_edges(harness, &spans).await;
    let found = ["shop>cart", "shop>bank", "shop>late"].map(|edge| call_counts(&map[edge]));
    assert_eq!(found, [[1, 0], [1, 1], [1, 1]]);
    // Only a 4xx response that the server did not count as a failure is the client's error.
    assert_eq!(call_counts(&map["shop>items"]), [3, 3]);
    assert_eq!(map["shop>items"]["client_errors"], 1);
}

pub async fn uninstrumented_peers_are_named_by_address(harness: &StoreHarness) {
    let mut database = client("search", 1, [20, 1]);
    database.attributes.push(attr("db.system", "elasticsearch"));
    let old_client = |pairs: &[(&str, &str)], number: u64| Span {
        attributes: pairs.iter().map(|&(key, text)| attr(key, text)).collect(),
        ..service_span("shop", SpanKind::CLIENT, 1, [number, 1])
    };
    let mut spans = vec![
        service_span("shop", SpanKind::SERVER, 1, [1, 0]),
        // One call with two attempts.
        client("fraud", 1, [2, 1]),
        failed(client("fraud", 1, [3, 2])),
        client("fraud", 1, [4, 2]),
        // A service that responds to one of two calls.
        client("cart.svc", 1, [5, 1]),
        service_span("cart", SpanKind::SERVER, 1, [6, 5]),
        failed(client("cart.svc", 1, [7, 1])),
        // Two services behind one address.
        client("proxy", 1, [8, 1]),
        service_span("mail", SpanKind::SERVER, 1, [9, 8]),
        client("proxy", 1, [10, 1]),
        service_span("stock", SpanKind::SERVER, 1, [11, 10]),
        failed(client("proxy", 1, [12, 1])),
        database,
        client("search", 1, [21, 20]),
        old_client(&[("http.url", "https://pay.example/charge")], 22),
        old_client(&[("db.name", "orders"), ("net.peer.name", "postgres")], 23),
        // An address that has the name of a service, which responds at another address.
        failed(old_client(&[("http.url", "http://stock:8001/items")], 24)),
    ];
    spans.extend((100..160).map(|number| Span {
        resource: service("crawler"),
        ..client(&format!("site-{number}"), 2, [number, 0])
    }));
    let (shop_edges, others): (BTreeMap<_, _>, BTreeMap<_, _>) =
        (write_and_query_edges(harness, &spans).await.into_iter()).partition(|(key, _)| key.starts_with("shop>"));
    let found: Vec<_> = shop_edges
        .iter()
        .map(|(key, edge)| (&key[5..], call_counts(edge)))
        .collect();
    let expected = [
        ("cart", [2, 1]),
        ("fraud", [2, 1]),
        ("mail", [1, 0]),
        ("pay.example", [1, 0]),
        ("postgres", [1, 0]),
        ("proxy", [1, 1]),
        ("search", [1, 0]),
        ("stock", [2, 1]),
    ];
    assert_eq!(found, expected);
    assert_eq!(shop_edges["shop>search"]["connection"], "database");
    assert_eq!(
        shop_edges["shop>cart"]["unanswered"],
        json!({"calls": 1, "address": "cart.svc"})
    );
    // 50 addresses, one edge for all remaining addresses, and the edge from the user to the shop.
    assert_eq!((others.len(), call_counts(&others["crawler>*"])), (52, [10, 0]));

    let series = "count(increase(traces_service_graph_request_total{virtual_node='server'}[1h]))";
    let series = encode(series);
    let path = format!(
        "/select/prometheus/api/v1/query?time={}&query={series}",
        noon() / SECOND + 60
    );
    assert_eq!(
        harness.get(&path).await["data"]["result"],
        json!([]),
        "addresses must not create series"
    );
}

pub async fn calls_belong_to_the_environment_of_their_caller(harness: &StoreHarness) {
    const KEY: &str = "deployment.environment.name";
    let span_in = |name: &str, environment: &[(&str, &str)], kind, trace, ids| {
        let pairs = [(SERVICE_NAME, name)].into_iter().chain(environment.iter().copied());
        Span {
            resource: resource(pairs.map(|(key, text)| attr(key, text)).collect()),
            ..service_span(name, kind, trace, ids)
        }
    };
    let [us, eu] = [[(KEY, "us")], [(KEY, "eu")]];
    let producer = span_in("portal", &us, SpanKind::PRODUCER, 1, [6, 1]);
    let mut consumer = span_in("mail", &eu, SpanKind::CONSUMER, 2, [1, 0]);
    consumer.links.push(SpanLink {
        trace_id: producer.trace_id,
        span_id: producer.span_id,
        ..SpanLink::default()
    });
    let spans = [
        span_in("portal", &us, SpanKind::SERVER, 1, [1, 0]),
        failed(span_in("sso", &[], SpanKind::SERVER, 1, [2, 1])),
        span_in("billing", &eu, SpanKind::SERVER, 1, [3, 1]),
        span_in("cart", &us, SpanKind::SERVER, 1, [4, 1]),
        span_in("ledger", &us, SpanKind::SERVER, 1, [5, 3]),
        producer,
        consumer,
        span_in("gateway", &[], SpanKind::SERVER, 3, [1, 0]),
        span_in("cart", &us, SpanKind::SERVER, 3, [2, 1]),
        span_in(
            "legacy",
            &[("deployment.environment", "eu")],
            SpanKind::SERVER,
            4,
            [1, 0],
        ),
        span_in("cart", &us, SpanKind::SERVER, 4, [2, 1]),
    ];
    harness.write_as(TenantId::default(), &spans).await;
    let in_us = [
        "gateway>cart",
        "portal>billing",
        "portal>cart",
        "portal>mail",
        "portal>sso",
        "user>portal",
    ];
    for (environment, expected) in [("us", &in_us[..]), ("eu", &["billing>ledger"][..])] {
        let map = query_edges(harness, &format!(r#""resource_attr:{KEY}":={environment}"#)).await;
        assert_eq!(Vec::from_iter(map.keys().map(String::as_str)), expected);
        let series = metric_edges(harness, &format!("deployment_environment_name='{environment}'")).await;
        assert_eq!(series, expected.iter().map(|edge| ((*edge).to_owned(), 1)).collect());
    }
    let by_server = metric_edges(harness, "server_deployment_environment_name='eu'").await;
    assert_eq!(Vec::from_iter(by_server.keys()), ["portal>billing", "portal>mail"]);

    // Other conditions apply to the callee.
    let filter = format!(r#""resource_attr:{KEY}":=us "resource_attr:service.name":in(sso, cart)"#);
    let map = query_edges(harness, &filter).await;
    assert_eq!(
        Vec::from_iter(map.keys()),
        ["gateway>cart", "portal>cart", "portal>sso"]
    );
    assert_eq!(call_counts(&map["portal>sso"]), [1, 1]);
    let crossing = Vec::from_iter(map.values().map(|edge| edge["crosses_environments"] == true));
    assert_eq!(crossing, [true, false, true]);
}

pub async fn databases_do_not_share_nodes(harness: &StoreHarness) {
    let [postgres, mysql] = [("db.system", "postgresql"), ("db.system.name", "mysql")];
    let app = ("db.name", "app");
    // The attributes of a client span, and the name of its database in metrics.
    let databases: [(&[(&str, &str)], &str); 12] = [
        (&[postgres, app, ("net.peer.name", "orders-db")], "orders-db"),
        (&[postgres, app, ("net.peer.ip", "10.0.0.7")], "10.0.0.7"),
        (&[postgres, app], "app (postgresql)"),
        (&[mysql, app], "app (mysql)"),
        (&[mysql, ("db.name", "reports")], "reports"),
        (&[mysql, ("db.name", "shop")], "shop (database)"),
        (&[mysql, ("server.address", "cart")], "cart (database)"),
        (
            &[mysql, ("server.address", "localhost"), ("server.port", "3306")],
            "localhost:3306",
        ),
        (
            &[mysql, ("net.peer.name", "localhost"), ("net.peer.port", "3307")],
            "localhost:3307",
        ),
        (&[postgres, ("server.address", "pg"), ("server.port", "5432")], "pg"),
        (
            &[postgres, ("net.peer.name", "pg"), ("net.peer.port", "5433")],
            "pg (5433)",
        ),
        (&[("db.system", "redis")], "redis"),
    ];
    let query_span = |number: u64, pairs: &[(&str, &str)]| Span {
        attributes: pairs.iter().map(|&(key, text)| attr(key, text)).collect(),
        ..service_span("shop", SpanKind::CLIENT, 1, [number, 1])
    };
    let mut spans = vec![
        service_span("shop", SpanKind::INTERNAL, 1, [1, 0]),
        service_span("cart", SpanKind::SERVER, 1, [2, 1]),
    ];
    spans.extend(
        (3..)
            .zip(databases)
            .map(|(number, (pairs, _))| query_span(number, pairs)),
    );
    let names = databases.iter().map(|(_, name)| *name).chain(["cart"]);
    let expected: BTreeMap<String, u64> = names.map(|name| (format!("shop>{name}"), 1)).collect();
    let map = write_and_query_edges(harness, &spans).await;
    assert_eq!(Vec::from_iter(map.keys()), Vec::from_iter(expected.keys()));
    assert_eq!(metric_edges(harness, "").await, expected);

    let on_port = |number, port| query_span(number, &[postgres, ("server.address", "host"), ("server.port", port)]);
    let map = write_and_query_edges(harness, &[on_port(20, "5432"), on_port(21, "6379")]).await;
    let on_host = map.keys().filter(|edge| edge.starts_with("shop>host"));
    assert_eq!(Vec::from_iter(on_host), ["shop>host (5432)", "shop>host (6379)"]);
    let series = metric_edges(harness, "server=~'host.*'").await;
    assert_eq!(Vec::from_iter(series.keys()), ["shop>host (5432)", "shop>host (6379)"]);

    // Without a port, the system tells the databases of a host apart. One that reports its default port stays one node.
    let redis = ("db.system", "redis");
    let on_host = |number, system, host| query_span(number, &[system, ("server.address", host)]);
    let without_ports = [
        on_host(22, postgres, "localhost"),
        on_host(23, redis, "localhost"),
        on_host(24, redis, "shared"),
        query_span(25, &[postgres, ("server.address", "shared"), ("server.port", "5432")]),
        on_host(26, postgres, "pg"),
    ];
    let map = write_and_query_edges(harness, &without_ports).await;
    let series = metric_edges(harness, "").await;
    for (edge, calls) in [
        ("shop>localhost (postgresql)", 1),
        ("shop>localhost (redis)", 1),
        ("shop>shared (redis)", 1),
        ("shop>shared (5432)", 1),
        ("shop>pg", 2),
    ] {
        assert_eq!(call_counts(&map[edge]), [calls, 0], "{edge}");
        assert_eq!(series[edge], calls, "{edge}");
    }

    // Systems have other names in newer conventions.
    let renamed = [
        query_span(30, &[("db.system", "mssql"), ("db.name", "x")]),
        query_span(31, &[("db.system.name", "microsoft.sql_server"), ("db.namespace", "x")]),
        query_span(32, &[("db.system", "dynamodb")]),
        query_span(33, &[("db.system.name", "aws.dynamodb")]),
    ];
    let map = write_and_query_edges(harness, &renamed).await;
    let series = metric_edges(harness, "").await;
    for edge in ["shop>x", "shop>aws.dynamodb"] {
        assert_eq!(call_counts(&map[edge]), [2, 0]);
        assert_eq!(series[edge], 2);
    }
}

/// The wait time runs from the end of the producer to the start of the consumer, whether that is its child or links to
/// it.
pub async fn message_wait_time_is_reported(harness: &StoreHarness) {
    let after = |seconds: u64, span: Span| Span {
        start: UnixNanos(noon() + seconds * SECOND),
        end: UnixNanos(noon() + (seconds + 1) * SECOND),
        ..span
    };
    let producer = service_span("shop", SpanKind::PRODUCER, 1, [2, 1]);
    let mut linked = after(31, service_span("linked", SpanKind::CONSUMER, 2, [1, 0]));
    linked.links.push(SpanLink {
        trace_id: producer.trace_id,
        span_id: producer.span_id,
        ..SpanLink::default()
    });
    let spans = [
        service_span("shop", SpanKind::SERVER, 1, [1, 0]),
        producer,
        after(5, service_span("direct", SpanKind::SERVER, 1, [3, 1])),
        after(21, service_span("child", SpanKind::CONSUMER, 1, [4, 2])),
        service_span("eager", SpanKind::CONSUMER, 1, [5, 2]),
        linked,
    ];
    let map = write_and_query_edges(harness, &spans).await;
    let waits = ["shop>child", "shop>linked", "shop>eager", "shop>direct"].map(|edge| map[edge]["wait_p95"].as_f64());
    assert_eq!(waits, [Some(20e9), Some(30e9), Some(0.0), None]);
}
