//! Borrowed views of OTLP messages. Each `read` makes one pass over one message, and nested messages stay raw bytes
//! until they are needed. As in standard protobuf, the last occurrence of a scalar field wins and unknown fields are
//! skipped. A repeated `value` within one attribute is not merged: the last one wins there too.

use super::wire::{ProtobufError, ProtobufField, ProtobufReader};
use crate::span::SPAN_TYPE_KEY;

/// Maximum nesting depth of arrays and maps within a value. Deeper messages are rejected.
pub const MAX_VALUE_DEPTH: usize = 64;

/// An `AnyValue` whose arrays and maps have not been parsed yet.
#[derive(Debug, Clone, Copy, PartialEq, Default)]
pub enum ValueView<'a> {
    #[default]
    Empty,
    Str(&'a str),
    Bool(bool),
    Int(i64),
    Double(f64),
    Bytes(&'a [u8]),
    /// The bytes of an `ArrayValue`
    Array(&'a [u8]),
    /// The bytes of a `KeyValueList`
    Map(&'a [u8]),
}

impl<'a> ValueView<'a> {
    /// Reads the bytes of an `AnyValue`.
    #[inline]
    pub fn read(message: &'a [u8]) -> Result<Self, ProtobufError> {
        let mut fields = ProtobufReader::new(message);
        let mut value = Self::Empty;
        while let Some(field) = fields.next_field()? {
            value = match field.number {
                1 => Self::Str(field.text()?),
                2 => Self::Bool(field.varint()? != 0),
                3 => Self::Int(field.varint()?.cast_signed()),
                4 => Self::Double(f64::from_bits(field.fixed64()?)),
                5 => Self::Array(field.bytes()?),
                6 => Self::Map(field.bytes()?),
                7 => Self::Bytes(field.bytes()?),
                _ => continue,
            };
        }
        Ok(value)
    }

    /// Validates arrays and maps recursively. Fails if they are malformed or nested deeper than `depth`.
    pub fn check(&self, depth: usize) -> Result<(), ProtobufError> {
        let (list, is_map) = match self {
            Self::Array(list) => (list, false),
            Self::Map(list) => (list, true),
            _ => return Ok(()),
        };
        let inner_depth = depth.checked_sub(1).ok_or(ProtobufError::TooDeep)?;
        let mut fields = ProtobufReader::new(list);
        while let Some(field) = fields.next_field()? {
            match (field.number, is_map) {
                (1, false) => Self::read(field.bytes()?)?.check(inner_depth)?,
                (1, true) => AttrView::read(field.bytes()?)?.value.check(inner_depth)?,
                _ => {}
            }
        }
        Ok(())
    }
}

/// A `KeyValue`.
#[derive(Debug, Clone, Copy, PartialEq, Default)]
pub struct AttrView<'a> {
    pub key: &'a str,
    pub value: ValueView<'a>,
}

impl<'a> AttrView<'a> {
    #[inline]
    pub fn read(message: &'a [u8]) -> Result<Self, ProtobufError> {
        let mut fields = ProtobufReader::new(message);
        let mut attr = Self::default();
        while let Some(field) = fields.next_field()? {
            match field.number {
                1 => attr.key = field.text()?,
                2 => attr.value = ValueView::read(field.bytes()?)?,
                _ => {}
            }
        }
        Ok(attr)
    }
}

/// The scalar fields of a `Span`. The lengths of ids are not validated.
#[derive(Debug, Clone, Copy, PartialEq, Default)]
pub struct SpanView<'a> {
    pub trace_id: &'a [u8],
    pub span_id: &'a [u8],
    pub parent_span_id: &'a [u8],
    pub trace_state: &'a str,
    pub flags: u32,
    pub name: &'a str,
    pub kind: i32,
    pub start: u64,
    pub end: u64,
    pub dropped_attributes_count: u32,
    pub dropped_events_count: u32,
    pub dropped_links_count: u32,
    pub status_code: i32,
    pub status_message: &'a str,
}

/// The repeated fields of a `Span`. The buffers are reused from span to span.
#[derive(Debug, Default)]
pub struct SpanRepeatedFields<'a> {
    pub attributes: Vec<AttrView<'a>>,
    /// The bytes of each `Span.Event`
    pub events: Vec<&'a [u8]>,
    /// The bytes of each `Span.Link`
    pub links: Vec<&'a [u8]>,
}

