//! Converts each `gen_ai.*` log record to a detached event (`common_model::span::detached_events`), which then follows
//! the same path as spans. Other log records are counted and dropped.

use super::validate::{RejectLocation, SpanRejectReason, SpanRejections};
use common_model::otlp::wire::{ProtobufError, ProtobufField, ProtobufReader, ProtobufValue};
use common_model::otlp::write::MessageWriter;
use common_model::span::detached_events::DETACHED_EVENT_KIND;
use common_model::time::UnixNanos;

/// Name prefix of the events that are accepted.
const EVENT_NAME_PREFIX: &[u8] = b"gen_ai.";

/// Attribute that holds the event name in SDKs that predate the `event_name` field.
const EVENT_NAME_KEY: &[u8] = b"event.name";

/// Key of the event attribute that holds a log body that is not a map.
const BODY_KEY: &[u8] = b"body";

/// Protobuf field numbers. Above the level of records and spans, logs and traces use the same numbers, so the resource
/// and scope are copied verbatim.
mod field_number {
    pub(super) const RESOURCES: u32 = 1;
    /// The `resource` or `scope` field of the enclosing message.
    pub(super) const RESOURCE_OR_SCOPE: u32 = 1;
    /// The scopes of a resource, or the records or spans of a scope.
    pub(super) const ITEMS: u32 = 2;

    pub(super) const KEY: u32 = 1;
    pub(super) const VALUE: u32 = 2;
    pub(super) const STRING_VALUE: u32 = 1;
    pub(super) const MAP_VALUE: u32 = 6;
    pub(super) const ENTRIES: u32 = 1;

    pub(super) const RECORD_TIME: u32 = 1;
    pub(super) const RECORD_BODY: u32 = 5;
    pub(super) const RECORD_ATTRIBUTES: u32 = 6;
    pub(super) const RECORD_DROPPED: u32 = 7;
    pub(super) const RECORD_TRACE_ID: u32 = 9;
    pub(super) const RECORD_SPAN_ID: u32 = 10;
    pub(super) const RECORD_OBSERVED: u32 = 11;
    pub(super) const RECORD_NAME: u32 = 12;

    pub(super) const SPAN_TRACE_ID: u32 = 1;
    pub(super) const SPAN_ID: u32 = 2;
    pub(super) const SPAN_KIND: u32 = 6;
    pub(super) const SPAN_START: u32 = 7;
    pub(super) const SPAN_EVENTS: u32 = 11;

    pub(super) const EVENT_TIME: u32 = 1;
    pub(super) const EVENT_NAME: u32 = 2;
    pub(super) const EVENT_ATTRIBUTES: u32 = 3;
    pub(super) const EVENT_DROPPED: u32 = 4;
}

/// The result of converting an `ExportLogsServiceRequest`.
#[derive(Default)]
pub(crate) struct ConvertedLogEvents {
    /// An `ExportTraceServiceRequest` of detached events, not yet validated.
    pub otlp: Vec<u8>,
    /// Events rejected because they do not reference a span.
    pub rejections: SpanRejections,
    /// Number of records that are not `gen_ai.*` events.
    pub other_records: u64,
}

impl ConvertedLogEvents {
    /// Converts a logs request. An event without a timestamp uses `now` for the purpose of finding its span.
    pub(crate) fn from_request(request: &[u8], now: UnixNanos) -> Result<Self, ProtobufError> {
        let mut events = Self::default();
        let mut out = MessageWriter::default();
        for_each_message(request, field_number::RESOURCES, |resource_logs| {
            convert_group(resource_logs, field_number::RESOURCES, &mut out, |scope_logs, out| {
                convert_group(scope_logs, field_number::ITEMS, out, |record, out| {
                    events.add(record, now, out)
                })
            })
        })?;
        events.otlp = out.finish();
        Ok(events)
    }

    pub(crate) fn has_events(&self) -> bool {
        !self.otlp.is_empty() || self.rejections.total() > 0
    }

    fn add(&mut self, message: &[u8], now: UnixNanos, out: &mut MessageWriter) -> Result<(), ProtobufError> {
        let record = LogRecordView::read(message)?;
        if !record.name.starts_with(EVENT_NAME_PREFIX) {
            self.other_records += 1;
        } else if record.trace_id.len() != 16 {
            self.rejections
                .add(RejectLocation::Span, SpanRejectReason::InvalidTraceId, 1);
        } else if record.span_id.len() != 8 {
            self.rejections
                .add(RejectLocation::Span, SpanRejectReason::InvalidSpanId, 1);
        } else {
            record.write_detached_event(now, out)?;
        }
        Ok(())
    }
}

/// Calls `visit` with each message of a repeated field.
fn for_each_message<'a>(
    message: &'a [u8],
    number: u32,
    mut visit: impl FnMut(&'a [u8]) -> Result<(), ProtobufError>,
) -> Result<(), ProtobufError> {
    let mut fields = ProtobufReader::new(message);
    while let Some(field) = fields.next_field()? {
        if field.number == number {
            visit(field.bytes()?)?;
        }
    }
    Ok(())
}

