//! Writes whole spans directly as JSON lines. The output is the same as for their rows, but skipping the rows makes
//! large exports several times faster.

use common_model::ids::{SpanId, TraceId};
use common_model::invariant::DebugUnwrap;
use common_model::span::{Resource, SERVICE_NAME, Span, SpanEvent, SpanLink};
use common_model::value::{AttrValue, Attribute, find_path, write_double};
use common_plan::query::{AttrLevel, EMPTY_TEXT, attribute_text, has_text};
use hashbrown::HashMap;
use std::fmt::Write as _;
use std::sync::Arc;

use super::NO_MESSAGE;
use super::flatten::flatten;
use super::name_table::{AttrLocation, FieldNameTable, own};
use super::span_rows::shared_text;
use super::stream::StreamNameCache;
use crate::exec::{ArcStr, json};
use crate::value::write_rfc3339;

/// The value of one field of the current span.
#[derive(Clone, Copy)]
enum LineCell<'s> {
    /// No output. Also shadows later cells of the same field.
    Hidden,
    Text(&'s str),
    Value(&'s AttrValue),
    Number(u64),
    Signed(i64),
    TraceId(TraceId),
    SpanId(SpanId),
    /// A timestamp in Unix nanoseconds.
    Time(i64),
    /// The name and the id of a stream, by its index in `LineCells::streams`.
    Stream(usize),
    StreamId(usize),
    /// A byte range of `LineCells::encoded`, including the quotes.
    Encoded(usize, usize),
}

/// A field id and its value. If a field has several cells, the first one wins.
type FieldCell<'s> = (u32, LineCell<'s>);

/// Writes spans as JSON lines.
pub struct SpanLineWriter {
    streams: StreamNameCache,
    names: FieldNameTable,
}

/// Working state for writing one batch of spans.
#[derive(Default)]
struct LineCells<'s> {
    streams: Vec<(ArcStr, ArcStr)>,
    /// The JSON-encoded attribute values of the resources, each encoded once.
    encoded: String,
    /// The cells of each resource, keyed by its address.
    resources: HashMap<usize, Vec<FieldCell<'s>>>,
    /// The cells of all spans in order. `ends` holds the end offset of each span's cells.
    cells: Vec<FieldCell<'s>>,
    ends: Vec<usize>,
}

impl SpanLineWriter {
    pub fn new(streams: StreamNameCache) -> Self {
        Self {
            streams,
            names: FieldNameTable::default(),
        }
    }

    /// Appends one line per span: an object with `_time`, `_stream_id`, `_stream` and `_msg`, followed by the other
    /// fields sorted by name.
    pub fn write(&mut self, spans: &[Span], out: &mut String) {
        self.names.clear_if_full();
        let mut lines = LineCells::default();
        for span in spans {
            self.fill(span, &mut lines);
            lines.ends.push(lines.cells.len());
        }
        self.names.update_ranks();
        let mut start = 0;
        let mut fields = Vec::new();
        for end in &lines.ends {
            let cells = lines.cells.get(start..*end).debug_unwrap_or_default();
            start = *end;
            fields.clear();
            fields.extend(cells.iter().map(|(field, _)| *field));
            let line_start = out.len();
            for (name, index) in self.names.in_output_order(&fields) {
                if let Some((_, cell)) = cells.get(index)
                    && !matches!(cell, LineCell::Hidden)
                {
                    out.push(if out.len() == line_start { '{' } else { ',' });
                    out.push_str(name);
                    lines.write_cell(*cell, out);
                }
            }
            if out.len() > line_start {
                out.push_str("}\n");
            }
        }
    }

