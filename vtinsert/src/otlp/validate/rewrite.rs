//! Copies a message without its invalid spans and weight attributes, and with the types of spans as attributes. All other
//! bytes are preserved, except for the lengths of the enclosing messages. Unknown groups (wire types 3 and 4) between
//! them are dropped.

use super::check::{SPAN_ATTRIBUTES, SPAN_TYPE, SpanChecker, has_key};
use super::framing::{self, FramingReader, MalformedRequest};
use super::reason::RejectLocation;
use common_model::otlp::write::MessageWriter;
use common_model::span::SPAN_TYPE_KEY;
use common_model::span::weight::WEIGHT_KEY;

/// Returns `body` without the parts that `checker` rejects. The checks are run a second time instead of being recorded:
/// invalid requests are rare, and a list of removals could be larger than the request. A request from which
/// nothing must be removed needs no `checker`.
pub(super) fn rebuild(checker: Option<&SpanChecker>, body: &[u8]) -> Result<Vec<u8>, MalformedRequest> {
    let mut out = MessageWriter::with_capacity(body.len());
    let mut request = FramingReader::new(body, body);
    while let Some(item) = request.next_item()? {
        if item.number == framing::RESOURCE_SPANS {
            copy_resource_spans(checker, item.bytes()?, body, &mut out)?;
        } else {
            out.raw(item.raw);
        }
    }
    Ok(out.finish())
}

fn copy_resource_spans(
    checker: Option<&SpanChecker>,
    group: &[u8],
    body: &[u8],
    out: &mut MessageWriter,
) -> Result<(), MalformedRequest> {
    if let Some(checker) = checker
        && checker.check_group(group, body, RejectLocation::Resource)?.is_err()
    {
        return Ok(());
    }
    let open = out.open(framing::RESOURCE_SPANS);
    let mut items = FramingReader::new(group, body);
    while let Some(item) = items.next_item()? {
        if item.number == framing::ITEMS {
            copy_scope_spans(checker, item.bytes()?, body, out)?;
        } else {
            out.raw(item.raw);
        }
    }
    out.close(open);
    Ok(())
}

fn copy_scope_spans(
    checker: Option<&SpanChecker>,
    group: &[u8],
    body: &[u8],
    out: &mut MessageWriter,
) -> Result<(), MalformedRequest> {
    if let Some(checker) = checker
        && checker.check_group(group, body, RejectLocation::Scope)?.is_err()
    {
        return Ok(());
    }
    let open = out.open(framing::ITEMS);
    let mut items = FramingReader::new(group, body);
    while let Some(item) = items.next_item()? {
        if item.number != framing::ITEMS {
            out.raw(item.raw);
            continue;
        }
        let span = item.bytes()?;
        match checker.map(|checker| checker.check_span(span)) {
            None => copy_span(span, false, body, out)?,
            Some(Ok(valid)) if valid.has_weight || valid.has_type => copy_span(span, valid.has_weight, body, out)?,
            Some(Ok(_)) => out.raw(item.raw),
            Some(Err(_)) => {}
        }
    }
    out.close(open);
    Ok(())
}

/// Copies a span with its type as an attribute, which replaces any that has the same key. Without `drops_weight`, any
/// client could make one span count as a million.
fn copy_span(span: &[u8], drops_weight: bool, body: &[u8], out: &mut MessageWriter) -> Result<(), MalformedRequest> {
    let span_type = find_type(span, body)?;
    let is_dropped = |attribute: &[u8]| {
        (drops_weight && has_key(attribute, WEIGHT_KEY)) || (!span_type.is_empty() && has_key(attribute, SPAN_TYPE_KEY))
    };
    let open = out.open(framing::ITEMS);
    let mut items = FramingReader::new(span, body);
    while let Some(item) = items.next_item()? {
        match item.number {
            SPAN_TYPE => {}
            SPAN_ATTRIBUTES if is_dropped(item.bytes()?) => {}
            _ => out.raw(item.raw),
        }
    }
    if !span_type.is_empty() {
        out.string_attribute(SPAN_ATTRIBUTES, SPAN_TYPE_KEY, span_type);
    }
    out.close(open);
    Ok(())
}

/// Returns the last occurrence of the field, or nothing.
fn find_type<'a>(span: &'a [u8], body: &'a [u8]) -> Result<&'a [u8], MalformedRequest> {
    let mut span_type: &[u8] = &[];
    let mut items = FramingReader::new(span, body);
    while let Some(item) = items.next_item()? {
        if item.number == SPAN_TYPE {
            span_type = item.bytes()?;
        }
    }
    Ok(span_type)
}
