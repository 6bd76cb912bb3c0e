//! The only encoder of spans for the wire. It accepts spans field by field: a store writes the rows of its blocks and
//! heads without building [`Span`](common_model::span::Span)s, and [`super::owned_spans`] writes spans that already
//! exist.

use super::cursor::{put_signed, put_varint};
use super::error::WireError;
use super::span_table::{SpanTable, TRACES_VARIANT};
use super::string_table::StringTableWriter;
use super::{raw::RawBytes, span_tags as tags};
use crate::query::ScanStats;
use common_model::ids::{SpanId, TraceId};
use common_model::otlp::view::ValueView;
use common_model::span::{InstrumentationScope, Resource};
use common_model::value::{AttrValue, Attribute};
use hashbrown::HashMap;
use hashbrown::hash_map::Entry;
use std::string::FromUtf8Error;

/// The scalar fields of a span. Optional fields are empty or 0 when absent. Strings must be UTF-8, both here and in
/// [`SpanTableWriter`].
#[derive(Clone, Copy, Debug, Default)]
pub struct WireSpanFields<'s> {
    pub span_id: SpanId,
    pub parent: Option<SpanId>,
    pub name: &'s [u8],
    pub kind: i32,
    /// Nanoseconds since the Unix epoch.
    pub start: u64,
    pub end: u64,
    pub trace_state: &'s [u8],
    pub status: i32,
    pub status_message: &'s [u8],
    /// The flags, followed by the counts of dropped attributes, events and links.
    pub counts: [u32; 4],
    pub events: usize,
    pub links: usize,
}

