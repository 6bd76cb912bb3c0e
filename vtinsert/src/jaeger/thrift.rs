//! Decodes the Thrift `Batch` sent by Jaeger clients (jaeger-idl, `thrift/jaeger.thrift`).

use super::span::{DecodedJaegerSpan, JaegerSpanRef, encode_resource};
use crate::otlp::validate::SpanRejectReason;
use crate::thrift::{ThriftError, ThriftList, ThriftProtocol, ThriftReader, ThriftValue};
use crate::translate::{
    BorrowedTag, BorrowedTagValue, OtlpRequestBuilder, OtlpTranslator, TranslateError, TranslatedRequest,
    span_id_from_i64, trace_id_from_halves,
};

/// Translator for a bare batch, as sent over HTTP.
pub const THRIFT: OtlpTranslator = OtlpTranslator {
    name: "a Jaeger Thrift batch",
    translate: |bytes, max_attributes| {
        let mut request = OtlpRequestBuilder::for_body_len(bytes.len());
        decode_batch(
            ThriftReader::new(bytes, ThriftProtocol::Binary),
            max_attributes,
            &mut request,
        )?;
        Ok(request.finish())
    },
};

/// Translator for an agent call in the compact protocol, as sent in UDP packets.
pub const COMPACT_CALL: OtlpTranslator = OtlpTranslator {
    name: "a Jaeger agent call in compact Thrift",
    translate: |bytes, max_attributes| decode_emit_batch(bytes, ThriftProtocol::Compact, max_attributes),
};

/// Translator for an agent call in the binary protocol.
pub const BINARY_CALL: OtlpTranslator = OtlpTranslator {
    name: "a Jaeger agent call in binary Thrift",
    translate: |bytes, max_attributes| decode_emit_batch(bytes, ThriftProtocol::Binary, max_attributes),
};

fn decode_emit_batch(
    bytes: &[u8],
    protocol: ThriftProtocol,
    max_attributes: usize,
) -> Result<TranslatedRequest, TranslateError> {
    let (name, arguments) = ThriftReader::new(bytes, protocol).read_call()?;
    if name != b"emitBatch" {
        return Err(TranslateError::UnknownCall(String::from_utf8_lossy(name).into_owned()));
    }
    let mut request = OtlpRequestBuilder::for_body_len(bytes.len());
    arguments.for_each_field(|number, value| match (number, value) {
        (1, ThriftValue::Struct(reader)) => decode_batch(reader, max_attributes, &mut request),
        _ => Ok(()),
    })?;
    Ok(request.finish())
}

fn decode_batch(
    reader: ThriftReader<'_>,
    max_attributes: usize,
    request: &mut OtlpRequestBuilder,
) -> Result<(), ThriftError> {
    let mut process = encode_resource(&[], Vec::new());
    let mut spans = None;
    reader.for_each_field(|number, value| {
        match (number, value) {
            (1, ThriftValue::Struct(reader)) => process = self::decode_process(reader, max_attributes)?,
            (2, ThriftValue::List(list)) => spans = Some(list),
            _ => {}
        }
        Ok::<_, ThriftError>(())
    })?;
    for item in spans.into_iter().flatten() {
        match item? {
            ThriftValue::Struct(reader) => decode_span(reader, max_attributes)?.add_to(&process, request),
            _ => request.reject_span(SpanRejectReason::Unreadable, &"a span is not a Thrift struct"),
        }
    }
    Ok(())
}

fn decode_process(reader: ThriftReader<'_>, max_attributes: usize) -> Result<Vec<u8>, ThriftError> {
    let mut service: &[u8] = &[];
    let mut tags = Vec::new();
    reader.for_each_field(|number, value| {
        match (number, value) {
            (1, ThriftValue::Bytes(name)) => service = name,
            (2, ThriftValue::List(list)) => tags = self::decode_tags(list, max_attributes.saturating_add(1))?,
            _ => {}
        }
        Ok::<_, ThriftError>(())
    })?;
    Ok(encode_resource(service, tags))
}