impl<'a> SpanView<'a> {
    /// Reads a `Span`; `lists` is cleared first. Its type becomes the attribute [`SPAN_TYPE_KEY`].
    pub fn read(message: &'a [u8], lists: &mut SpanRepeatedFields<'a>) -> Result<Self, ProtobufError> {
        lists.attributes.clear();
        lists.events.clear();
        lists.links.clear();
        let mut span = Self::default();
        let mut span_type = "";
        let mut fields = ProtobufReader::new(message);
        while let Some(field) = fields.next_field()? {
            match field.number {
                1 => span.trace_id = field.bytes()?,
                2 => span.span_id = field.bytes()?,
                3 => span.trace_state = field.text()?,
                4 => span.parent_span_id = field.bytes()?,
                5 => span.name = field.text()?,
                6 => span.kind = field.low32()?.cast_signed(),
                7 => span.start = field.fixed64()?,
                8 => span.end = field.fixed64()?,
                9 => lists.attributes.push(AttrView::read(field.bytes()?)?),
                10 => span.dropped_attributes_count = field.low32()?,
                11 => lists.events.push(field.bytes()?),
                12 => span.dropped_events_count = field.low32()?,
                13 => lists.links.push(field.bytes()?),
                14 => span.dropped_links_count = field.low32()?,
                15 => span.read_status(field.bytes()?)?,
                16 => span.flags = field.fixed32()?,
                17 => span_type = field.text()?,
                _ => {}
            }
        }
        if !span_type.is_empty() {
            lists.attributes.retain(|attribute| attribute.key != SPAN_TYPE_KEY);
            lists.attributes.push(AttrView {
                key: SPAN_TYPE_KEY,
                value: ValueView::Str(span_type),
            });
        }
        Ok(span)
    }

    fn read_status(&mut self, message: &'a [u8]) -> Result<(), ProtobufError> {
        let mut fields = ProtobufReader::new(message);
        while let Some(field) = fields.next_field()? {
            match field.number {
                2 => self.status_message = field.text()?,
                3 => self.status_code = field.low32()?.cast_signed(),
                _ => {}
            }
        }
        Ok(())
    }
}

/// A `Span.Event`.
#[derive(Debug, Clone, Copy, PartialEq, Default)]
pub struct EventView<'a> {
    pub time: u64,
    pub name: &'a str,
    pub dropped_attributes_count: u32,
}

impl<'a> EventView<'a> {
    /// Reads an event; its attributes replace those in `attributes`.
    pub fn read(message: &'a [u8], attributes: &mut Vec<AttrView<'a>>) -> Result<Self, ProtobufError> {
        attributes.clear();
        let mut event = Self::default();
        let mut fields = ProtobufReader::new(message);
        while let Some(field) = fields.next_field()? {
            match field.number {
                1 => event.time = field.fixed64()?,
                2 => event.name = field.text()?,
                3 => attributes.push(AttrView::read(field.bytes()?)?),
                4 => event.dropped_attributes_count = field.low32()?,
                _ => {}
            }
        }
        Ok(event)
    }
}

/// A `Span.Link`. The lengths of ids are not validated.
#[derive(Debug, Clone, Copy, PartialEq, Default)]
pub struct LinkView<'a> {
    pub trace_id: &'a [u8],
    pub span_id: &'a [u8],
    pub trace_state: &'a str,
    pub dropped_attributes_count: u32,
    pub flags: u32,
}