/// An attribute value to be encoded.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum WireAttrValue<'s> {
    Text(&'s [u8]),
    /// Arrays and maps are sent as their original OTLP bytes, which the receiver decodes.
    View(ValueView<'s>),
    Array(&'s [AttrValue]),
    Map(&'s [Attribute]),
}

impl<'s> From<&'s AttrValue> for WireAttrValue<'s> {
    fn from(value: &'s AttrValue) -> Self {
        Self::View(match value {
            AttrValue::Empty => ValueView::Empty,
            AttrValue::Str(text) => ValueView::Str(text),
            AttrValue::Int(int) => ValueView::Int(*int),
            AttrValue::Bool(bool) => ValueView::Bool(*bool),
            AttrValue::Double(double) => ValueView::Double(*double),
            AttrValue::Bytes(bytes) => ValueView::Bytes(bytes),
            AttrValue::Array(values) => return Self::Array(values),
            AttrValue::Map(entries) => return Self::Map(entries),
        })
    }
}

/// Writes spans trace by trace. For each trace, call [`Self::begin_trace`] and then write its spans. For each span,
/// call [`Self::begin_span`], [`Self::write_origin`], [`Self::write_attributes`] and [`Self::write_optional_fields`].
/// Then call [`Self::begin_list`] twice, followed first by each [`Self::write_event`] and then by each
/// [`Self::write_link`], each with its attributes.
///
/// So far, spans have the same encoding in all schemas. A schema that changes it would have to be passed to the code
/// that writes them (`NodeResponsePart::Encoded` in `common-cluster`).
#[derive(Default)]
pub struct SpanTableWriter<'s> {
    /// The rank, id and span count of each trace.
    traces: Vec<(u64, TraceId, usize)>,
    strings: StringTableWriter<'s>,
    key_lists: Vec<u8>,
    key_list_count: u64,
    resources: OriginTableWriter,
    scopes: OriginTableWriter,
    rows: Vec<u8>,
}

/// A table of distinct resources or scopes.
#[derive(Default)]
struct OriginTableWriter {
    ids: HashMap<Vec<u8>, u32>,
    rows: Vec<u8>,
}

impl OriginTableWriter {
    /// Returns the id of `row`, adding it if it is new.
    fn intern(&mut self, row: Vec<u8>) -> u32 {
        let next = u32::try_from(self.ids.len()).unwrap_or(u32::MAX);
        match self.ids.entry(row) {
            Entry::Occupied(known) => *known.get(),
            Entry::Vacant(new) => {
                self.rows.extend_from_slice(new.key());
                *new.insert(next)
            }
        }
    }
}

impl<'s> SpanTableWriter<'s> {
    /// Returns the id of a resource, given as the bytes of a `ResourceSpans` message without spans.
    pub fn intern_resource(&mut self, message: &[u8]) -> u32 {
        self.resources.intern(otlp_row(message))
    }

    /// Returns the id of a scope, given as the bytes of a `ScopeSpans` message without spans.
    pub fn intern_scope(&mut self, message: &[u8]) -> u32 {
        self.scopes.intern(otlp_row(message))
    }

    /// Returns the id of a decoded resource.
    pub(super) fn intern_owned_resource(&mut self, resource: &'s Resource) -> u32 {
        let mut row = Vec::new();
        let strings = &mut self.strings;
        put_varint(&mut row, tags::FIELDS);
        put_varint(&mut row, resource.dropped_attributes_count.into());
        put_varint(&mut row, strings.intern(resource.schema_url.as_bytes()));
        put_map(&mut row, strings, &resource.attributes);
        self.resources.intern(row)
    }

    /// Returns the id of a decoded scope.
    pub(super) fn intern_owned_scope(&mut self, scope: &'s InstrumentationScope) -> u32 {
        let mut row = Vec::new();
        let strings = &mut self.strings;
        put_varint(&mut row, tags::FIELDS);
        put_varint(&mut row, strings.intern(scope.name.as_bytes()));
        put_varint(&mut row, strings.intern(scope.version.as_bytes()));
        put_varint(&mut row, scope.dropped_attributes_count.into());
        put_varint(&mut row, strings.intern(scope.schema_url.as_bytes()));
        put_map(&mut row, strings, &scope.attributes);
        self.scopes.intern(row)
    }

    /// Adds a list of attribute keys and returns its id. A key of `None` means that the value is a map whose entries
    /// are themselves attributes. Callers should add each distinct list only once.
    pub fn add_key_list(&mut self, keys: impl ExactSizeIterator<Item = Option<&'s [u8]>>) -> u64 {
        put_varint(&mut self.key_lists, keys.len() as u64);
        for key in keys {
            let number = key.map_or(tags::INLINE_MAP_KEY, |key| self.strings.intern(key) + 1);
            put_varint(&mut self.key_lists, number);
        }
        self.key_list_count += 1;
        self.key_list_count - 1
    }

    /// Begins a trace.
    pub fn begin_trace(&mut self, rank: u64, id: TraceId) {
        self.traces.push((rank, id, 0));
    }

    /// Begins a span of the current trace.
    pub fn begin_span(&mut self, span: &WireSpanFields<'s>) {
        let trace_index = self.traces.len().saturating_sub(1);
        if let Some((_, _, spans)) = self.traces.last_mut() {
            *spans += 1;
        }
        let out = &mut self.rows;
        put_varint(out, presence_bits(span));
        put_varint(out, trace_index as u64);
        out.extend_from_slice(&span.span_id.0);
        if let Some(parent) = &span.parent {
            out.extend_from_slice(&parent.0);
        }
        put_varint(out, self.strings.intern(span.name));
        put_signed(out, span.kind.into());
        out.extend_from_slice(&span.start.to_le_bytes());
        put_varint(out, span.end.wrapping_sub(span.start));
    }

    /// Writes the ids of the span's resource and scope.
    pub fn write_origin(&mut self, resource: u32, scope: u32) {
        put_varint(&mut self.rows, resource.into());
        put_varint(&mut self.rows, scope.into());
    }

    /// Writes the attributes of a span, event or link: the id of their key list, and one value per key.
    pub fn write_attributes(&mut self, key_list_id: u64, values: impl Iterator<Item = WireAttrValue<'s>>) {
        put_varint(&mut self.rows, key_list_id);
        values.for_each(|value| put_value(&mut self.rows, &mut self.strings, value));
    }

    /// Writes the trace state, status, flags and dropped counts, if the span has them.
    pub fn write_optional_fields(&mut self, span: &WireSpanFields<'s>) {
        let bits = presence_bits(span);
        let out = &mut self.rows;
        if bits & tags::TRACE_STATE != 0 {
            put_varint(out, self.strings.intern(span.trace_state));
        }
        if bits & tags::STATUS != 0 {
            put_signed(out, span.status.into());
            put_varint(out, self.strings.intern(span.status_message));
        }
        if bits & tags::COUNTS != 0 {
            span.counts.iter().for_each(|count| put_varint(out, (*count).into()));
        }
    }

    /// Begins the list of a span's events, or of its links. `count` items must follow.
    pub fn begin_list(&mut self, count: usize) {
        if count > 0 {
            put_varint(&mut self.rows, count as u64);
        }
    }

    /// Writes an event of a span that starts at `start`. Both times are in nanoseconds. The event time is stored as an
    /// offset, because it is usually shortly after the start.
    pub fn write_event(&mut self, start: u64, time: u64, name: &'s [u8], dropped_attributes: u32) {
        put_varint(&mut self.rows, time.wrapping_sub(start));
        put_varint(&mut self.rows, self.strings.intern(name));
        put_varint(&mut self.rows, dropped_attributes.into());
    }

    /// Writes a link.
    pub fn write_link(
        &mut self,
        trace: TraceId,
        span: SpanId,
        trace_state: &'s [u8],
        flags: u32,
        dropped_attributes: u32,
    ) {
        self.rows.extend_from_slice(&trace.0);
        self.rows.extend_from_slice(&span.0);
        put_varint(&mut self.rows, self.strings.intern(trace_state));
        put_varint(&mut self.rows, flags.into());
        put_varint(&mut self.rows, dropped_attributes.into());
    }

    /// Encodes the traces as a query result that [`super::decode_result`] can read.
    ///
    /// # Errors
    /// Fails if encoding fails or a string is not UTF-8.
    pub fn finish(self, stats: ScanStats) -> Result<Vec<u8>, WireError> {
        let encoded = self.with_table(|traces, table| {
            let bytes = [table.lengths.0, table.spans.0, table.resources.0].map(<[u8]>::len);
            let capacity = table.texts.len() + bytes.iter().sum::<usize>() + 48 * traces.len() + (1 << 10);
            postcard::to_extend(&(TRACES_VARIANT, traces, table, stats), Vec::with_capacity(capacity))
        });
        let encode_error = |error: &dyn std::fmt::Display| WireError::Encode(error.to_string());
        encoded
            .map_err(|error| encode_error(&error))?
            .map_err(|error| encode_error(&error))
    }

    /// Calls `write` with the rank, id and span count of each trace, and with the span table.
    ///
    /// # Errors
    /// Fails if a string is not UTF-8.
    pub(super) fn with_table<T>(
        self,
        write: impl FnOnce(&[(u64, TraceId, usize)], &SpanTable<'_>) -> T,
    ) -> Result<T, FromUtf8Error> {
        let (strings, lengths) = self.strings.finish()?;
        let table = SpanTable {
            texts: &strings,
            lengths: RawBytes(&lengths),
            traces: self.traces.iter().map(|(_, id, _)| *id).collect(),
            key_lists: RawBytes(&self.key_lists),
            resources: RawBytes(&self.resources.rows),
            scopes: RawBytes(&self.scopes.rows),
            count: self.traces.iter().map(|(_, _, spans)| spans).sum(),
            spans: RawBytes(&self.rows),
        };
        Ok(write(&self.traces, &table))
    }
}

fn otlp_row(message: &[u8]) -> Vec<u8> {
    let mut row = Vec::with_capacity(message.len() + 6);
    put_varint(&mut row, tags::OTLP);
    put_bytes(&mut row, message);
    row
}

fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    put_varint(out, bytes.len() as u64);
    out.extend_from_slice(bytes);
}

/// Appends attributes with inline keys. Equal attributes produce equal bytes.
fn put_map<'s>(out: &mut Vec<u8>, strings: &mut StringTableWriter<'s>, entries: &'s [Attribute]) {
    put_varint(out, entries.len() as u64);
    for entry in entries {
        put_varint(out, strings.intern(entry.key.as_bytes()));
        put_value(out, strings, (&entry.value).into());
    }
}