fn decode_span(reader: ThriftReader<'_>, max_attributes: usize) -> Result<DecodedJaegerSpan<'_>, ThriftError> {
    let mut span = DecodedJaegerSpan::new();
    let mut low = 0;
    let mut high = 0;
    reader.for_each_field(|number, value| {
        match (number, value) {
            (1, ThriftValue::Int(id)) => low = id,
            (2, ThriftValue::Int(id)) => high = id,
            (3, ThriftValue::Int(id)) => span.span_id = span_id_from_i64(id),
            (4, ThriftValue::Int(id)) => span.parent = span_id_from_i64(id),
            (5, ThriftValue::Bytes(name)) => span.name = name,
            (6, ThriftValue::List(list)) => {
                span.is_truncated |= list.has_more_than(max_attributes);
                for item in list.take(max_attributes) {
                    if let ThriftValue::Struct(reader) = item? {
                        span.references.push(decode_reference(reader)?);
                    }
                }
            }
            (7, ThriftValue::Int(flags)) => span.flags = (flags & 1) as u32,
            (8, ThriftValue::Int(micros)) => span.start = micros_to_nanos(micros),
            (9, ThriftValue::Int(micros)) => span.duration = micros_to_nanos(micros),
            (10, ThriftValue::List(list)) => {
                span.is_truncated |= list.has_more_than(max_attributes);
                span.tags = decode_tags(list, max_attributes)?;
            }
            (11, ThriftValue::List(list)) => {
                for item in list {
                    if let ThriftValue::Struct(reader) = item? {
                        decode_log(reader, max_attributes, &mut span)?;
                    }
                }
            }
            _ => {}
        }
        Ok::<_, ThriftError>(())
    })?;
    span.trace_id = trace_id_from_halves(high, low);
    Ok(span)
}

fn decode_log(
    reader: ThriftReader<'_>,
    max_attributes: usize,
    span: &mut DecodedJaegerSpan<'_>,
) -> Result<(), ThriftError> {
    let mut time = 0;
    let mut fields = Vec::new();
    reader.for_each_field(|number, value| {
        match (number, value) {
            (1, ThriftValue::Int(micros)) => time = micros_to_nanos(micros),
            (2, ThriftValue::List(list)) => {
                span.is_truncated |= list.has_more_than(max_attributes);
                fields = decode_tags(list, max_attributes)?;
            }
            _ => {}
        }
        Ok::<_, ThriftError>(())
    })?;
    span.add_event(time, fields);
    Ok(())
}

fn decode_reference(reader: ThriftReader<'_>) -> Result<JaegerSpanRef, ThriftError> {
    let mut low = 0;
    let mut high = 0;
    let mut reference = JaegerSpanRef::default();
    reader.for_each_field(|number, value| {
        match (number, value) {
            (1, ThriftValue::Int(kind)) => reference.follows = kind == 1,
            (2, ThriftValue::Int(id)) => low = id,
            (3, ThriftValue::Int(id)) => high = id,
            (4, ThriftValue::Int(id)) => reference.span_id = span_id_from_i64(id),
            _ => {}
        }
        Ok::<_, ThriftError>(())
    })?;
    reference.trace_id = trace_id_from_halves(high, low);
    Ok(reference)
}

fn decode_tags(list: ThriftList<'_>, max_attributes: usize) -> Result<Vec<BorrowedTag<'_>>, ThriftError> {
    let mut tags = Vec::new();
    for item in list.take(max_attributes) {
        if let ThriftValue::Struct(reader) = item? {
            tags.push(decode_tag(reader)?);
        }
    }
    Ok(tags)
}

/// Decodes a Thrift `Tag`. Its type field selects which of the value fields is used.
fn decode_tag(reader: ThriftReader<'_>) -> Result<BorrowedTag<'_>, ThriftError> {
    let mut key: &[u8] = &[];
    let mut kind = 0;
    let mut text = None;
    let mut double = None;
    let mut bool = None;
    let mut long = None;
    let mut binary = None;
    reader.for_each_field(|number, value| {
        match (number, value) {
            (1, ThriftValue::Bytes(name)) => key = name,
            (2, ThriftValue::Int(number)) => kind = number,
            (3, ThriftValue::Bytes(value)) => text = Some(BorrowedTagValue::Text(value)),
            (4, ThriftValue::Double(value)) => double = Some(BorrowedTagValue::Double(value)),
            (5, ThriftValue::Bool(value)) => bool = Some(BorrowedTagValue::Bool(value)),
            (6, ThriftValue::Int(value)) => long = Some(BorrowedTagValue::Int(value)),
            (7, ThriftValue::Bytes(value)) => binary = Some(BorrowedTagValue::Bytes(value)),
            _ => {}
        }
        Ok::<_, ThriftError>(())
    })?;
    let (value, default_value) = match kind {
        1 => (double, BorrowedTagValue::Double(0.0)),
        2 => (bool, BorrowedTagValue::Bool(false)),
        3 => (long, BorrowedTagValue::Int(0)),
        4 => (binary, BorrowedTagValue::Bytes(&[])),
        _ => (text, BorrowedTagValue::Text(&[])),
    };
    Ok(BorrowedTag {
        key,
        value: value.unwrap_or(default_value),
    })
}

fn micros_to_nanos(micros: i64) -> u64 {
    u64::try_from(micros).unwrap_or_default().saturating_mul(1000)
}
