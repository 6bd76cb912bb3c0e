//! `Batch` of Jaeger's clients in Thrift (jaeger-idl, `thrift/jaeger.thrift`).

use super::span::{JaegerSpan, Reference, resource};
use crate::otlp::validate::Reason;
use crate::thrift::{Form, List, Reader, ThriftError, Value};
use crate::translate::{RequestBuilder, Tag, TagValue, Translated, Translator, span_id_of, trace_id_of};

/// A batch that stands alone, as over HTTP.
pub(super) const THRIFT: Translator = Translator {
    name: "a Jaeger Thrift batch",
    translate: |bytes, max_attributes| {
        let mut request = RequestBuilder::of_body(bytes.len());
        batch(Reader::new(bytes, Form::Binary), max_attributes, &mut request).map_err(|error| error.to_string())?;
        Ok(request.finish())
    },
};

/// A call of agents in the compact form, as in packets of UDP.
pub(super) const COMPACT_CALL: Translator = Translator {
    name: "a Jaeger agent call in compact Thrift",
    translate: |bytes, max_attributes| emit_batch(bytes, Form::Compact, max_attributes),
};

/// The same in the binary form.
pub(super) const BINARY_CALL: Translator = Translator {
    name: "a Jaeger agent call in binary Thrift",
    translate: |bytes, max_attributes| emit_batch(bytes, Form::Binary, max_attributes),
};

fn emit_batch(bytes: &[u8], form: Form, max_attributes: usize) -> Result<Translated, String> {
    let (name, arguments) = Reader::new(bytes, form).call().map_err(|error| error.to_string())?;
    if name != b"emitBatch" {
        return Err(format!("unknown call {:?}", String::from_utf8_lossy(name)));
    }
    let mut request = RequestBuilder::of_body(bytes.len());
    let read = arguments.fields(|number, value| match (number, value) {
        (1, Value::Struct(reader)) => batch(reader, max_attributes, &mut request),
        _ => Ok(()),
    });
    read.map_err(|error| error.to_string())?;
    Ok(request.finish())
}

fn batch(reader: Reader<'_>, max_attributes: usize, request: &mut RequestBuilder) -> Result<(), ThriftError> {
    let (mut process, mut spans) = (resource(&[], Vec::new()), None);
    reader.fields(|number, value| {
        match (number, value) {
            (1, Value::Struct(reader)) => process = self::process(reader, max_attributes)?,
            (2, Value::List(list)) => spans = Some(list),
            _ => {}
        }
        Ok::<_, ThriftError>(())
    })?;
    for item in spans.into_iter().flatten() {
        match item? {
            Value::Struct(reader) => span(reader, max_attributes)?.add_to(&process, request),
            _ => request.leave_out(Reason::Unreadable, &"a span is not a Thrift struct"),
        }
    }
    Ok(())
}

fn process(reader: Reader<'_>, max_attributes: usize) -> Result<Vec<u8>, ThriftError> {
    let (mut service, mut tags): (&[u8], _) = (&[], Vec::new());
    reader.fields(|number, value| {
        match (number, value) {
            (1, Value::Bytes(name)) => service = name,
            (2, Value::List(list)) => tags = self::tags(list, max_attributes.saturating_add(1))?,
            _ => {}
        }
        Ok::<_, ThriftError>(())
    })?;
    Ok(resource(service, tags))
}

