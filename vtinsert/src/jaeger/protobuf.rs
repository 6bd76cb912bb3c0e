//! `PostSpansRequest` of Jaeger's collector (jaeger-idl, `proto/api_v2`).

use super::span::{JaegerSpan, Reference, resource};
use crate::otlp::validate::Reason;
use crate::translate::{NO_SERVICE, RequestBuilder, Tag, TagValue, Translated, Translator, fields, trace_id};
use common::otlp::decode::span_id;
use common::otlp::wire::WireError;

pub(super) const PROTOBUF: Translator = Translator {
    name: "a Jaeger protobuf request",
    translate: |bytes, max_attributes| translate(bytes, max_attributes).map_err(|error| error.to_string()),
};

fn translate(bytes: &[u8], max_attributes: usize) -> Result<Translated, WireError> {
    let mut request = RequestBuilder::of_body(bytes.len());
    fields(bytes, |field| match field.number {
        1 => batch(field.bytes()?, max_attributes, &mut request),
        _ => Ok(()),
    })?;
    Ok(request.finish())
}

fn batch(bytes: &[u8], max_attributes: usize, request: &mut RequestBuilder) -> Result<(), WireError> {
    // The spans come first, and most have no process of their own.
    let mut process = Vec::new();
    fields(bytes, |field| {
        if field.number == 2 {
            process = self::process(field.bytes()?, max_attributes)?;
        }
        Ok(())
    })?;
    fields(bytes, |field| {
        if field.number == 1 {
            match span(field.bytes()?, max_attributes) {
                Ok((own, span)) => span.add_to(own.as_ref().unwrap_or(&process), request),
                Err(error) => request.leave_out(Reason::NotProtobuf, &error),
            }
        }
        Ok(())
    })
}

/// A span, and its resource if it has one of its own.
fn span(bytes: &[u8], max_attributes: usize) -> Result<(Option<Vec<u8>>, JaegerSpan<'_>), WireError> {
    let (mut span, mut own) = (JaegerSpan::new(), None);
    fields(bytes, |field| {
        match field.number {
            1 => span.trace_id = trace_id(field.bytes()?),
            2 => span.span_id = span_id(field.bytes()?),
            3 => span.name = field.bytes()?,
            4 if span.references.len() < max_attributes => span.references.push(reference(field.bytes()?)?),
            5 => span.flags = field.low32()?,
            6 => span.start = nanos(field.bytes()?)?,
            7 => span.duration = nanos(field.bytes()?)?,
            8 if span.tags.len() < max_attributes => span.tags.push(tag(field.bytes()?)?),
            9 => log(field.bytes()?, max_attributes, &mut span)?,
            10 => own = Some(process(field.bytes()?, max_attributes)?),
            12 if span.warnings.len() < max_attributes => span.warnings.push(field.bytes()?),
            4 | 8 | 12 => span.is_cut = true,
            _ => {}
        }
        Ok(())
    })?;
    Ok((own, span))
}

fn log(bytes: &[u8], max_attributes: usize, span: &mut JaegerSpan<'_>) -> Result<(), WireError> {
    let (mut time, mut tags) = (0, Vec::new());
    fields(bytes, |field| {
        match field.number {
            1 => time = nanos(field.bytes()?)?,
            2 if tags.len() < max_attributes => tags.push(tag(field.bytes()?)?),
            2 => span.is_cut = true,
            _ => {}
        }
        Ok(())
    })?;
    span.add_event(time, tags);
    Ok(())
}

fn process(bytes: &[u8], max_attributes: usize) -> Result<Vec<u8>, WireError> {
    let (mut service, mut tags): (&[u8], _) = (&[], Vec::new());
    fields(bytes, |field| {
        match field.number {
            1 => service = field.bytes()?,
            2 if tags.len() <= max_attributes => tags.push(tag(field.bytes()?)?),
            _ => {}
        }
        Ok(())
    })?;
    Ok(match service {
        NO_SERVICE => resource(&[], tags),
        service => resource(service, tags),
    })
}

fn reference(bytes: &[u8]) -> Result<Reference, WireError> {
    let mut reference = Reference::default();
    fields(bytes, |field| {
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

/// `KeyValue`: its type says which of the values counts.
fn tag(bytes: &[u8]) -> Result<Tag<'_>, WireError> {
    let (mut key, mut kind): (&[u8], _) = (&[], 0);
    let (mut text, mut binary): (&[u8], &[u8]) = (&[], &[]);
    let (mut bool, mut int, mut double) = (false, 0, 0.0);
    fields(bytes, |field| {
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
        1 => TagValue::Bool(bool),
        2 => TagValue::Int(int),
        3 => TagValue::Double(double),
        4 => TagValue::Bytes(binary),
        _ => TagValue::Text(text),
    };
    Ok(Tag { key, value })
}

/// `google.protobuf.Timestamp` or `Duration`. One before 1970, or below zero, reads as zero.
fn nanos(bytes: &[u8]) -> Result<u64, WireError> {
    let (mut seconds, mut nanos) = (0, 0);
    fields(bytes, |field| {
        match field.number {
            1 => seconds = field.varint()?.cast_signed(),
            2 => nanos = field.varint()?.cast_signed(),
            _ => {}
        }
        Ok(())
    })?;
    let all = i128::from(seconds) * 1_000_000_000 + i128::from(nanos);
    Ok(u64::try_from(all.max(0)).unwrap_or(u64::MAX))
}
