//! Converts whole spans to rows, with one column per field.

use common_model::span::{Resource, Span, SpanEvent, SpanLink};
use common_model::value::{AttrValue, Attribute, find_path};
use common_plan::query::{AttrLevel, EMPTY_TEXT, attribute_text};
use hashbrown::HashMap;
use std::sync::Arc;

use super::flatten::flatten;
use super::name_table::AttrLocation;
use super::names::column_rank;
use super::{MESSAGE, NO_MESSAGE, STATUS_CODE, STREAM, STREAM_ID, StreamNameCache, TIME};
use crate::exec::rows::RowColumn;
use crate::exec::{ArcStr, RowBlock};
use crate::value::format_rfc3339;

/// A column index and its value in one row.
type ColumnCell = (usize, ArcStr);

/// Converts spans to rows. `_time`, `_stream_id`, `_stream` and `_msg` come first, followed by the other fields sorted
/// by name.
pub fn span_rows(spans: &[Span], streams: &mut StreamNameCache) -> RowBlock {
    let mut builder = SpanRowsBuilder::default();
    for span in spans {
        builder.add_span(span, streams);
    }
    builder.into_rows()
}

/// Builds the columns span by span.
#[derive(Default)]
struct SpanRowsBuilder {
    columns: Vec<RowColumn>,
    intrinsic: HashMap<&'static str, usize>,
    attributes: HashMap<(AttrLocation, Arc<str>), usize>,
    /// Column indexes of the event and link fields that are not attributes.
    indexed: HashMap<(&'static str, u32), usize>,
    /// The cells of the most recent resource, which the following spans often share.
    last_resource: Option<(Arc<Resource>, Vec<ColumnCell>)>,
    /// Scratch buffer, empty between calls.
    cells: Vec<ColumnCell>,
    empty: ArcStr,
    rows: usize,
}

impl SpanRowsBuilder {
    fn add_span(&mut self, span: &Span, streams: &mut StreamNameCache) {
        self.add_special_fields(span, streams);
        self.add_intrinsic_fields(span);
        self.add_resource(&span.resource);
        self.set_string("scope_name", &span.scope.name);
        self.set_string("scope_version", &span.scope.version);
        self.add_attributes(AttrLocation::Level(AttrLevel::Scope), &span.scope.attributes);
        self.add_attributes(AttrLocation::Level(AttrLevel::Span), &span.attributes);
        for (index, event) in (0..).zip(&span.events) {
            self.add_event(index, event);
        }
        for (index, link) in (0..).zip(&span.links) {
            self.add_link(index, link);
        }
        self.rows += 1;
    }

    fn add_special_fields(&mut self, span: &Span, streams: &mut StreamNameCache) {
        let service = find_path(&span.resource.attributes, common_model::span::SERVICE_NAME);
        let service = service.map_or_else(ArcStr::default, shared_text);
        let (stream, id) = streams.name_and_id(&service, &span.name);
        let time = i64::try_from(span.start.0).unwrap_or(i64::MAX);
        self.set_intrinsic(TIME, format_rfc3339(time).into());
        self.set_intrinsic(STREAM_ID, id);
        self.set_intrinsic(STREAM, stream);
        self.set_intrinsic(MESSAGE, NO_MESSAGE.into());
    }

    fn add_intrinsic_fields(&mut self, span: &Span) {
        self.set_intrinsic("trace_id", span.trace_id.to_string().into());
        self.set_intrinsic("span_id", span.span_id.to_string().into());
        if let Some(parent) = span.parent_span_id {
            self.set_intrinsic("parent_span_id", parent.to_string().into());
        }
        self.set_string("trace_state", &span.trace_state);
        self.set_string("name", &span.name);
        self.set_string("status_message", &span.status_message);
        self.set_number("flags", span.flags);
        self.set_number("kind", span.kind.0);
        self.set_intrinsic(STATUS_CODE, span.status_code.0.to_string().into());
        self.set_number("start_time_unix_nano", span.start.0);
        self.set_number("end_time_unix_nano", span.end.0);
        self.set_intrinsic("duration", span.duration_nanos().to_string().into());
        self.set_number("dropped_attributes_count", span.dropped_attributes_count);
        self.set_number("dropped_events_count", span.dropped_events_count);
        self.set_number("dropped_links_count", span.dropped_links_count);
    }

    fn add_resource(&mut self, resource: &Arc<Resource>) {
        let cached = self
            .last_resource
            .take()
            .filter(|(cached, _)| Arc::ptr_eq(cached, resource));
        let (_, cells) = cached.unwrap_or_else(|| {
            let mut cells = Vec::with_capacity(resource.attributes.len());
            let location = AttrLocation::Level(AttrLevel::Resource);
            self.flatten(location, &resource.attributes, &mut cells);
            (resource.clone(), cells)
        });
        for (column, text) in &cells {
            self.set(*column, text.clone());
        }
        self.last_resource = Some((resource.clone(), cells));
    }