fn span(reader: Reader<'_>, max_attributes: usize) -> Result<JaegerSpan<'_>, ThriftError> {
    let mut span = JaegerSpan::new();
    let (mut low, mut high) = (0, 0);
    reader.fields(|number, value| {
        match (number, value) {
            (1, Value::Int(id)) => low = id,
            (2, Value::Int(id)) => high = id,
            (3, Value::Int(id)) => span.span_id = span_id_of(id),
            (4, Value::Int(id)) => span.parent = span_id_of(id),
            (5, Value::Bytes(name)) => span.name = name,
            (6, Value::List(list)) => {
                span.is_cut |= list.has_more_than(max_attributes);
                for item in list.take(max_attributes) {
                    if let Value::Struct(reader) = item? {
                        span.references.push(reference(reader)?);
                    }
                }
            }
            (7, Value::Int(flags)) => span.flags = (flags & 1) as u32,
            (8, Value::Int(micros)) => span.start = nanos(micros),
            (9, Value::Int(micros)) => span.duration = nanos(micros),
            (10, Value::List(list)) => {
                span.is_cut |= list.has_more_than(max_attributes);
                span.tags = tags(list, max_attributes)?;
            }
            (11, Value::List(list)) => {
                for item in list {
                    if let Value::Struct(reader) = item? {
                        log(reader, max_attributes, &mut span)?;
                    }
                }
            }
            _ => {}
        }
        Ok::<_, ThriftError>(())
    })?;
    span.trace_id = trace_id_of(high, low);
    Ok(span)
}

fn log(reader: Reader<'_>, max_attributes: usize, span: &mut JaegerSpan<'_>) -> Result<(), ThriftError> {
    let (mut time, mut fields) = (0, Vec::new());
    reader.fields(|number, value| {
        match (number, value) {
            (1, Value::Int(micros)) => time = nanos(micros),
            (2, Value::List(list)) => {
                span.is_cut |= list.has_more_than(max_attributes);
                fields = tags(list, max_attributes)?;
            }
            _ => {}
        }
        Ok::<_, ThriftError>(())
    })?;
    span.add_event(time, fields);
    Ok(())
}

fn reference(reader: Reader<'_>) -> Result<Reference, ThriftError> {
    let (mut low, mut high, mut reference) = (0, 0, Reference::default());
    reader.fields(|number, value| {
        match (number, value) {
            (1, Value::Int(kind)) => reference.follows = kind == 1,
            (2, Value::Int(id)) => low = id,
            (3, Value::Int(id)) => high = id,
            (4, Value::Int(id)) => reference.span_id = span_id_of(id),
            _ => {}
        }
        Ok::<_, ThriftError>(())
    })?;
    reference.trace_id = trace_id_of(high, low);
    Ok(reference)
}

fn tags(list: List<'_>, max_attributes: usize) -> Result<Vec<Tag<'_>>, ThriftError> {
    let mut tags = Vec::new();
    for item in list.take(max_attributes) {
        if let Value::Struct(reader) = item? {
            tags.push(tag(reader)?);
        }
    }
    Ok(tags)
}

/// `Tag`: its type says which of the values counts.
fn tag(reader: Reader<'_>) -> Result<Tag<'_>, ThriftError> {
    let (mut key, mut kind): (&[u8], _) = (&[], 0);
    let (mut text, mut double, mut bool, mut long, mut binary) = (None, None, None, None, None);
    reader.fields(|number, value| {
        match (number, value) {
            (1, Value::Bytes(name)) => key = name,
            (2, Value::Int(number)) => kind = number,
            (3, Value::Bytes(value)) => text = Some(TagValue::Text(value)),
            (4, Value::Double(value)) => double = Some(TagValue::Double(value)),
            (5, Value::Bool(value)) => bool = Some(TagValue::Bool(value)),
            (6, Value::Int(value)) => long = Some(TagValue::Int(value)),
            (7, Value::Bytes(value)) => binary = Some(TagValue::Bytes(value)),
            _ => {}
        }
        Ok::<_, ThriftError>(())
    })?;
    let (value, else_value) = match kind {
        1 => (double, TagValue::Double(0.0)),
        2 => (bool, TagValue::Bool(false)),
        3 => (long, TagValue::Int(0)),
        4 => (binary, TagValue::Bytes(&[])),
        _ => (text, TagValue::Text(&[])),
    };
    Ok(Tag {
        key,
        value: value.unwrap_or(else_value),
    })
}

fn nanos(micros: i64) -> u64 {
    u64::try_from(micros).unwrap_or_default().saturating_mul(1000)
}
