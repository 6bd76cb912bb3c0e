//! Renders a single span as Jaeger v1 JSON.

use super::WARNINGS;
use super::value::{write_string_tag, write_tag};
use crate::jaeger::ids::write_trace_id;
use common_model::ids::SpanId;
use common_model::span::{Span, SpanEvent, SpanKind, SpanLink, StatusCode};
use common_model::time::UnixNanos;
use common_model::value::{AttrValue, Attribute, find};
use vtselect_runner::http::json;

/// Link attribute that holds the OpenTracing reference type.
const REF_TYPE: &str = "opentracing.ref_type";

/// Appends a span object. `trace_id` is the formatted trace id, and `process` is the span's process number.
pub(crate) fn write(out: &mut Vec<u8>, span: &Span, trace_id: &[u8], process: u64) {
    out.extend_from_slice(b"{\"traceID\":\"");
    out.extend_from_slice(trace_id);
    out.extend_from_slice(b"\",\"spanID\":\"");
    json::hex(out, &span.span_id.0);
    out.extend_from_slice(b"\",\"operationName\":");
    json::string(out, &span.name);
    out.extend_from_slice(b",\"references\":[");
    write_references(out, span, trace_id);
    out.extend_from_slice(b",\"startTime\":");
    json::unsigned(out, micros(span.start));
    out.extend_from_slice(b",\"duration\":");
    json::unsigned(out, span.duration_nanos() / 1_000);
    out.extend_from_slice(b",\"tags\":[");
    write_tags(out, span);
    out.extend_from_slice(b",\"logs\":[");
    for event in &span.events {
        write_log(out, event);
    }
    json::close_list(out);
    out.extend_from_slice(b",\"processID\":\"p");
    json::unsigned(out, process);
    out.extend_from_slice(b"\",\"warnings\":");
    write_warnings(out, span);
    out.push(b'}');
}

fn micros(time: UnixNanos) -> u64 {
    time.0 / 1_000
}

/// Appends the references, parent first. A link to the parent only sets the type of the parent reference and is not
/// listed separately.
fn write_references(out: &mut Vec<u8>, span: &Span, trace_id: &[u8]) {
    if let Some(parent) = span.parent_span_id {
        let to_parent = span.links.iter().rfind(|link| is_link_to_parent(link, span));
        write_reference(out, to_parent.map_or("CHILD_OF", ref_type), trace_id, parent);
    }
    for link in span.links.iter().filter(|link| !is_link_to_parent(link, span)) {
        let mut linked_trace = Vec::with_capacity(32);
        write_trace_id(&mut linked_trace, link.trace_id);
        write_reference(out, ref_type(link), &linked_trace, link.span_id);
    }
    json::close_list(out);
}

/// True if `link` points to the span's parent.
pub(crate) fn is_link_to_parent(link: &SpanLink, span: &Span) -> bool {
    link.trace_id == span.trace_id && Some(link.span_id) == span.parent_span_id
}

/// True if `link` is a child-of reference. Otherwise it is a follows-from reference.
pub(crate) fn is_child_of(link: &SpanLink) -> bool {
    find(&link.attributes, REF_TYPE).and_then(AttrValue::as_str) == Some("child_of")
}

fn ref_type(link: &SpanLink) -> &'static str {
    if is_child_of(link) { "CHILD_OF" } else { "FOLLOWS_FROM" }
}

fn write_reference(out: &mut Vec<u8>, ref_type: &str, trace_id: &[u8], span_id: SpanId) {
    out.extend_from_slice(b"{\"refType\":\"");
    out.extend_from_slice(ref_type.as_bytes());
    out.extend_from_slice(b"\",\"traceID\":\"");
    out.extend_from_slice(trace_id);
    out.extend_from_slice(b"\",\"spanID\":\"");
    json::hex(out, &span_id.0);
    out.extend_from_slice(b"\"},");
}

fn write_tags(out: &mut Vec<u8>, span: &Span) {
    if !span.scope.name.is_empty() {
        write_string_tag(out, "otel.scope.name", &span.scope.name);
    }
    if !span.scope.version.is_empty() {
        write_string_tag(out, "otel.scope.version", &span.scope.version);
    }
    for attribute in span.attributes.iter().filter(|a| !is_warnings_attribute(a)) {
        write_tag(out, attribute);
    }
    if span.kind != SpanKind::UNSPECIFIED && !span.kind.name().is_empty() {
        write_string_tag(out, "span.kind", span.kind.name());
    }
    match span.status_code {
        StatusCode::ERROR => {
            write_string_tag(out, "otel.status_code", "ERROR");
            out.extend_from_slice(b"{\"key\":\"error\",\"type\":\"bool\",\"value\":true},");
        }
        StatusCode::OK => write_string_tag(out, "otel.status_code", "OK"),
        _ => {}
    }
    if !span.status_message.is_empty() {
        write_string_tag(out, "otel.status_description", &span.status_message);
    }
    if !span.trace_state.is_empty() {
        write_string_tag(out, "w3c.tracestate", &span.trace_state);
    }
    json::close_list(out);
}

fn write_log(out: &mut Vec<u8>, event: &SpanEvent) {
    out.extend_from_slice(b"{\"timestamp\":");
    json::unsigned(out, micros(event.time));
    out.extend_from_slice(b",\"fields\":[");
    if !event.name.is_empty() && find(&event.attributes, "event").is_none() {
        write_string_tag(out, "event", &event.name);
    }
    for attribute in &event.attributes {
        write_tag(out, attribute);
    }
    json::close_list(out);
    out.extend_from_slice(b"},");
}

/// True if the attribute holds warnings. A non-array value under the same key is an ordinary tag.
pub(crate) fn is_warnings_attribute(attribute: &Attribute) -> bool {
    &*attribute.key == WARNINGS && matches!(attribute.value, AttrValue::Array(_))
}

/// Returns the warning messages of a span.
pub(crate) fn warnings(span: &Span) -> Vec<String> {
    let stored = span
        .attributes
        .iter()
        .find(|attribute| is_warnings_attribute(attribute));
    match stored.map(|attribute| &attribute.value) {
        Some(AttrValue::Array(messages)) => messages.iter().map(AttrValue::to_text).collect(),
        _ => Vec::new(),
    }
}

fn write_warnings(out: &mut Vec<u8>, span: &Span) {
    let warnings = warnings(span);
    if warnings.is_empty() {
        out.extend_from_slice(b"null");
        return;
    }
    out.push(b'[');
    for warning in warnings {
        json::string(out, &warning);
        out.push(b',');
    }
    json::close_list(out);
}
