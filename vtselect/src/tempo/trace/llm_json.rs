//! A compact JSON format of a trace for LLMs. Attributes are plain object members, and nothing is repeated.

use crate::otlp_names::{otlp_kind_name, otlp_status_name};
use common_model::otlp::encode::group_by_origin;
use common_model::span::{SERVICE_NAME, Span, SpanEvent, SpanLink};
use common_model::value::Attribute;
use common_plan::contract::QueryError;
use serde_json::{Map, Value, json};
use std::sync::Arc;
use vtselect_runner::http::{ResponseWriter, resource_groups};
use vtselect_runner::span_size::spans_bytes;

const NANOS_PER_MILLI: f64 = 1e6;

/// Appends the response for a trace.
pub(in crate::tempo) fn write_llm_response(
    out: &mut ResponseWriter,
    spans: &[Span],
    partial_reason: Option<&str>,
) -> Result<(), QueryError> {
    out.hold(spans_bytes(spans))?;
    let mut response = Map::new();
    response.insert("metrics".to_owned(), json!({}));
    response.insert("status".to_owned(), "COMPLETE".into());
    if let Some(reason) = partial_reason {
        response.insert("status".to_owned(), "PARTIAL".into());
        response.insert("message".to_owned(), reason.into());
    }
    write_object(out, response, "trace", |out| write_trace(out, spans))
}

/// Appends an object with `members` and the member `name`, whose value `write` appends. As a [`Value`], that one would
/// take many times the memory of its text.
fn write_object(
    out: &mut ResponseWriter,
    mut members: Map<String, Value>,
    name: &str,
    mut write: impl FnMut(&mut ResponseWriter) -> Result<(), QueryError>,
) -> Result<(), QueryError> {
    members.insert(name.to_owned(), Value::Null);
    out.append(b"{")?;
    out.comma_separated(&members, |out, (key, value)| {
        out.json(key)?;
        out.append(b":")?;
        if key == name { write(out) } else { out.json(value) }
    })?;
    out.append(b"}")
}

fn write_trace(out: &mut ResponseWriter, spans: &[Span]) -> Result<(), QueryError> {
    let Some(first) = spans.first() else {
        return out.append(b"{}");
    };
    let mut trace = Map::new();
    trace.insert("traceId".to_owned(), first.trace_id.to_string().into());
    let all = group_by_origin(spans);
    write_object(out, trace, "services", |out| {
        out.array(resource_groups(&all), write_service)
    })
}

fn write_service(out: &mut ResponseWriter, spans: &[&Span]) -> Result<(), QueryError> {
    let mut service = Map::new();
    if let Some(first) = spans.first() {
        service.insert("serviceName".to_owned(), first.service_name().into());
        let others = first.resource.attributes.iter();
        let others: Map<String, Value> = others
            .filter(|attribute| *attribute.key != *SERVICE_NAME)
            .map(attribute_member)
            .collect();
        insert_non_empty(&mut service, "resource", others.into());
    }
    write_object(out, service, "scopes", |out| {
        let scopes = spans.chunk_by(|a, b| Arc::ptr_eq(&a.scope, &b.scope) || a.scope == b.scope);
        out.array(scopes, write_scope)
    })
}

fn write_scope(out: &mut ResponseWriter, spans: &[&Span]) -> Result<(), QueryError> {
    let mut scope = Map::new();
    if let Some(first) = spans.first() {
        insert_non_empty(&mut scope, "name", (*first.scope.name).into());
        insert_non_empty(&mut scope, "version", (*first.scope.version).into());
        insert_non_empty(&mut scope, "attributes", attributes_json(&first.scope.attributes));
    }
    write_object(out, scope, "spans", |out| {
        out.array(spans, |out, span| out.json(&span_json(span)))
    })
}

fn span_json(span: &Span) -> Value {
    let duration = span.duration_nanos() as f64 / NANOS_PER_MILLI;
    let mut members = Map::new();
    members.insert("spanId".to_owned(), span.span_id.to_string().into());
    members.insert("name".to_owned(), (*span.name).into());
    if let Some(parent) = span.parent_span_id {
        members.insert("parentSpanId".to_owned(), parent.to_string().into());
    }
    members.insert("kind".to_owned(), otlp_kind_name(span.kind).into());
    members.insert("startTimeUnixNano".to_owned(), span.start.0.to_string().into());
    members.insert("endTimeUnixNano".to_owned(), span.end.0.to_string().into());
    members.insert("durationMs".to_owned(), compact_number(duration));
    insert_non_empty(&mut members, "attributes", attributes_json(&span.attributes));
    insert_non_empty(&mut members, "events", span.events.iter().map(event_json).collect());
    insert_non_empty(&mut members, "links", span.links.iter().map(link_json).collect());
    let status = json!({"code": otlp_status_name(span.status_code), "message": &*span.status_message});
    members.insert("status".to_owned(), status);
    members.into()
}

fn event_json(event: &SpanEvent) -> Value {
    let mut members = Map::new();
    members.insert("name".to_owned(), (*event.name).into());
    members.insert("timeUnixNano".to_owned(), event.time.0.to_string().into());
    insert_non_empty(&mut members, "attributes", attributes_json(&event.attributes));
    members.into()
}

fn link_json(link: &SpanLink) -> Value {
    let mut members = Map::new();
    members.insert("traceId".to_owned(), link.trace_id.to_string().into());
    members.insert("spanId".to_owned(), link.span_id.to_string().into());
    insert_non_empty(&mut members, "attributes", attributes_json(&link.attributes));
    members.into()
}

/// Inserts a member unless its value is empty.
fn insert_non_empty(members: &mut Map<String, Value>, name: &str, value: Value) {
    let is_empty = match &value {
        Value::String(text) => text.is_empty(),
        Value::Array(items) => items.is_empty(),
        Value::Object(members) => members.is_empty(),
        _ => false,
    };
    if !is_empty {
        members.insert(name.to_owned(), value);
    }
}

fn attributes_json(attributes: &[Attribute]) -> Value {
    attributes.iter().map(attribute_member).collect::<Map<_, _>>().into()
}

fn attribute_member(attribute: &Attribute) -> (String, Value) {
    (attribute.key.to_string(), attribute.value.to_json())
}

fn compact_number(number: f64) -> Value {
    if number.fract() == 0.0 {
        Value::from(number as u64)
    } else {
        Value::from(number)
    }
}
