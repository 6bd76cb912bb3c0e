//! The verdict on a deployment, through its route and through `vtctl`.

use crate::jaeger_and_zipkin::now_micros;
use serde_json::{Value, json};
use tests::process::Server;
use tests::vtctl::vtctl;

const REQUESTS: u64 = 400;

/// Sends one request of `shop` per second, starting `minutes_ago`. `spans_of` turns each request into the spans to send.
fn send_version(server: &Server, version: &str, minutes_ago: u64, spans_of: impl Fn(u64, Value) -> Vec<Value>) {
    let first = now_micros() * 1000 - minutes_ago * 60_000_000_000;
    let spans = (0..REQUESTS).flat_map(|number| {
        let start = first + number * 1_000_000_000;
        let request = json!({
            "traceId": format!("{minutes_ago:016x}{number:016x}"), "spanId": "01".repeat(8), "name": "POST /pay", "kind": 2,
            "startTimeUnixNano": start.to_string(), "endTimeUnixNano": (start + 10_000_000).to_string(),
        });
        spans_of(number, request)
    });
    let spans: Vec<Value> = spans.collect();
    let hash = format!("hash-{minutes_ago}");
    let attributes = [
        ("service.name", "shop"),
        ("service.version", version),
        ("hash", hash.as_str()),
    ]
    .map(|(key, value)| json!({"key": key, "value": {"stringValue": value}}));
    let body = json!({"resourceSpans": [{"resource": {"attributes": attributes}, "scopeSpans": [{"spans": spans}]}]});
    let (status, text) = server.post("/v1/traces", "application/json", body.to_string().as_bytes());
    assert_eq!(status, 200, "{text}");
}

/// Starts a server with four consecutive versions: two healthy ones, a failing one, and a slow one with a new query.
fn server_with_versions() -> Server {
    let server = Server::new();
    send_version(&server, "good", 80, |_, request| vec![request]);
    send_version(&server, "equal", 40, |_, request| vec![request]);
    send_version(&server, "failing", 30, |number, mut request| {
        if number.is_multiple_of(4) {
            request["status"] = json!({"code": 2, "message": "unknown currency"});
        }
        vec![request]
    });
    send_version(&server, "slow", 20, |_, mut request| {
        let mut call = request.clone();
        call["parentSpanId"] = request["spanId"].clone();
        call["spanId"] = json!("02".repeat(8));
        call["kind"] = json!(3);
        call["attributes"] = json!([{"key": "db.statement", "value": {"stringValue": "SELECT * FROM reviews"}}]);
        let start: u64 = request["startTimeUnixNano"].as_str().unwrap().parse().unwrap();
        request["endTimeUnixNano"] = json!((start + 80_000_000).to_string());
        vec![request, call]
    });
    server
}

#[test]
fn the_route_selects_the_versions_and_gives_reasons() {
    let server = server_with_versions();
    let path = |parameters: &str| format!("/select/logsql/verdict?{parameters}");
    for (parameters, verdict, reason) in [
        ("service=shop", "worse", "calls of SELECT * FROM reviews"),
        ("service=shop&version=failing", "worse", "unknown currency"),
        ("service=shop&version=equal", "not_worse", "400 of good"),
        ("service=shop&attribute=hash&version=hash-40", "not_worse", "hash-80"),
        ("service=shopp", "too_little_data", "Services: shop."),
        (
            "service=shop&version=x",
            "too_little_data",
            "slow, failing, equal, good",
        ),
        ("service=shop&baseline=x", "too_little_data", "no requests of x"),
        (
            "service=shop&baseline=slow",
            "too_little_data",
            "slow is both the new version and the baseline",
        ),
        (
            "service=shop&query=name:=other",
            "too_little_data",
            "The filter matches no spans of tenant 0:0",
        ),
        (
            "service=shop&end=2020-01-01",
            "too_little_data",
            "Tenant 0:0 has no spans",
        ),
        ("service=shop&attribute=x", "too_little_data", "resource attribute x"),
    ] {
        let found = server.get_json(&path(parameters));
        assert_eq!(found["verdict"], verdict, "{parameters}: {found}");
        assert!(found["reasons"].to_string().contains(reason), "{parameters}: {found}");
    }
    let found = server.get_json(&path("service=shop&version=failing"));
    assert_eq!(found["baseline"]["name"], "equal");
    let errors = json!({
        "operation": "POST /pay", "measure": "error_rate", "value": 0.25, "baseline": 0.0, "is_regression": true,
    });
    assert_eq!(found["comparisons"], json!([errors]));
    for parameters in [
        "version=slow",
        "service=shop&version=",
        "service=shop&query=",
        "service=shop&warmup=-1m",
        "service=shop&max_wait=long",
        "service=shop&verison=equal",
    ] {
        assert_eq!(server.get(&path(parameters)).0, 400, "{parameters}");
    }
}

#[test]
fn the_exit_status_of_vtctl_tells_the_verdict() {
    let server = server_with_versions();
    let addr = format!("--addr={}", server.http_addr());
    for (line, status, output) in [
        ("verdict shop equal", 0, "not worse\n"),
        (
            "verdict shop failing --baseline good",
            3,
            "25.0 % in failing and 0.0 % in good",
        ),
        ("verdict shop failing --json", 3, r#""verdict":"worse""#),
        ("verdict shop equal --start 5m", 4, "too little data\n"),
        ("verdict shop equal --logsql name:=other", 4, "too little data\n"),
        ("verdict shop equal", 0, "280 requests of equal"),
        ("verdict shop equal --warmup 0s", 0, "400 requests of equal"),
        ("verdict shop equal --warmup 1h", 4, "warm-up of 3600 s"),
        ("verdict shop --start never", 2, ""),
        ("verdict shop --start 60", 2, ""),
        ("verdict", 2, ""),
    ] {
        let arguments: Vec<&str> = line.split(' ').chain([addr.as_str()]).collect();
        let finished = vtctl(&arguments, &[]);
        assert_eq!(finished.status.code(), Some(status), "{line}: {finished:?}");
        assert!(finished.stdout.contains(output), "{line}: {finished:?}");
    }
}

#[test]
fn a_removed_operation_is_named_and_awaited_for_a_limited_time() {
    let server = Server::new();
    send_version(&server, "old", 40, |number, mut request| {
        if number.is_multiple_of(20) {
            request["name"] = json!("GET /legacy");
        }
        vec![request]
    });
    send_version(&server, "new", 20, |_, request| vec![request]);
    let found = server.get_json("/select/logsql/verdict?service=shop");
    assert_eq!(found["verdict"], "not_worse", "{found}");
    assert_eq!(found["unseen_operations"], json!(["GET /legacy"]));

    let addr = format!("--addr={}", server.http_addr());
    for (filter, status, output) in [
        ("*", 4, "GET /legacy"),
        (r#"NOT derived:operation:in("GET /legacy")"#, 0, "not worse\n"),
    ] {
        let finished = vtctl(
            &["verdict", "shop", "--max-wait=1h", "--logsql", filter, addr.as_str()],
            &[],
        );
        assert_eq!(finished.status.code(), Some(status), "{filter}: {finished:?}");
        assert!(finished.stdout.contains(output), "{filter}: {finished:?}");
    }
}
