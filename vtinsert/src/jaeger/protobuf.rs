//! Decodes the `PostSpansRequest` of Jaeger's collector (jaeger-idl, `proto/api_v2`).

use super::span::{DecodedJaegerSpan, JaegerSpanRef, encode_resource};
use crate::otlp::validate::SpanRejectReason;
use crate::translate::{
    BorrowedTag, BorrowedTagValue, NO_SERVICE_NAME, OtlpRequestBuilder, OtlpTranslator, TranslatedRequest,
    for_each_field, trace_id,
};
use common_model::otlp::decode::span_id;
use common_model::otlp::wire::ProtobufError;

pub const PROTOBUF: OtlpTranslator = OtlpTranslator {
    name: "a Jaeger protobuf request",
    translate: |bytes, max_attributes| Ok(translate(bytes, max_attributes)?),
};

fn translate(bytes: &[u8], max_attributes: usize) -> Result<TranslatedRequest, ProtobufError> {
    let mut request = OtlpRequestBuilder::for_body_len(bytes.len());
    for_each_field(bytes, |field| match field.number {
        1 => decode_batch(field.bytes()?, max_attributes, &mut request),
        _ => Ok(()),
    })?;
    Ok(request.finish())
}

fn decode_batch(bytes: &[u8], max_attributes: usize, request: &mut OtlpRequestBuilder) -> Result<(), ProtobufError> {
    // Read the batch's process first: it follows the spans on the wire, and most spans have no process of their own.
    let mut process = Vec::new();
    for_each_field(bytes, |field| {
        if field.number == 2 {
            process = self::decode_process(field.bytes()?, max_attributes)?;
        }
        Ok(())
    })?;
    for_each_field(bytes, |field| {
        if field.number == 1 {
            match decode_span(field.bytes()?, max_attributes) {
                Ok((own_resource, span)) => span.add_to(own_resource.as_ref().unwrap_or(&process), request),
                Err(error) => request.reject_span(SpanRejectReason::NotProtobuf, &error),
            }
        }
        Ok(())
    })
}

/// Decodes a span, and its resource if it has its own.
fn decode_span(bytes: &[u8], max_attributes: usize) -> Result<(Option<Vec<u8>>, DecodedJaegerSpan<'_>), ProtobufError> {
    let mut span = DecodedJaegerSpan::new();
    let mut own_resource = None;
    for_each_field(bytes, |field| {
        match field.number {
            1 => span.trace_id = trace_id(field.bytes()?),
            2 => span.span_id = span_id(field.bytes()?),
            3 => span.name = field.bytes()?,
            4 if span.references.len() < max_attributes => span.references.push(decode_reference(field.bytes()?)?),
            5 => span.flags = field.low32()?,
            6 => span.start = decode_nanos(field.bytes()?)?,
            7 => span.duration = decode_nanos(field.bytes()?)?,
            8 if span.tags.len() < max_attributes => span.tags.push(decode_tag(field.bytes()?)?),
            9 => decode_log(field.bytes()?, max_attributes, &mut span)?,
            10 => own_resource = Some(decode_process(field.bytes()?, max_attributes)?),
            12 if span.warnings.len() < max_attributes => span.warnings.push(field.bytes()?),
            4 | 8 | 12 => span.is_truncated = true,
            _ => {}
        }
        Ok(())
    })?;
    Ok((own_resource, span))
}

fn decode_log(bytes: &[u8], max_attributes: usize, span: &mut DecodedJaegerSpan<'_>) -> Result<(), ProtobufError> {
    let mut time = 0;
    let mut tags = Vec::new();
    for_each_field(bytes, |field| {
        match field.number {
            1 => time = decode_nanos(field.bytes()?)?,
            2 if tags.len() < max_attributes => tags.push(decode_tag(field.bytes()?)?),
            2 => span.is_truncated = true,
            _ => {}
        }
        Ok(())
    })?;
    span.add_event(time, tags);
    Ok(())
}

fn decode_process(bytes: &[u8], max_attributes: usize) -> Result<Vec<u8>, ProtobufError> {
    let mut service: &[u8] = &[];
    let mut tags = Vec::new();
    for_each_field(bytes, |field| {
        match field.number {
            1 => service = field.bytes()?,
            2 if tags.len() <= max_attributes => tags.push(decode_tag(field.bytes()?)?),
            _ => {}
        }
        Ok(())
    })?;
    Ok(match service {
        NO_SERVICE_NAME => encode_resource(&[], tags),
        service => encode_resource(service, tags),
    })
}

fn decode_reference(bytes: &[u8]) -> Result<JaegerSpanRef, ProtobufError> {
    let mut reference = JaegerSpanRef::default();
    for_each_field(bytes, |field| {
        match field.number {
            1 => reference.trace_id = trace_id(field.bytes()?),
            2 => reference.span_id = span_id(field.bytes()?),
            3 => reference.follows = field.varint()? == 1,
            _ => {}
        }
        Ok(())
    })?;
    Ok(reference)
}

/// Decodes a `KeyValue`. Its type field selects which of the value fields is used.
fn decode_tag(bytes: &[u8]) -> Result<BorrowedTag<'_>, ProtobufError> {
    let mut key: &[u8] = &[];
    let mut kind = 0;
    let mut text: &[u8] = &[];
    let mut binary: &[u8] = &[];
    let mut bool = false;
    let mut int = 0;
    let mut double = 0.0;
    for_each_field(bytes, |field| {
        match field.number {
            1 => key = field.bytes()?,
            2 => kind = field.varint()?,
            3 => text = field.bytes()?,
            4 => bool = field.varint()? != 0,
            5 => int = field.varint()?.cast_signed(),
            6 => double = f64::from_bits(field.fixed64()?),
            7 => binary = field.bytes()?,
            _ => {}
        }
        Ok(())
    })?;
    let value = match kind {
        1 => BorrowedTagValue::Bool(bool),
        2 => BorrowedTagValue::Int(int),
        3 => BorrowedTagValue::Double(double),
        4 => BorrowedTagValue::Bytes(binary),
        _ => BorrowedTagValue::Text(text),
    };
    Ok(BorrowedTag { key, value })
}

/// Decodes a `google.protobuf.Timestamp` or `Duration` to nanoseconds. Times before 1970 and negative durations become
/// zero.
fn decode_nanos(bytes: &[u8]) -> Result<u64, ProtobufError> {
    let mut seconds = 0;
    let mut nanos = 0;
    for_each_field(bytes, |field| {
        match field.number {
            1 => seconds = field.varint()?.cast_signed(),
            2 => nanos = field.varint()?.cast_signed(),
            _ => {}
        }
        Ok(())
    })?;
    let total = i128::from(seconds) * 1_000_000_000 + i128::from(nanos);
    Ok(u64::try_from(total.max(0)).unwrap_or(u64::MAX))
}