impl<'a> LinkView<'a> {
    /// Reads a link; its attributes replace those in `attributes`.
    pub fn read(message: &'a [u8], attributes: &mut Vec<AttrView<'a>>) -> Result<Self, ProtobufError> {
        attributes.clear();
        let mut link = Self::default();
        let mut fields = ProtobufReader::new(message);
        while let Some(field) = fields.next_field()? {
            match field.number {
                1 => link.trace_id = field.bytes()?,
                2 => link.span_id = field.bytes()?,
                3 => link.trace_state = field.text()?,
                4 => attributes.push(AttrView::read(field.bytes()?)?),
                5 => link.dropped_attributes_count = field.low32()?,
                6 => link.flags = field.fixed32()?,
                _ => {}
            }
        }
        Ok(link)
    }
}

/// A `Resource`, or an `InstrumentationScope`, which also has a name and a version.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct OriginView<'a> {
    pub name: &'a str,
    pub version: &'a str,
    pub attributes: Vec<AttrView<'a>>,
    pub dropped_attributes_count: u32,
}

impl<'a> OriginView<'a> {
    /// Adds the fields of a `Resource` message.
    pub fn read_resource(&mut self, message: &'a [u8]) -> Result<(), ProtobufError> {
        let mut fields = ProtobufReader::new(message);
        while let Some(field) = fields.next_field()? {
            match field.number {
                1 => self.attributes.push(AttrView::read(field.bytes()?)?),
                2 => self.dropped_attributes_count = field.low32()?,
                _ => {}
            }
        }
        Ok(())
    }

    /// Adds the fields of an `InstrumentationScope` message.
    pub fn read_scope(&mut self, message: &'a [u8]) -> Result<(), ProtobufError> {
        let mut fields = ProtobufReader::new(message);
        while let Some(field) = fields.next_field()? {
            match field.number {
                1 => self.name = field.text()?,
                2 => self.version = field.text()?,
                3 => self.attributes.push(AttrView::read(field.bytes()?)?),
                4 => self.dropped_attributes_count = field.low32()?,
                _ => {}
            }
        }
        Ok(())
    }
}

/// A group of an OTLP request: `ResourceSpans` (whose items are `ScopeSpans`) or `ScopeSpans` (whose items are spans).
#[derive(Debug, Clone, Default, PartialEq)]
pub struct GroupView<'a> {
    /// The bytes of each `Resource` or `InstrumentationScope` message (protobuf merges repeated ones).
    pub origin: Vec<&'a [u8]>,
    /// The bytes of each `ScopeSpans` or `Span`.
    pub items: Vec<&'a [u8]>,
    pub schema_url: &'a str,
}

impl<'a> GroupView<'a> {
    pub fn read(message: &'a [u8]) -> Result<Self, ProtobufError> {
        let mut group = Self::default();
        let mut fields = ProtobufReader::new(message);
        while let Some(field) = fields.next_field()? {
            group.add_field(&field)?;
        }
        Ok(group)
    }

    /// Adds one field of the message.
    pub fn add_field(&mut self, field: &ProtobufField<'a>) -> Result<(), ProtobufError> {
        match field.number {
            1 => self.origin.push(field.bytes()?),
            2 => self.items.push(field.bytes()?),
            3 => self.schema_url = field.text()?,
            _ => {}
        }
        Ok(())
    }
}

/// Iterates over the `ResourceSpans` messages of an `ExportTraceServiceRequest` (or `TracesData`). The caller must stop
/// at the first error.
pub fn resource_spans(request: &[u8]) -> impl Iterator<Item = Result<&[u8], ProtobufError>> {
    let mut fields = ProtobufReader::new(request);
    let fields = std::iter::from_fn(move || fields.next_field().transpose());
    let groups = fields.filter(|field| field.as_ref().map_or(true, |field| field.number == 1));
    groups.map(|field| field?.bytes())
}