    fn add_attributes(&mut self, location: AttrLocation, attributes: &[Attribute]) {
        let mut cells = std::mem::take(&mut self.cells);
        self.flatten(location, attributes, &mut cells);
        for (column, text) in cells.drain(..) {
            self.set(column, text);
        }
        self.cells = cells;
    }

    /// Appends the column and value of each attribute to `cells`. If a column has several cells, the first one wins.
    fn flatten(&mut self, location: AttrLocation, attributes: &[Attribute], cells: &mut Vec<ColumnCell>) {
        flatten(attributes, &mut |key, value| {
            let text = value.map_or_else(|| self.empty.clone(), shared_text);
            cells.push((self.attribute_column(location, key), text));
        });
    }

    fn add_event(&mut self, index: u32, event: &SpanEvent) {
        self.set_indexed_string("event:event_name", index, &event.name);
        self.set_indexed_number("event:event_time_unix_nano", index, event.time.0);
        let dropped = u64::from(event.dropped_attributes_count);
        self.set_indexed_number("event:event_dropped_attributes_count", index, dropped);
        self.add_attributes(AttrLocation::Event(index), &event.attributes);
    }

    fn add_link(&mut self, index: u32, link: &SpanLink) {
        if !link.trace_id.is_zero() {
            self.set_indexed_string("link:link_trace_id", index, &link.trace_id.to_string().into());
        }
        if !link.span_id.is_zero() {
            self.set_indexed_string("link:link_span_id", index, &link.span_id.to_string().into());
        }
        self.set_indexed_string("link:link_trace_state", index, &link.trace_state);
        self.set_indexed_number("link:link_flags", index, u64::from(link.flags));
        let dropped = u64::from(link.dropped_attributes_count);
        self.set_indexed_number("link:link_dropped_attributes_count", index, dropped);
        self.add_attributes(AttrLocation::Link(index), &link.attributes);
    }

    fn set_string(&mut self, name: &'static str, text: &ArcStr) {
        if !text.is_empty() {
            self.set_intrinsic(name, text.clone());
        }
    }

    fn set_number(&mut self, name: &'static str, number: impl Into<i128>) {
        match number.into() {
            0 => {}
            number => self.set_intrinsic(name, number.to_string().into()),
        }
    }

    fn set_intrinsic(&mut self, name: &'static str, text: ArcStr) {
        let next = self.columns.len();
        let column = *self.intrinsic.entry(name).or_insert(next);
        if column == next {
            self.new_column(name.into());
        }
        self.set(column, text);
    }

    fn set_indexed_string(&mut self, name: &'static str, index: u32, text: &ArcStr) {
        if text.is_empty() {
            return;
        }
        let next = self.columns.len();
        let column = *self.indexed.entry((name, index)).or_insert(next);
        if column == next {
            self.new_column(format!("{name}:{index}").into());
        }
        self.set(column, text.clone());
    }

    fn set_indexed_number(&mut self, name: &'static str, index: u32, number: u64) {
        if number != 0 {
            self.set_indexed_string(name, index, &number.to_string().into());
        }
    }

    fn attribute_column(&mut self, location: AttrLocation, key: &Arc<str>) -> usize {
        let next = self.columns.len();
        let column = *self.attributes.entry((location, key.clone())).or_insert(next);
        if column == next {
            self.new_column(location.field_name(key).into());
        }
        column
    }

    fn new_column(&mut self, name: ArcStr) {
        let values = Vec::new();
        self.columns.push(RowColumn { name, values });
    }

    /// Sets a value in the current row. If a key is repeated, its first value is kept.
    fn set(&mut self, column: usize, text: ArcStr) {
        let Some(column) = self.columns.get_mut(column) else {
            return;
        };
        if column.values.len() <= self.rows {
            column.values.resize(self.rows, self.empty.clone());
            column.values.push(text);
        }
    }

    fn into_rows(mut self) -> RowBlock {
        let mut rows = RowBlock::new(self.rows);
        for column in &mut self.columns {
            column.values.resize(self.rows, self.empty.clone());
        }
        self.columns
            .sort_by(|a, b| column_rank(&a.name).cmp(&column_rank(&b.name)));
        rows.columns = self.columns;
        rows
    }
}

/// Converts an attribute value to a string, sharing the allocation where possible.
pub(super) fn shared_text(value: &AttrValue) -> ArcStr {
    match value {
        AttrValue::Str(text) if text.is_empty() => EMPTY_TEXT.into(),
        AttrValue::Str(text) => text.clone(),
        value => attribute_text(value).into(),
    }
}