    /// Appends the cells of a span.
    fn fill<'s>(&mut self, span: &'s Span, lines: &mut LineCells<'s>) {
        self.fill_intrinsic(span, lines);
        self.fill_resource(&span.resource, lines);
        let cells = &mut lines.cells;
        push_string(cells, own::SCOPE_NAME, &span.scope.name);
        push_string(cells, own::SCOPE_VERSION, &span.scope.version);
        push_attributes(
            &mut self.names,
            AttrLocation::Level(AttrLevel::Scope),
            &span.scope.attributes,
            cells,
        );
        push_attributes(
            &mut self.names,
            AttrLocation::Level(AttrLevel::Span),
            &span.attributes,
            cells,
        );
        for (index, event) in (0..).zip(&span.events) {
            self.fill_event(index, event, cells);
        }
        for (index, link) in (0..).zip(&span.links) {
            self.fill_link(index, link, cells);
        }
    }

    fn fill_intrinsic<'s>(&mut self, span: &'s Span, lines: &mut LineCells<'s>) {
        let service = find_path(&span.resource.attributes, SERVICE_NAME);
        let service = service.map_or_else(ArcStr::default, shared_text);
        let stream = lines.streams.len();
        lines.streams.push(self.streams.name_and_id(&service, &span.name));
        let time = i64::try_from(span.start.0).unwrap_or(i64::MAX);
        let cells = &mut lines.cells;
        cells.extend([
            (own::TIME, LineCell::Time(time)),
            (own::STREAM_ID, LineCell::StreamId(stream)),
            (own::STREAM, LineCell::Stream(stream)),
            (own::MESSAGE, LineCell::Text(NO_MESSAGE)),
            (own::TRACE_ID, LineCell::TraceId(span.trace_id)),
            (own::SPAN_ID, LineCell::SpanId(span.span_id)),
        ]);
        cells.extend(
            span.parent_span_id
                .map(|id| (own::PARENT_SPAN_ID, LineCell::SpanId(id))),
        );
        push_string(cells, own::TRACE_STATE, &span.trace_state);
        push_string(cells, own::NAME, &span.name);
        push_string(cells, own::STATUS_MESSAGE, &span.status_message);
        push_number(cells, own::FLAGS, span.flags.into());
        push_signed(cells, own::KIND, span.kind.0);
        cells.push((own::STATUS_CODE, LineCell::Signed(span.status_code.0.into())));
        push_number(cells, own::START, span.start.0);
        push_number(cells, own::END, span.end.0);
        cells.push((own::DURATION, LineCell::Number(span.duration_nanos())));
        push_number(cells, own::DROPPED_ATTRIBUTES, span.dropped_attributes_count.into());
        push_number(cells, own::DROPPED_EVENTS, span.dropped_events_count.into());
        push_number(cells, own::DROPPED_LINKS, span.dropped_links_count.into());
    }

    /// Appends the cells of a resource. Spans share resources, so their values are encoded only once.
    fn fill_resource<'s>(&mut self, resource: &'s Arc<Resource>, lines: &mut LineCells<'s>) {
        let address = Arc::as_ptr(resource).addr();
        if let Some(cached) = lines.resources.get(&address) {
            lines.cells.extend_from_slice(cached);
            return;
        }
        let mut cells = Vec::with_capacity(resource.attributes.len());
        let location = AttrLocation::Level(AttrLevel::Resource);
        push_attributes(&mut self.names, location, &resource.attributes, &mut cells);
        let mut encoded = std::mem::take(&mut lines.encoded);
        for (_, cell) in &mut cells {
            if !matches!(cell, LineCell::Hidden) {
                let start = encoded.len();
                lines.write_cell(*cell, &mut encoded);
                *cell = LineCell::Encoded(start, encoded.len());
            }
        }
        lines.encoded = encoded;
        lines.cells.extend_from_slice(&cells);
        lines.resources.insert(address, cells);
    }

    fn fill_event<'s>(&mut self, index: u32, event: &'s SpanEvent, cells: &mut Vec<FieldCell<'s>>) {
        let names = &mut self.names;
        push_string(cells, names.indexed_id("event:event_name", index), &event.name);
        push_number(
            cells,
            names.indexed_id("event:event_time_unix_nano", index),
            event.time.0,
        );
        let dropped = names.indexed_id("event:event_dropped_attributes_count", index);
        push_number(cells, dropped, event.dropped_attributes_count.into());
        push_attributes(names, AttrLocation::Event(index), &event.attributes, cells);
    }

    fn fill_link<'s>(&mut self, index: u32, link: &'s SpanLink, cells: &mut Vec<FieldCell<'s>>) {
        let names = &mut self.names;
        if !link.trace_id.is_zero() {
            cells.push((
                names.indexed_id("link:link_trace_id", index),
                LineCell::TraceId(link.trace_id),
            ));
        }
        if !link.span_id.is_zero() {
            cells.push((
                names.indexed_id("link:link_span_id", index),
                LineCell::SpanId(link.span_id),
            ));
        }
        push_string(
            cells,
            names.indexed_id("link:link_trace_state", index),
            &link.trace_state,
        );
        push_number(cells, names.indexed_id("link:link_flags", index), link.flags.into());
        let dropped = names.indexed_id("link:link_dropped_attributes_count", index);
        push_number(cells, dropped, link.dropped_attributes_count.into());
        push_attributes(names, AttrLocation::Link(index), &link.attributes, cells);
    }
}

