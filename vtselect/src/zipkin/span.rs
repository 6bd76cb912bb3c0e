//! Spans in Zipkin's JSON, with tags by the names that OpenTelemetry's exporters for Zipkin give them.

use common::ids::TraceId;
use common::span::{Event, Resource, SERVICE_NAME, Span, SpanKind, StatusCode};
use common::value::{AttrValue, Attribute, find};
use serde::Serialize;
use serde_json::{Map, Value};
use std::collections::BTreeMap;
use std::net::IpAddr;

/// What is said in a trace of which spans may be missing.
const WARNING_TAG: &str = "warning";

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct ZipkinSpan<'s> {
    trace_id: String,
    id: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    parent_id: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    kind: Option<&'static str>,
    name: &'s str,
    /// Microseconds since 1970
    timestamp: u64,
    /// Microseconds, and at least one: 0 stands for a span that has not ended
    duration: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    local_endpoint: Option<Endpoint>,
    #[serde(skip_serializing_if = "Option::is_none")]
    remote_endpoint: Option<Endpoint>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    annotations: Vec<Annotation>,
    tags: BTreeMap<&'s str, String>,
}

#[derive(Serialize, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
struct Endpoint {
    #[serde(skip_serializing_if = "String::is_empty")]
    service_name: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    ipv4: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    ipv6: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    port: Option<u16>,
}

#[derive(Serialize)]
struct Annotation {
    timestamp: u64,
    value: String,
}

/// The spans of a trace. Clients read none of them where one has an id of zeros, which Zipkin does not have.
pub(super) fn trace<'s>(spans: &'s [Span], partial_cause: Option<&str>) -> Vec<ZipkinSpan<'s>> {
    let mut spans: Vec<_> = spans.iter().filter(|span| !span.span_id.is_zero()).map(of).collect();
    if let Some((first, cause)) = spans.first_mut().zip(partial_cause) {
        first.tags.insert(WARNING_TAG, format!("{cause}: spans may be missing"));
    }
    spans
}

fn of(span: &Span) -> ZipkinSpan<'_> {
    let peer = ["service.peer.name", "peer.service"];
    let peer = peer.iter().find_map(|key| find(&span.attributes, key));
    ZipkinSpan {
        trace_id: trace_id(span.trace_id),
        id: span.span_id.to_string(),
        parent_id: span.parent_span_id.map(|id| id.to_string()),
        kind: match span.kind {
            SpanKind::CLIENT => Some("CLIENT"),
            SpanKind::SERVER => Some("SERVER"),
            SpanKind::PRODUCER => Some("PRODUCER"),
            SpanKind::CONSUMER => Some("CONSUMER"),
            _ => None,
        },
        name: &span.name,
        timestamp: micros(span.start.0),
        duration: micros(span.duration_nanos()),
        local_endpoint: endpoint(
            span.resource.service_name().into_owned(),
            &span.attributes,
            "network.local.address",
            "net.host.port",
        ),
        remote_endpoint: endpoint(
            peer.map(AttrValue::to_text).unwrap_or_default(),
            &span.attributes,
            "network.peer.address",
            "net.peer.port",
        ),
        annotations: span.events.iter().map(annotation).collect(),
        tags: tags(span),
    }
}

/// Zipkin's older ids have half the length.
fn trace_id(id: TraceId) -> String {
    let digits = id.to_string();
    match digits.strip_prefix("0000000000000000") {
        Some(short) => short.to_owned(),
        None => digits,
    }
}

/// Clients refuse zeros in some places.
fn micros(nanos: u64) -> u64 {
    (nanos / 1000).max(1)
}

fn endpoint(service_name: String, attributes: &[Attribute], address: &str, port: &str) -> Option<Endpoint> {
    let address = find(attributes, address).and_then(AttrValue::as_str);
    let address = address.and_then(|text| text.parse::<IpAddr>().ok());
    let port = match find(attributes, port) {
        Some(AttrValue::Int(port)) => u16::try_from(*port).ok(),
        _ => None,
    };
    let endpoint = Endpoint {
        service_name,
        ipv4: address.filter(IpAddr::is_ipv4).map(|address| address.to_string()),
        ipv6: address.filter(IpAddr::is_ipv6).map(|address| address.to_string()),
        port: port.filter(|port| *port != 0),
    };
    Some(endpoint).filter(|endpoint| *endpoint != Endpoint::default())
}

/// The name of an event, with its attributes where it has some: `"name": {"key": "value"}`.
fn annotation(event: &Event) -> Annotation {
    let attributes = event.attributes.iter();
    let attributes: Map<String, Value> = attributes.map(|of| (of.key.to_string(), of.value.to_json())).collect();
    let value = match attributes.is_empty() {
        true => event.name.to_string(),
        false => format!("{}: {}", Value::from(&*event.name), Value::Object(attributes)),
    };
    Annotation {
        timestamp: micros(event.time.0),
        value,
    }
}

/// Attributes of the span win over those of its resource.
fn tags(span: &Span) -> BTreeMap<&str, String> {
    let Resource { attributes, .. } = &*span.resource;
    let of_resource = attributes.iter().filter(|of| &*of.key != SERVICE_NAME);
    let all = of_resource.chain(&span.attributes);
    let mut tags: BTreeMap<&str, String> = all.map(|of| (&*of.key, of.value.to_text())).collect();
    let mut add = |key, text: &str| {
        if !text.is_empty() {
            tags.entry(key).or_insert_with(|| text.to_owned());
        }
    };
    add("otel.scope.name", &span.scope.name);
    add("otel.scope.version", &span.scope.version);
    add("otel.status_description", &span.status_message);
    match span.status_code {
        StatusCode::ERROR => {
            add("otel.status_code", "ERROR");
            add("error", &span.status_message);
            add("error", "true");
        }
        StatusCode::OK => add("otel.status_code", "OK"),
        _ => {}
    }
    tags
}
