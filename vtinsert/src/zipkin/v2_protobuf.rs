//! Decodes Zipkin v2 spans from protobuf (openzipkin's `zipkin.proto`).

use super::shared_ids::SharedSpanIds;
use super::v2::{V2Endpoint, ZipkinV2Span};
use crate::otlp::validate::SpanRejectReason;
use crate::translate::{
    BorrowedTag, BorrowedTagValue, OtlpRequestBuilder, OtlpTranslator, TranslatedRequest, for_each_field, trace_id,
};
use common_model::ids::{SpanId, TraceId};
use common_model::otlp::decode::span_id;
use common_model::otlp::wire::ProtobufError;
use common_model::span::SpanKind;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

pub const PROTOBUF: OtlpTranslator = OtlpTranslator {
    name: "a list of Zipkin spans in protobuf",
    translate: |bytes, max_attributes| Ok(translate(bytes, max_attributes)?),
};

fn translate(bytes: &[u8], max_attributes: usize) -> Result<TranslatedRequest, ProtobufError> {
    let mut request = OtlpRequestBuilder::for_body_len(bytes.len());
    let shared = collect_shared_ids(bytes)?;
    for_each_field(bytes, |field| {
        if field.number == 1 {
            match decode_span(field.bytes()?, max_attributes) {
                Ok(span) => span.add_to(&shared, &mut request),
                Err(error) => request.reject_span(SpanRejectReason::NotProtobuf, &error),
            }
        }
        Ok(())
    })?;
    Ok(request.finish())
}

/// Collects the IDs that client and server spans share.
fn collect_shared_ids(bytes: &[u8]) -> Result<SharedSpanIds, ProtobufError> {
    let mut shared = SharedSpanIds::default();
    scan_spans(bytes, |span| {
        if span.is_shared {
            shared.add_server(span.trace_id, span.id, span.parent);
        }
    })?;
    if shared.needs_clients() {
        scan_spans(bytes, |span| {
            if !span.is_shared && span.kind == SpanKind::CLIENT {
                shared.add_client(span.trace_id, span.id);
            }
        })?;
    }
    Ok(shared)
}

/// The fields of a span that are needed to detect a shared ID.
#[derive(Default)]
struct V2ProtobufSharedFields {
    trace_id: TraceId,
    id: SpanId,
    parent: SpanId,
    kind: SpanKind,
    is_shared: bool,
}

/// Calls `visit` for each span. It skips malformed spans, which are reported when they are decoded in full.
fn scan_spans(bytes: &[u8], mut visit: impl FnMut(V2ProtobufSharedFields)) -> Result<(), ProtobufError> {
    for_each_field(bytes, |field| {
        if field.number == 1
            && let Ok(span) = decode_shared_fields(field.bytes()?)
        {
            visit(span);
        }
        Ok(())
    })
}

fn decode_shared_fields(bytes: &[u8]) -> Result<V2ProtobufSharedFields, ProtobufError> {
    let mut span = V2ProtobufSharedFields::default();
    for_each_field(bytes, |field| {
        match field.number {
            1 => span.trace_id = trace_id(field.bytes()?),
            2 => span.parent = span_id(field.bytes()?),
            3 => span.id = span_id(field.bytes()?),
            4 => span.kind = decode_kind(field.varint()?),
            13 => span.is_shared = field.varint()? != 0,
            _ => {}
        }
        Ok(())
    })?;
    Ok(span)
}

fn decode_span(bytes: &[u8], max_attributes: usize) -> Result<ZipkinV2Span<'_>, ProtobufError> {
    let mut span = ZipkinV2Span::default();
    let draft = &mut span.draft;
    for_each_field(bytes, |field| {
        match field.number {
            1 => draft.trace_id = trace_id(field.bytes()?),
            2 => draft.parent = span_id(field.bytes()?),
            3 => draft.id = span_id(field.bytes()?),
            4 => draft.kind = decode_kind(field.varint()?),
            5 => draft.name = field.bytes()?,
            6 => draft.start = Some(field.fixed64()?),
            7 => draft.duration = field.varint()?,
            8 => span.local = decode_endpoint(field.bytes()?)?,
            9 => span.remote = decode_endpoint(field.bytes()?)?,
            10 if draft.annotations.len() < max_attributes => {
                draft.annotations.push(decode_annotation(field.bytes()?)?)
            }
            11 if draft.tags.len() < max_attributes => draft.tags.push(decode_tag(field.bytes()?)?),
            10 | 11 => draft.is_truncated = true,
            13 => span.shared = field.varint()? != 0,
            _ => {}
        }
        Ok(())
    })?;
    Ok(span)
}

fn decode_kind(number: u64) -> SpanKind {
    match number {
        1 => SpanKind::CLIENT,
        2 => SpanKind::SERVER,
        3 => SpanKind::PRODUCER,
        4 => SpanKind::CONSUMER,
        _ => SpanKind::UNSPECIFIED,
    }
}

fn decode_endpoint(bytes: &[u8]) -> Result<V2Endpoint<'_>, ProtobufError> {
    let mut endpoint = V2Endpoint::default();
    for_each_field(bytes, |field| {
        match field.number {
            1 => endpoint.service = field.bytes()?,
            2 => {
                let v4 = <[u8; 4]>::try_from(field.bytes()?).ok().map(Ipv4Addr::from);
                endpoint.address = endpoint.address.or(v4.map(IpAddr::V4));
            }
            3 => {
                let v6 = <[u8; 16]>::try_from(field.bytes()?).ok().map(Ipv6Addr::from);
                endpoint.address = v6.map(IpAddr::V6).or(endpoint.address);
            }
            4 => endpoint.port = field.varint()?.cast_signed(),
            _ => {}
        }
        Ok(())
    })?;
    Ok(endpoint)
}

fn decode_annotation(bytes: &[u8]) -> Result<(u64, &[u8]), ProtobufError> {
    let mut time = 0;
    let mut value: &[u8] = &[];
    for_each_field(bytes, |field| {
        match field.number {
            1 => time = field.fixed64()?,
            2 => value = field.bytes()?,
            _ => {}
        }
        Ok(())
    })?;
    Ok((time, value))
}

fn decode_tag(bytes: &[u8]) -> Result<BorrowedTag<'_>, ProtobufError> {
    let mut key: &[u8] = &[];
    let mut value: &[u8] = &[];
    for_each_field(bytes, |field| {
        match field.number {
            1 => key = field.bytes()?,
            2 => value = field.bytes()?,
            _ => {}
        }
        Ok(())
    })?;
    let value = BorrowedTagValue::Text(value);
    Ok(BorrowedTag { key, value })
}
