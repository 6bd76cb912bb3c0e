//! Encodes spans as OTLP protobuf.

use crate::otlp::write::MessageWriter;
use crate::span::{InstrumentationScope, Resource, SPAN_TYPE_KEY, Span, SpanEvent, SpanLink};
use crate::value::{AttrValue, Attribute};
use std::sync::Arc;

/// Encodes the spans in order as a `TracesData` message. Adjacent spans with the same resource or scope share one copy
/// of it; use [`group_by_origin`] to make them adjacent.
pub fn protobuf<'s>(spans: impl IntoIterator<Item = &'s Span>) -> Vec<u8> {
    encode(spans, |_| "")
}

/// Like [`protobuf`], but also restores `Span.type` from its attribute. The attribute stays, because readers from before
/// OTLP 1.12 drop the field.
pub fn protobuf_for_export<'s>(spans: impl IntoIterator<Item = &'s Span>) -> Vec<u8> {
    encode(spans, stored_type)
}

fn stored_type(span: &Span) -> &str {
    let attribute = span
        .attributes
        .iter()
        .find(|attribute| &*attribute.key == SPAN_TYPE_KEY);
    attribute
        .and_then(|attribute| attribute.value.as_str())
        .unwrap_or_default()
}

fn encode<'s>(spans: impl IntoIterator<Item = &'s Span>, type_of: fn(&Span) -> &str) -> Vec<u8> {
    let mut out = MessageWriter::default();
    let mut spans = spans.into_iter().peekable();
    while let Some(first) = spans.peek().copied() {
        let resource_spans = out.open(1);
        write_resource(&mut out, &first.resource);
        while let Some(next) = spans.next_if(|span| same(&span.resource, &first.resource)) {
            let scope_spans = out.open(2);
            write_scope(&mut out, &next.scope);
            write_span(&mut out, next, type_of(next));
            let has_same_origin =
                |span: &&Span| same(&span.resource, &first.resource) && same(&span.scope, &next.scope);
            while let Some(span) = spans.next_if(has_same_origin) {
                write_span(&mut out, span, type_of(span));
            }
            out.close(scope_spans);
        }
        out.close(resource_spans);
    }
    out.finish()
}

/// Reorders the spans so that those with the same resource, and within it the same scope, are adjacent. The order is
/// otherwise stable.
pub fn group_by_origin(spans: &[Span]) -> Vec<&Span> {
    let mut resources = Vec::new();
    let mut scopes = Vec::new();
    let mut numbered = Vec::with_capacity(spans.len());
    for span in spans {
        let number = (intern(&mut resources, &span.resource), intern(&mut scopes, &span.scope));
        numbered.push((number, span));
    }
    numbered.sort_by_key(|(number, _)| *number);
    numbered.into_iter().map(|(_, span)| span).collect()
}

/// Returns the index of `value` in `distinct`, to which it is appended if it is new.
fn intern<'s, T: PartialEq>(distinct: &mut Vec<&'s Arc<T>>, value: &'s Arc<T>) -> usize {
    let by_address = distinct.iter().position(|known| Arc::ptr_eq(known, value));
    let known = by_address.or_else(|| distinct.iter().position(|known| *known == value));
    known.unwrap_or_else(|| {
        distinct.push(value);
        distinct.len() - 1
    })
}

fn same<T: PartialEq>(a: &Arc<T>, b: &Arc<T>) -> bool {
    Arc::ptr_eq(a, b) || a == b
}

fn write_resource(out: &mut MessageWriter, resource: &Resource) {
    let open = out.open(1);
    write_attributes(out, 1, &resource.attributes);
    write_varint(out, 2, resource.dropped_attributes_count.into());
    out.close(open);
    write_string(out, 3, &resource.schema_url);
}

fn write_scope(out: &mut MessageWriter, scope: &InstrumentationScope) {
    let open = out.open(1);
    write_string(out, 1, &scope.name);
    write_string(out, 2, &scope.version);
    write_attributes(out, 3, &scope.attributes);
    write_varint(out, 4, scope.dropped_attributes_count.into());
    out.close(open);
    write_string(out, 3, &scope.schema_url);
}

