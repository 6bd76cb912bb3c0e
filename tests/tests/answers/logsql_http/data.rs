//! The test data: four spans of three services, two seconds apart, starting at midnight.

use super::target::LogsqlTarget;
use serde_json::{Value, json};

/// 2026-11-20T00:00:00Z
pub const START: u64 = 1_795_132_800;
pub const SECOND: u64 = 1_000_000_000;

/// The account that owns the spans.
pub const ACCOUNT: u32 = 0;

struct SpanFixture {
    service: &'static str,
    trace: &'static str,
    name: &'static str,
    route: Option<&'static str>,
    status: i64,
    millis: u64,
    exception: bool,
}

const SPANS: [SpanFixture; 4] = [
    SpanFixture {
        service: "kraken-api",
        trace: "aaaaaaaaaaaaaaaabbbbbbbbbbbbbbbb",
        name: "test-span",
        route: Some("/orders"),
        status: 200,
        millis: 10,
        exception: false,
    },
    SpanFixture {
        service: "kraken-api",
        trace: "aaaaaaaaaaaaaaaabbbbbbbbbbbbbbbb",
        name: "query",
        route: None,
        status: 0,
        millis: 4,
        exception: true,
    },
    SpanFixture {
        service: "kraken-web",
        trace: "cccccccccccccccccccccccccccccccc",
        name: "test-span",
        route: Some("/orders"),
        status: 500,
        millis: 700,
        exception: false,
    },
    SpanFixture {
        service: "other",
        trace: "dddddddddddddddddddddddddddddddd",
        name: "idle",
        route: None,
        status: 0,
        millis: 1,
        exception: false,
    },
];

fn attribute(key: &str, value: Value) -> Value {
    json!({"key": key, "value": value})
}

fn span(index: u64, fixture: &SpanFixture) -> Value {
    let start = (START + 2 * index) * SECOND;
    let mut attributes = Vec::new();
    if let Some(route) = fixture.route {
        attributes.push(attribute("http.route", json!({"stringValue": route})));
        attributes.push(attribute(
            "http.status_code",
            json!({"intValue": fixture.status.to_string()}),
        ));
    }
    let event = json!({
        "timeUnixNano": start.to_string(),
        "name": "exception",
        "attributes": [attribute("exception.type", json!({"stringValue": "Oops"}))],
    });
    json!({
        "traceId": fixture.trace,
        "spanId": format!("{:016x}", index + 1),
        "name": fixture.name,
        "kind": 2,
        "startTimeUnixNano": start.to_string(),
        "endTimeUnixNano": (start + fixture.millis * 1_000_000).to_string(),
        "attributes": attributes,
        "events": if fixture.exception { vec![event] } else { Vec::new() },
        "status": {},
    })
}

/// Writes the spans, one request per span.
pub fn write(target: &LogsqlTarget) {
    for (index, fixture) in (0..).zip(&SPANS) {
        target.write(ACCOUNT, &request(fixture.service, span(index, fixture)));
    }
}

/// Builds a request with one span of a service.
pub fn request(service: &str, span: Value) -> Value {
    json!({"resourceSpans": [{
        "resource": {"attributes": [attribute("service.name", json!({"stringValue": service}))]},
        "scopeSpans": [{"scope": {"name": "lib"}, "spans": [span]}],
    }]})
}
