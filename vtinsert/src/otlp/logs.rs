//! Log records that are `gen_ai.*` events, into carriers (`common::span::carried`): one for each. From there on they go the way of
//! spans. Other logs are counted, and not taken.

use super::validate::{Place, Reason, Rejections};
use common::otlp::wire::{Field, Fields, Value, WireError};
use common::otlp::write::MessageWriter;
use common::span::carried::CARRIER;
use common::time::UnixNanos;

/// How the names of the events begin that are taken.
const PREFIX: &[u8] = b"gen_ai.";

/// Where SDKs put the name that are older than the field for it.
const EVENT_NAME: &[u8] = b"event.name";

/// The attribute of an event for a body that is no map.
const BODY: &[u8] = b"body";

/// Numbers of fields. Above records and spans, logs and traces have the same: what is not a list is copied.
mod number {
    pub(super) const RESOURCES: u32 = 1;
    /// The resource or the scope of a list
    pub(super) const ORIGIN: u32 = 1;
    /// Scopes of a resource, and records or spans of a scope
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

/// What is made of an `ExportLogsServiceRequest`.
#[derive(Default)]
pub(crate) struct Carriers {
    /// An `ExportTraceServiceRequest`, still to be validated
    pub otlp: Vec<u8>,
    /// Events that name no span
    pub rejections: Rejections,
    /// Records that are no such events
    pub others: u64,
}

impl Carriers {
    /// Events without a time count as of `now` while they look for their span.
    pub(crate) fn of(request: &[u8], now: UnixNanos) -> Result<Self, WireError> {
        let (mut carriers, mut out) = (Self::default(), MessageWriter::default());
        each(request, number::RESOURCES, |of_resource| {
            copy_list(of_resource, number::RESOURCES, &mut out, |of_scope, out| {
                copy_list(of_scope, number::ITEMS, out, |record, out| {
                    carriers.add(record, now, out)
                })
            })
        })?;
        carriers.otlp = out.finish();
        Ok(carriers)
    }

    pub(crate) fn has_events(&self) -> bool {
        !self.otlp.is_empty() || self.rejections.total() > 0
    }

    fn add(&mut self, message: &[u8], now: UnixNanos, out: &mut MessageWriter) -> Result<(), WireError> {
        let record = Record::read(message)?;
        if !record.name.starts_with(PREFIX) {
            self.others += 1;
        } else if record.trace_id.len() != 16 {
            self.rejections.add(Place::Span, Reason::TraceId, 1);
        } else if record.span_id.len() != 8 {
            self.rejections.add(Place::Span, Reason::SpanId, 1);
        } else {
            record.write_carrier(now, out)?;
        }
        Ok(())
    }
}

/// Calls `visit` with each message of a repeated field.
fn each<'a>(
    message: &'a [u8],
    number: u32,
    mut visit: impl FnMut(&'a [u8]) -> Result<(), WireError>,
) -> Result<(), WireError> {
    let mut fields = Fields::new(message);
    while let Some(field) = fields.next_field()? {
        if field.number == number {
            visit(field.bytes()?)?;
        }
    }
    Ok(())
}

/// The message or the text that a field has, if it is there.
fn last(message: &[u8], number: u32) -> Result<Option<&[u8]>, WireError> {
    let mut found = None;
    each(message, number, |bytes| {
        found = Some(bytes);
        Ok(())
    })?;
    Ok(found)
}

/// Writes a resource or a scope with what `item` makes of its items, unless that is nothing. Rules of masks may be for one service.
fn copy_list(
    list: &[u8],
    field: u32,
    out: &mut MessageWriter,
    mut item: impl FnMut(&[u8], &mut MessageWriter) -> Result<(), WireError>,
) -> Result<(), WireError> {
    let mut items = MessageWriter::default();
    each(list, number::ITEMS, |message| item(message, &mut items))?;
    if !items.is_empty() {
        let open = out.open(field);
        if let Some(origin) = last(list, number::ORIGIN)? {
            out.bytes(number::ORIGIN, origin);
        }
        out.raw(&items.finish());
        out.close(open);
    }
    Ok(())
}

/// A `LogRecord`.
#[derive(Default)]
struct Record<'a> {
    message: &'a [u8],
    name: &'a [u8],
    trace_id: &'a [u8],
    span_id: &'a [u8],
    /// When it happened, or else when it was observed; 0 where neither is said
    time: u64,
    body: &'a [u8],
    dropped: u64,
}