fn write_span(out: &mut MessageWriter, span: &Span, span_type: &str) {
    let open = out.open(2);
    out.bytes(1, &span.trace_id.0);
    out.bytes(2, &span.span_id.0);
    write_string(out, 3, &span.trace_state);
    if let Some(parent) = span.parent_span_id {
        out.bytes(4, &parent.0);
    }
    write_string(out, 5, &span.name);
    write_varint(out, 6, sign_extended(span.kind.0));
    out.fixed64(7, span.start.0);
    out.fixed64(8, span.end.0);
    write_attributes(out, 9, &span.attributes);
    write_varint(out, 10, span.dropped_attributes_count.into());
    span.events.iter().for_each(|event| write_event(out, event));
    write_varint(out, 12, span.dropped_events_count.into());
    span.links.iter().for_each(|link| write_link(out, link));
    write_varint(out, 14, span.dropped_links_count.into());
    // Always write the status, even if empty, like the resource and the scope: Grafana dereferences all three without a
    // check.
    let status = out.open(15);
    write_string(out, 2, &span.status_message);
    write_varint(out, 3, sign_extended(span.status_code.0));
    out.close(status);
    if span.flags != 0 {
        out.fixed32(16, span.flags);
    }
    write_string(out, 17, span_type);
    out.close(open);
}

fn write_event(out: &mut MessageWriter, event: &SpanEvent) {
    let open = out.open(11);
    out.fixed64(1, event.time.0);
    write_string(out, 2, &event.name);
    write_attributes(out, 3, &event.attributes);
    write_varint(out, 4, event.dropped_attributes_count.into());
    out.close(open);
}

/// Writes a link. All-zero ids are omitted, as they were in the original request.
fn write_link(out: &mut MessageWriter, link: &SpanLink) {
    let open = out.open(13);
    if !link.trace_id.is_zero() {
        out.bytes(1, &link.trace_id.0);
    }
    if !link.span_id.is_zero() {
        out.bytes(2, &link.span_id.0);
    }
    write_string(out, 3, &link.trace_state);
    write_attributes(out, 4, &link.attributes);
    write_varint(out, 5, link.dropped_attributes_count.into());
    if link.flags != 0 {
        out.fixed32(6, link.flags);
    }
    out.close(open);
}

fn write_attributes(out: &mut MessageWriter, field: u32, attributes: &[Attribute]) {
    for attribute in attributes {
        let open = out.open(field);
        out.bytes(1, attribute.key.as_bytes());
        let value = out.open(2);
        write_value(out, &attribute.value);
        out.close(value);
        out.close(open);
    }
}

/// Writes a value even if it is zero or empty, because the presence of the field distinguishes it from no value.
fn write_value(out: &mut MessageWriter, value: &AttrValue) {
    match value {
        AttrValue::Empty => {}
        AttrValue::Str(text) => out.bytes(1, text.as_bytes()),
        AttrValue::Bool(bool) => out.varint(2, u64::from(*bool)),
        AttrValue::Int(int) => out.varint(3, int.cast_unsigned()),
        AttrValue::Double(double) => out.fixed64(4, double.to_bits()),
        AttrValue::Array(values) => {
            let list = out.open(5);
            for value in values {
                let open = out.open(1);
                write_value(out, value);
                out.close(open);
            }
            out.close(list);
        }
        AttrValue::Map(entries) => {
            let list = out.open(6);
            write_attributes(out, 1, entries);
            out.close(list);
        }
        AttrValue::Bytes(bytes) => out.bytes(7, bytes),
    }
}

fn write_string(out: &mut MessageWriter, field: u32, text: &str) {
    if !text.is_empty() {
        out.bytes(field, text.as_bytes());
    }
}

fn write_varint(out: &mut MessageWriter, field: u32, number: u64) {
    if number != 0 {
        out.varint(field, number);
    }
}

fn sign_extended(number: i32) -> u64 {
    i64::from(number).cast_unsigned()
}
