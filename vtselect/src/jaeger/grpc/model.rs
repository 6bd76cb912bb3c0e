//! Converts spans to Jaeger's protobuf data model, with the same mapping as [`render`](crate::jaeger::render).

use super::message::api_v2::{self, KeyValue, Log, Process, SpanRef, SpanRefType, ValueType};
use super::message::storage::Time;
use crate::jaeger::render::{is_child_of, is_link_to_parent, is_warnings_attribute, warnings};
use crate::jaeger::service::display_name;
use common_model::span::{SERVICE_NAME, Span, SpanEvent, SpanKind, SpanLink, StatusCode};
use common_model::value::{AttrValue, Attribute, find};

pub(super) fn span(span: &Span) -> api_v2::Span {
    api_v2::Span {
        trace_id: span.trace_id.0.to_vec(),
        span_id: span.span_id.0.to_vec(),
        operation_name: span.name.to_string(),
        references: references(span),
        flags: span.flags & 1,
        start_time: Some(Time::from_nanos(span.start.0)),
        duration: Some(Time::from_nanos(span.duration_nanos())),
        tags: tags(span),
        logs: span.events.iter().map(log).collect(),
        process: Some(process(span)),
        process_id: String::new(),
        warnings: warnings(span),
    }
}

fn process(span: &Span) -> Process {
    let attributes = span.resource.attributes.iter();
    Process {
        service_name: display_name(span.resource.service_name()).into_owned(),
        tags: attributes
            .filter(|attribute| &*attribute.key != SERVICE_NAME)
            .map(tag)
            .collect(),
    }
}

/// Returns the references of a span, parent first. A link to the parent only sets the type of the parent reference and
/// is not listed separately.
fn references(span: &Span) -> Vec<SpanRef> {
    let parent = span.parent_span_id.map(|parent| {
        let to_parent = span.links.iter().rfind(|link| is_link_to_parent(link, span));
        let kind = to_parent.map_or(SpanRefType::ChildOf, ref_type);
        SpanRef {
            trace_id: span.trace_id.0.to_vec(),
            span_id: parent.0.to_vec(),
            ref_type: kind.into(),
        }
    });
    let links = span.links.iter().filter(|link| !is_link_to_parent(link, span));
    let links = links.map(|link| SpanRef {
        trace_id: link.trace_id.0.to_vec(),
        span_id: link.span_id.0.to_vec(),
        ref_type: ref_type(link).into(),
    });
    parent.into_iter().chain(links).collect()
}

fn ref_type(link: &SpanLink) -> SpanRefType {
    if is_child_of(link) {
        SpanRefType::ChildOf
    } else {
        SpanRefType::FollowsFrom
    }
}

fn tags(span: &Span) -> Vec<KeyValue> {
    let status = match span.status_code {
        StatusCode::ERROR => "ERROR",
        StatusCode::OK => "OK",
        _ => "",
    };
    let kind = if span.kind == SpanKind::UNSPECIFIED {
        ""
    } else {
        span.kind.name()
    };
    let string_tags = |pairs: &[(&str, &str)]| -> Vec<KeyValue> {
        let non_empty = pairs.iter().filter(|(_, text)| !text.is_empty());
        non_empty.map(|(key, value)| string_tag(key, value)).collect()
    };
    let mut tags = string_tags(&[
        ("otel.scope.name", &span.scope.name),
        ("otel.scope.version", &span.scope.version),
    ]);
    tags.extend(
        span.attributes
            .iter()
            .filter(|attribute| !is_warnings_attribute(attribute))
            .map(tag),
    );
    tags.extend(string_tags(&[("span.kind", kind), ("otel.status_code", status)]));
    if span.status_code == StatusCode::ERROR {
        tags.push(tag(&Attribute::new("error", true)));
    }
    tags.extend(string_tags(&[
        ("otel.status_description", &span.status_message),
        ("w3c.tracestate", &span.trace_state),
    ]));
    tags
}

fn log(event: &SpanEvent) -> Log {
    let name = (!event.name.is_empty() && find(&event.attributes, "event").is_none())
        .then(|| string_tag("event", &event.name));
    Log {
        timestamp: Some(Time::from_nanos(event.time.0)),
        fields: name.into_iter().chain(event.attributes.iter().map(tag)).collect(),
    }
}

fn string_tag(key: &str, value: &str) -> KeyValue {
    KeyValue {
        key: key.to_owned(),
        v_str: value.to_owned(),
        ..KeyValue::default()
    }
}

fn tag(attribute: &Attribute) -> KeyValue {
    let mut tag = KeyValue {
        key: attribute.key.to_string(),
        ..KeyValue::default()
    };
    let kind = match &attribute.value {
        AttrValue::Bool(bool) => {
            tag.v_bool = *bool;
            ValueType::Bool
        }
        AttrValue::Int(int) => {
            tag.v_int64 = *int;
            ValueType::Int64
        }
        AttrValue::Double(double) => {
            tag.v_float64 = *double;
            ValueType::Float64
        }
        AttrValue::Bytes(bytes) => {
            tag.v_binary = bytes.to_vec();
            ValueType::Binary
        }
        other => {
            tag.v_str = other.to_text();
            ValueType::String
        }
    };
    tag.set_v_type(kind);
    tag
}