/// Returns the last value of a length-delimited field, if present.
fn last_value(message: &[u8], number: u32) -> Result<Option<&[u8]>, ProtobufError> {
    let mut found = None;
    for_each_message(message, number, |bytes| {
        found = Some(bytes);
        Ok(())
    })?;
    Ok(found)
}

/// Writes a resource or scope together with its items as converted by `convert_item`. Writes nothing if no item
/// produces output. The resource is kept because masking rules can be specific to a service.
fn convert_group(
    group: &[u8],
    field: u32,
    out: &mut MessageWriter,
    mut convert_item: impl FnMut(&[u8], &mut MessageWriter) -> Result<(), ProtobufError>,
) -> Result<(), ProtobufError> {
    let mut items = MessageWriter::default();
    for_each_message(group, field_number::ITEMS, |message| convert_item(message, &mut items))?;
    if !items.is_empty() {
        let open = out.open(field);
        if let Some(origin) = last_value(group, field_number::RESOURCE_OR_SCOPE)? {
            out.bytes(field_number::RESOURCE_OR_SCOPE, origin);
        }
        out.raw(&items.finish());
        out.close(open);
    }
    Ok(())
}

/// The relevant fields of an OTLP `LogRecord`.
#[derive(Default)]
struct LogRecordView<'a> {
    message: &'a [u8],
    name: &'a [u8],
    trace_id: &'a [u8],
    span_id: &'a [u8],
    /// The event time, or else the observed time. 0 if neither is set.
    time: u64,
    body: &'a [u8],
    dropped_attributes: u64,
}

impl<'a> LogRecordView<'a> {
    fn read(message: &'a [u8]) -> Result<Self, ProtobufError> {
        let mut record = Self {
            message,
            ..Self::default()
        };
        let mut fields = ProtobufReader::new(message);
        let mut observed = 0;
        while let Some(ProtobufField { number, value }) = fields.next_field()? {
            match (number, value) {
                (field_number::RECORD_TIME, ProtobufValue::Fixed64(time)) => record.time = time,
                (field_number::RECORD_OBSERVED, ProtobufValue::Fixed64(time)) => observed = time,
                (field_number::RECORD_BODY, ProtobufValue::Bytes(body)) => record.body = body,
                (field_number::RECORD_DROPPED, ProtobufValue::Varint(dropped)) => record.dropped_attributes = dropped,
                (field_number::RECORD_TRACE_ID, ProtobufValue::Bytes(id)) => record.trace_id = id,
                (field_number::RECORD_SPAN_ID, ProtobufValue::Bytes(id)) => record.span_id = id,
                (field_number::RECORD_NAME, ProtobufValue::Bytes(name)) if !name.is_empty() => record.name = name,
                (field_number::RECORD_ATTRIBUTES, ProtobufValue::Bytes(attribute)) if record.name.is_empty() => {
                    record.name = event_name_from(attribute)?.unwrap_or_default();
                }
                _ => {}
            }
        }
        if record.time == 0 {
            record.time = observed;
        }
        Ok(record)
    }

    fn write_detached_event(&self, now: UnixNanos, out: &mut MessageWriter) -> Result<(), ProtobufError> {
        let span = out.open(field_number::ITEMS);
        out.bytes(field_number::SPAN_TRACE_ID, self.trace_id);
        out.bytes(field_number::SPAN_ID, self.span_id);
        out.varint(field_number::SPAN_KIND, DETACHED_EVENT_KIND.0.cast_unsigned().into());
        out.fixed64(field_number::SPAN_START, if self.time == 0 { now.0 } else { self.time });
        let event = out.open(field_number::SPAN_EVENTS);
        out.fixed64(field_number::EVENT_TIME, self.time);
        out.bytes(field_number::EVENT_NAME, self.name);
        self.write_attributes(out)?;
        out.varint(field_number::EVENT_DROPPED, self.dropped_attributes);
        out.close(event);
        out.close(span);
        Ok(())
    }

    /// Writes the record's attributes, plus one attribute per key of its body.
    fn write_attributes(&self, out: &mut MessageWriter) -> Result<(), ProtobufError> {
        for_each_message(self.message, field_number::RECORD_ATTRIBUTES, |attribute| {
            if event_name_from(attribute)? != Some(self.name) {
                out.bytes(field_number::EVENT_ATTRIBUTES, attribute);
            }
            Ok(())
        })?;
        if let Some(map) = last_value(self.body, field_number::MAP_VALUE)? {
            return for_each_message(map, field_number::ENTRIES, |entry| {
                out.bytes(field_number::EVENT_ATTRIBUTES, entry);
                Ok(())
            });
        }
        if !self.body.is_empty() {
            let attribute = out.open(field_number::EVENT_ATTRIBUTES);
            out.bytes(field_number::KEY, BODY_KEY);
            out.bytes(field_number::VALUE, self.body);
            out.close(attribute);
        }
        Ok(())
    }
}

/// Returns the event name if this is the `event.name` attribute.
fn event_name_from(attribute: &[u8]) -> Result<Option<&[u8]>, ProtobufError> {
    if last_value(attribute, field_number::KEY)? != Some(EVENT_NAME_KEY) {
        return Ok(None);
    }
    last_value(
        last_value(attribute, field_number::VALUE)?.unwrap_or_default(),
        field_number::STRING_VALUE,
    )
}
