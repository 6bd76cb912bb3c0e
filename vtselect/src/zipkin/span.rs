//! Converts spans to Zipkin JSON, using the same tag names as OpenTelemetry's Zipkin exporters.

use common_model::ids::TraceId;
use common_model::span::{Resource, SERVICE_NAME, Span, SpanEvent, SpanKind, StatusCode};
use common_model::value::{AttrValue, Attribute, find};
use common_plan::contract::{QueryCaveats, QueryError};
use common_plan::query::RankedTrace;
use serde::Serialize;
use serde_json::{Map, Value};
use std::collections::BTreeMap;
use std::net::IpAddr;
use vtselect_runner::http::ResponseWriter;

/// Tag that warns that spans of a trace may be missing.
const WARNING_TAG: &str = "warning";

/// A span in Zipkin's v2 JSON format.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct ZipkinResponseSpan<'s> {
    trace_id: String,
    id: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    parent_id: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    kind: Option<&'static str>,
    name: &'s str,
    /// Microseconds since the Unix epoch.
    timestamp: u64,
    /// In microseconds, and at least 1, because 0 means that the span has not ended.
    duration: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    local_endpoint: Option<ZipkinResponseEndpoint>,
    #[serde(skip_serializing_if = "Option::is_none")]
    remote_endpoint: Option<ZipkinResponseEndpoint>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    annotations: Vec<ZipkinResponseAnnotation>,
    tags: BTreeMap<&'s str, String>,
}

#[derive(Serialize, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
struct ZipkinResponseEndpoint {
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
struct ZipkinResponseAnnotation {
    timestamp: u64,
    value: String,
}

/// Appends the spans of a trace as an array. Spans with an all-zero id are dropped: Zipkin does not allow them, and
/// clients would reject the whole trace.
pub(super) fn write_trace(
    out: &mut ResponseWriter,
    spans: &[Span],
    mut missing_data_cause: Option<&str>,
) -> Result<(), QueryError> {
    out.array(spans.iter().filter(|span| !span.span_id.is_zero()), |out, span| {
        let mut span = convert_span(span);
        if let Some(cause) = missing_data_cause.take() {
            span.tags.insert(WARNING_TAG, format!("{cause}: spans may be missing"));
        }
        out.json(&span)
    })
}

/// Tags the first span of each trace that was truncated, because the Zipkin UI does not show response headers.
pub(super) fn add_truncation_warnings(found: &mut [RankedTrace], caveats: &QueryCaveats) {
    for RankedTrace { trace, .. } in found {
        if let Some((first, warning)) = trace.spans.first_mut().zip(caveats.truncation_warning(trace.trace_id)) {
            first.attributes.retain(|attribute| &*attribute.key != WARNING_TAG);
            first.attributes.push(Attribute::new(WARNING_TAG, warning));
        }
    }
}

fn convert_span(span: &Span) -> ZipkinResponseSpan<'_> {
    let peer = ["service.peer.name", "peer.service"];
    let peer = peer.iter().find_map(|key| find(&span.attributes, key));
    ZipkinResponseSpan {
        trace_id: format_trace_id(span.trace_id),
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

/// Formats a trace id. An id whose upper half is zero is shortened to Zipkin's older 64-bit form.
fn format_trace_id(id: TraceId) -> String {
    let digits = id.to_string();
    match digits.strip_prefix("0000000000000000") {
        Some(short) => short.to_owned(),
        None => digits,
    }
}

/// Converts to microseconds, with a minimum of 1, because clients reject zero in some fields.
fn micros(nanos: u64) -> u64 {
    (nanos / 1000).max(1)
}

fn endpoint(
    service_name: String,
    attributes: &[Attribute],
    address: &str,
    port: &str,
) -> Option<ZipkinResponseEndpoint> {
    let address = find(attributes, address).and_then(AttrValue::as_str);
    let address = address.and_then(|text| text.parse::<IpAddr>().ok());
    let port = match find(attributes, port) {
        Some(AttrValue::Int(port)) => u16::try_from(*port).ok(),
        _ => None,
    };
    let endpoint = ZipkinResponseEndpoint {
        service_name,
        ipv4: address.filter(IpAddr::is_ipv4).map(|address| address.to_string()),
        ipv6: address.filter(IpAddr::is_ipv6).map(|address| address.to_string()),
        port: port.filter(|port| *port != 0),
    };
    Some(endpoint).filter(|endpoint| *endpoint != ZipkinResponseEndpoint::default())
}

/// Converts an event to its name, followed by its attributes if it has any: `"name": {"key": "value"}`.
fn annotation(event: &SpanEvent) -> ZipkinResponseAnnotation {
    let attributes = event.attributes.iter();
    let attributes: Map<String, Value> = attributes
        .map(|attribute| (attribute.key.to_string(), attribute.value.to_json()))
        .collect();
    let value = if attributes.is_empty() {
        event.name.to_string()
    } else {
        format!("{}: {}", Value::from(&*event.name), Value::Object(attributes))
    };
    ZipkinResponseAnnotation {
        timestamp: micros(event.time.0),
        value,
    }
}

/// Returns the tags of a span. Span attributes override resource attributes.
fn tags(span: &Span) -> BTreeMap<&str, String> {
    let Resource { attributes, .. } = &*span.resource;
    let resource_attributes = attributes.iter().filter(|attribute| &*attribute.key != SERVICE_NAME);
    let all = resource_attributes.chain(&span.attributes);
    let mut tags: BTreeMap<&str, String> = all
        .map(|attribute| (&*attribute.key, attribute.value.to_text()))
        .collect();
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