impl LineCells<'_> {
    /// Appends the value of a cell as a JSON string.
    fn write_cell(&self, cell: LineCell<'_>, out: &mut String) {
        // Writing to a `String` cannot fail.
        match cell {
            LineCell::Hidden => {}
            LineCell::Text(text) => json::write_string(out, text),
            LineCell::Value(value) => write_value(value, out),
            LineCell::Number(number) => drop(write!(out, "\"{number}\"")),
            LineCell::Signed(number) => drop(write!(out, "\"{number}\"")),
            LineCell::TraceId(id) => write_hex(&id.0, out),
            LineCell::SpanId(id) => write_hex(&id.0, out),
            LineCell::Time(nanos) => {
                out.push('"');
                write_rfc3339(nanos, out);
                out.push('"');
            }
            LineCell::Stream(number) => json::write_string(out, self.streams.get(number).map_or("", |(text, _)| text)),
            LineCell::StreamId(number) => json::write_string(out, self.streams.get(number).map_or("", |(_, id)| id)),
            LineCell::Encoded(start, end) => out.push_str(self.encoded.get(start..end).debug_unwrap_or_default()),
        }
    }
}

/// Appends an attribute value as a JSON string.
fn write_value(value: &AttrValue, out: &mut String) {
    match value {
        AttrValue::Str(text) if text.is_empty() => drop(write!(out, "\"{EMPTY_TEXT}\"")),
        AttrValue::Str(text) => json::write_string(out, text),
        AttrValue::Int(number) => drop(write!(out, "\"{number}\"")),
        AttrValue::Double(number) => {
            out.push('"');
            write_double(*number, out);
            out.push('"');
        }
        value => json::write_string(out, &attribute_text(value)),
    }
}

fn push_string<'s>(cells: &mut Vec<FieldCell<'s>>, field: u32, text: &'s str) {
    if !text.is_empty() {
        cells.push((field, LineCell::Text(text)));
    }
}

fn push_number(cells: &mut Vec<FieldCell<'_>>, field: u32, number: u64) {
    if number != 0 {
        cells.push((field, LineCell::Number(number)));
    }
}

fn push_signed(cells: &mut Vec<FieldCell<'_>>, field: u32, number: i32) {
    if number != 0 {
        cells.push((field, LineCell::Signed(number.into())));
    }
}

fn push_attributes<'s>(
    names: &mut FieldNameTable,
    location: AttrLocation,
    attributes: &'s [Attribute],
    cells: &mut Vec<FieldCell<'s>>,
) {
    flatten(attributes, &mut |key, value| {
        cells.push((
            names.attribute_id(location, key),
            value.map_or(LineCell::Hidden, value_cell),
        ));
    });
}

/// Returns the cell for an attribute value.
fn value_cell(value: &AttrValue) -> LineCell<'_> {
    if has_text(value) {
        LineCell::Value(value)
    } else {
        LineCell::Hidden
    }
}

/// Appends `bytes` as a quoted hexadecimal string.
fn write_hex(bytes: &[u8], out: &mut String) {
    const DIGITS: &[u8; 16] = b"0123456789abcdef";
    out.push('"');
    for byte in bytes {
        let digit = |nibble: u8| char::from(DIGITS.get(usize::from(nibble)).copied().debug_unwrap_or_default());
        out.push(digit(byte >> 4));
        out.push(digit(byte & 15));
    }
    out.push('"');
}