fn put_value<'s>(out: &mut Vec<u8>, strings: &mut StringTableWriter<'s>, value: WireAttrValue<'s>) {
    match value {
        WireAttrValue::Text(text) => put_text(out, strings, text),
        WireAttrValue::View(view) => put_view(out, strings, view),
        WireAttrValue::Array(values) => {
            out.push(tags::ARRAY);
            put_varint(out, values.len() as u64);
            values.iter().for_each(|value| put_value(out, strings, value.into()));
        }
        WireAttrValue::Map(entries) => {
            out.push(tags::MAP);
            put_map(out, strings, entries);
        }
    }
}

fn put_text<'s>(out: &mut Vec<u8>, strings: &mut StringTableWriter<'s>, text: &'s [u8]) {
    out.push(tags::TEXT);
    put_varint(out, strings.intern(text));
}

fn put_view<'s>(out: &mut Vec<u8>, strings: &mut StringTableWriter<'s>, value: ValueView<'s>) {
    match value {
        ValueView::Empty => out.push(tags::EMPTY),
        ValueView::Str(text) => put_text(out, strings, text.as_bytes()),
        ValueView::Int(int) => {
            out.push(tags::INT);
            put_signed(out, int);
        }
        ValueView::Bool(false) => out.push(tags::FALSE),
        ValueView::Bool(true) => out.push(tags::TRUE),
        ValueView::Double(double) => {
            out.push(tags::DOUBLE);
            out.extend_from_slice(&double.to_bits().to_le_bytes());
        }
        ValueView::Bytes(bytes) => {
            out.push(tags::BYTES);
            put_bytes(out, bytes);
        }
        ValueView::Array(list) => {
            out.push(tags::OTLP_ARRAY);
            put_bytes(out, list);
        }
        ValueView::Map(list) => {
            out.push(tags::OTLP_MAP);
            put_bytes(out, list);
        }
    }
}

fn presence_bits(span: &WireSpanFields<'_>) -> u64 {
    let bit = |bit, is_set| if is_set { bit } else { 0 };
    bit(tags::PARENT, span.parent.is_some())
        | bit(tags::TRACE_STATE, !span.trace_state.is_empty())
        | bit(tags::STATUS, span.status != 0 || !span.status_message.is_empty())
        | bit(tags::COUNTS, span.counts != [0; 4])
        | bit(tags::EVENTS, span.events > 0)
        | bit(tags::LINKS, span.links > 0)
}
