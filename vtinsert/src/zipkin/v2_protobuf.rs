//! Version 2 in protobuf (openzipkin's `zipkin.proto`).

use super::shared::SharedIds;
use super::v2::{Endpoint, Span};
use crate::otlp::validate::Reason;
use crate::translate::{RequestBuilder, Tag, TagValue, Translated, Translator, fields, trace_id};
use common::ids::{SpanId, TraceId};
use common::otlp::decode::span_id;
use common::otlp::wire::WireError;
use common::span::SpanKind;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

pub(super) const PROTOBUF: Translator = Translator {
    name: "a list of Zipkin spans in protobuf",
    translate: |bytes, max_attributes| translate(bytes, max_attributes).map_err(|error| error.to_string()),
};

fn translate(bytes: &[u8], max_attributes: usize) -> Result<Translated, WireError> {
    let mut request = RequestBuilder::of_body(bytes.len());
    let mut shared = SharedIds::default();
    fields(bytes, |field| {
        if field.number == 1 {
            shared.extend(shared_id(field.bytes()?));
        }
        Ok(())
    })?;
    fields(bytes, |field| {
        if field.number == 1 {
            match span(field.bytes()?, max_attributes) {
                Ok(span) => span.add_to(&shared, &mut request),
                Err(error) => request.leave_out(Reason::NotProtobuf, &error),
            }
        }
        Ok(())
    })?;
    Ok(request.finish())
}

/// The trace and the id of a span, if it is one that client and server share. What cannot be read is told of later.
fn shared_id(span: &[u8]) -> Option<(TraceId, SpanId)> {
    let (mut trace, mut id, mut is_shared) = (TraceId::default(), SpanId::default(), false);
    let read = fields(span, |field| {
        match field.number {
            1 => trace = trace_id(field.bytes()?),
            3 => id = span_id(field.bytes()?),
            13 => is_shared = field.varint()? != 0,
            _ => {}
        }
        Ok(())
    });
    read.ok().and(is_shared.then_some((trace, id)))
}

fn span(bytes: &[u8], max_attributes: usize) -> Result<Span<'_>, WireError> {
    let mut span = Span::default();
    let draft = &mut span.draft;
    fields(bytes, |field| {
        match field.number {
            1 => draft.trace_id = trace_id(field.bytes()?),
            2 => draft.parent = span_id(field.bytes()?),
            3 => draft.id = span_id(field.bytes()?),
            4 => draft.kind = kind(field.varint()?),
            5 => draft.name = field.bytes()?,
            6 => draft.start = Some(field.fixed64()?),
            7 => draft.duration = field.varint()?,
            8 => span.local = endpoint(field.bytes()?)?,
            9 => span.remote = endpoint(field.bytes()?)?,
            10 if draft.annotations.len() < max_attributes => draft.annotations.push(annotation(field.bytes()?)?),
            11 if draft.tags.len() < max_attributes => draft.tags.push(tag(field.bytes()?)?),
            10 | 11 => draft.is_cut = true,
            13 => span.shared = field.varint()? != 0,
            _ => {}
        }
        Ok(())
    })?;
    Ok(span)
}

fn kind(number: u64) -> SpanKind {
    match number {
        1 => SpanKind::CLIENT,
        2 => SpanKind::SERVER,
        3 => SpanKind::PRODUCER,
        4 => SpanKind::CONSUMER,
        _ => SpanKind::UNSPECIFIED,
    }
}

fn endpoint(bytes: &[u8]) -> Result<Endpoint<'_>, WireError> {
    let mut endpoint = Endpoint::default();
    fields(bytes, |field| {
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

fn annotation(bytes: &[u8]) -> Result<(u64, &[u8]), WireError> {
    let (mut time, mut value): (_, &[u8]) = (0, &[]);
    fields(bytes, |field| {
        match field.number {
            1 => time = field.fixed64()?,
            2 => value = field.bytes()?,
            _ => {}
        }
        Ok(())
    })?;
    Ok((time, value))
}

fn tag(bytes: &[u8]) -> Result<Tag<'_>, WireError> {
    let (mut key, mut value): (&[u8], &[u8]) = (&[], &[]);
    fields(bytes, |field| {
        match field.number {
            1 => key = field.bytes()?,
            2 => value = field.bytes()?,
            _ => {}
        }
        Ok(())
    })?;
    let value = TagValue::Text(value);
    Ok(Tag { key, value })
}