impl<'a> Record<'a> {
    fn read(message: &'a [u8]) -> Result<Self, WireError> {
        let mut record = Self {
            message,
            ..Self::default()
        };
        let (mut fields, mut observed) = (Fields::new(message), 0);
        while let Some(Field { number, value }) = fields.next_field()? {
            match (number, value) {
                (number::RECORD_TIME, Value::Fixed64(time)) => record.time = time,
                (number::RECORD_OBSERVED, Value::Fixed64(time)) => observed = time,
                (number::RECORD_BODY, Value::Bytes(body)) => record.body = body,
                (number::RECORD_DROPPED, Value::Varint(dropped)) => record.dropped = dropped,
                (number::RECORD_TRACE_ID, Value::Bytes(id)) => record.trace_id = id,
                (number::RECORD_SPAN_ID, Value::Bytes(id)) => record.span_id = id,
                (number::RECORD_NAME, Value::Bytes(name)) if !name.is_empty() => record.name = name,
                (number::RECORD_ATTRIBUTES, Value::Bytes(attribute)) if record.name.is_empty() => {
                    record.name = name_in(attribute)?.unwrap_or_default();
                }
                _ => {}
            }
        }
        if record.time == 0 {
            record.time = observed;
        }
        Ok(record)
    }

    fn write_carrier(&self, now: UnixNanos, out: &mut MessageWriter) -> Result<(), WireError> {
        let span = out.open(number::ITEMS);
        out.bytes(number::SPAN_TRACE_ID, self.trace_id);
        out.bytes(number::SPAN_ID, self.span_id);
        out.varint(number::SPAN_KIND, CARRIER.0.cast_unsigned().into());
        out.fixed64(number::SPAN_START, if self.time == 0 { now.0 } else { self.time });
        let event = out.open(number::SPAN_EVENTS);
        out.fixed64(number::EVENT_TIME, self.time);
        out.bytes(number::EVENT_NAME, self.name);
        self.write_attributes(out)?;
        out.varint(number::EVENT_DROPPED, self.dropped);
        out.close(event);
        out.close(span);
        Ok(())
    }

    /// Its own attributes, and one for each key of its body.
    fn write_attributes(&self, out: &mut MessageWriter) -> Result<(), WireError> {
        each(self.message, number::RECORD_ATTRIBUTES, |attribute| {
            if name_in(attribute)? != Some(self.name) {
                out.bytes(number::EVENT_ATTRIBUTES, attribute);
            }
            Ok(())
        })?;
        if let Some(map) = last(self.body, number::MAP_VALUE)? {
            return each(map, number::ENTRIES, |entry| {
                out.bytes(number::EVENT_ATTRIBUTES, entry);
                Ok(())
            });
        }
        if !self.body.is_empty() {
            let attribute = out.open(number::EVENT_ATTRIBUTES);
            out.bytes(number::KEY, BODY);
            out.bytes(number::VALUE, self.body);
            out.close(attribute);
        }
        Ok(())
    }
}

/// The name of the event, if this is the attribute that says it.
fn name_in(attribute: &[u8]) -> Result<Option<&[u8]>, WireError> {
    if last(attribute, number::KEY)? != Some(EVENT_NAME) {
        return Ok(None);
    }
    last(
        last(attribute, number::VALUE)?.unwrap_or_default(),
        number::STRING_VALUE,
    )
}
